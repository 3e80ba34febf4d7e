# The engine as a library is this folder and three below it: threads, group, compute. links joins it to others of its
# kind.
add_subdirectory(threads)
add_subdirectory(group)
add_subdirectory(compute)
shoal_room(engine LIBS shoal_runner shoal_compute shoal_group shoal_threads shoal_sched shoal_grammar shoal_model shoal_base)
add_subdirectory(links)
