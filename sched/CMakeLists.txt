# Every decision of shoal, with no I/O: pure functions over plain structs.
shoal_room(sched LIBS shoal_base m)
