# The engine as a library is this folder and three below it: threads, group, compute. links joins it to others of its
# kind; the shell is shoal-engine.
add_subdirectory(threads)
add_subdirectory(group)
add_subdirectory(compute)
shoal_room(engine LIBS shoal_compute shoal_group shoal_threads shoal_sched shoal_grammar shoal_model shoal_base)
add_subdirectory(links)
add_subdirectory(mirror)
add_subdirectory(proxy)
add_subdirectory(shell)
