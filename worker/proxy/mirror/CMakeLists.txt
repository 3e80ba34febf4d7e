shoal_room(mirror LIBS shoal_proto shoal_sched shoal_base)
