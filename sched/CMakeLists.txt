# Every decision of shoal, with no I/O: pure functions over plain structs.
shoal_room(sched FOLDERS release quota engine routing placement LIBS shoal_base m)
