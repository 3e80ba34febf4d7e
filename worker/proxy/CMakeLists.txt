# The proxy: another inference server as a runner. This folder decides; the shell has the process and the connections.
add_subdirectory(mirror)
shoal_room(proxy LIBS shoal_kinds shoal_mirror shoal_runner shoal_chat shoal_grammar shoal_sched shoal_model shoal_base)
add_subdirectory(shell)
