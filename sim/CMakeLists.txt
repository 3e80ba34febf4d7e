# The simulator: real decisions on a virtual clock.
shoal_room(sim LIBS shoal_traffic shoal_proto shoal_sched shoal_base m)
