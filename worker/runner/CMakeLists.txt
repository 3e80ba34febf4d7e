shoal_room(runner LIBS shoal_proto shoal_sched shoal_grammar shoal_model shoal_base)
