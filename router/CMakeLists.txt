# The router: a pure core (this folder and those below it) and its shell.
file(GLOB_RECURSE router_sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.c)
list(FILTER router_sources EXCLUDE REGEX "/router/shell/")

# The web console's files become arrays of bytes, without indentation and comments. Its scripts are joined into one, so
# that a browser behind a load balancer never mixes those of two releases.
file(GLOB console_pages CONFIGURE_DEPENDS console/pages/*.js)
set(console_js console/elements.js console/words.js console/data.js console/parts.js console/charts.js ${console_pages})
shoal_embed(console console router/console/console_files.h html css js svg json)

shoal_room(router SOURCES ${router_sources} ${CMAKE_CURRENT_BINARY_DIR}/console_files.c
    LIBS shoal_base shoal_model shoal_text shoal_grammar shoal_eval shoal_oidc shoal_problems shoal_traffic shoal_proto shoal_sched)
add_subdirectory(shell)
