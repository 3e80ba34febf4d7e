shoal_room(swarm LIBS shoal_hub shoal_net shoal_proto shoal_base)
