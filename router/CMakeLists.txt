# The router: a pure core (this folder and those below it) and its shell.
file(GLOB_RECURSE router_sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.c)
list(FILTER router_sources EXCLUDE REGEX "/router/shell/")
shoal_room(router SOURCES ${router_sources} LIBS shoal_base shoal_model shoal_text shoal_grammar shoal_eval shoal_proto shoal_sched)
add_subdirectory(shell)
