# The router: a pure core (this folder and those below it) and its shell.
file(GLOB_RECURSE router_sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.c)
list(FILTER router_sources EXCLUDE REGEX "/router/shell/")

# The web console's files become arrays of bytes, without indentation and lines of comments. Its scripts are joined into one, so
# that a browser behind a load balancer never mixes those of two releases.
file(GLOB console_pages CONFIGURE_DEPENDS console/pages/*.js)
set(console_js console/elements.js console/words.js console/data.js console/parts.js console/charts.js ${console_pages})
foreach(type html css js svg)
    set(text "")
    foreach(path ${console_${type}} console/console.${type})
        set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${path})
        file(READ ${path} part)
        string(APPEND text "${part}")
    endforeach()
    string(REGEX REPLACE "\n +" "\n" text "${text}")
    string(REGEX REPLACE "\n//[^\n]*" "" text "${text}")
    string(HEX "${text}" hex)
    string(REGEX REPLACE "(..)" "0x\\1," bytes "${hex}")
    string(APPEND files "struct bytes console_file_${type}(void)\n{\n    static const uint8_t file[] = {${bytes}};\n"
        "    return bytes_of(file, sizeof(file));\n}\n")
endforeach()
file(CONFIGURE OUTPUT console_files.c CONTENT "#include \"router/console/console_files.h\"\n${files}")

shoal_room(router SOURCES ${router_sources} ${CMAKE_CURRENT_BINARY_DIR}/console_files.c
    LIBS shoal_base shoal_model shoal_text shoal_grammar shoal_eval shoal_problems shoal_proto shoal_sched)
add_subdirectory(shell)
