# cluster-sim: all five programs in one process (machine/os.h). They have many names in common, so each is first linked by itself,
# from the objects of the real program, and then keeps only main_of_NAME and what machine/programs.h declares.
set(programs)
function(simulate name target)
    cmake_parse_arguments(ARG "" "WITHOUT;KEEPS" "ROOMS;WITH" ${ARGN})
    set(parts $<TARGET_OBJECTS:${target}>)
    if(ARG_WITHOUT)
        set(parts "$<FILTER:${parts},EXCLUDE,/(${ARG_WITHOUT})\\.c\\.o$>")
    endif()
    if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/machine/${name}.c)
        add_library(simulated_${name} OBJECT machine/${name}.c ${ARG_WITH})
        target_link_libraries(simulated_${name} PRIVATE $<TARGET_PROPERTY:${target},LINK_LIBRARIES>)
        list(APPEND parts $<TARGET_OBJECTS:simulated_${name}>)
    endif()
    list(TRANSFORM ARG_KEEPS PREPEND -G)
    foreach(room ${ARG_ROOMS})
        list(APPEND parts $<TARGET_FILE:shoal_${room}>)
    endforeach()
    add_custom_command(OUTPUT ${name}.o DEPENDS ${parts} COMMAND_EXPAND_LISTS VERBATIM
        COMMAND ${CMAKE_LINKER} -r -o ${name}.o ${parts}
        COMMAND ${CMAKE_OBJCOPY} --redefine-sym main=main_of_${name} --wildcard -R .gnu.*lto_*
            -G main -G main_of_* -G ___asan_globals_registered -G simulated_* ${ARG_KEEPS} ${name}.o)
    set(programs ${programs} ${CMAKE_CURRENT_BINARY_DIR}/${name}.o PARENT_SCOPE)
endfunction()

simulate(shoal shoal KEEPS command_*)
simulate(coordinator shoal-coordinator ROOMS coordinator_shell coordinator KEEPS fsm_*)
simulate(router shoal-router WITHOUT "http|conn_.*|exchange" ROOMS router)
simulate(worker shoal-worker WITHOUT "jobs|pools|weights|give|programs|ports" ROOMS agent)
simulate(engine shoal-engine WITHOUT "own|own_adapters|binds" ROOMS proxy_shell WITH machine/server.c machine/provider.c)

file(GLOB machine machine/*.c)
set_source_files_properties(${machine} PROPERTIES COMPILE_OPTIONS "-Wno-unused-parameter;-Wno-format-nonliteral")
file(GLOB sources CONFIGURE_DEPENDS *.c)
list(APPEND sources machine/os.c machine/calls.c machine/loop.c machine/network.c machine/sizes.c machine/gpus.c)
shoal_program(cluster-sim SOURCES ${sources} ${programs}
    LIBS shoal_cli shoal_consensus shoal_agent shoal_swarm shoal_links shoal_proxy simserver)
foreach(source ${sources})
    file(STRINGS ${source} lines REGEX "^WRAP\\(")
    string(REGEX MATCHALL "WRAP\\([^,]*, [a-z_]*" wrapped "${lines}")
    list(TRANSFORM wrapped REPLACE ".*, " "-Wl,--wrap=")
    target_link_options(cluster-sim PRIVATE ${wrapped})
    if(wrapped)
        set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${source})
    endif()
endforeach()

# Every short history of placement (check/main.c).
shoal_program(place-check SOURCES check/main.c check/world.c check/invariants.c LIBS shoal_sched)
add_dependencies(unit_quick place-check)
add_test(NAME placement.two_events COMMAND place-check 2)
add_test(NAME placement.three_events COMMAND place-check 3)
set_tests_properties(placement.two_events PROPERTIES TIMEOUT 240)
set_tests_properties(placement.three_events PROPERTIES LABELS long TIMEOUT 1200)
