# The tests of cli/; those that need more of the cluster than the operator's tool name it.
file(GLOB_RECURSE cli_tests CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/test_*.c)
foreach(path ${cli_tests})
    get_filename_component(name ${path} NAME_WE)
    string(REPLACE "test_" "" name ${name})
    if(name MATCHES "^manifest(_history)?$") # with the coordinators' state machine
        shoal_unit_test(cli ${name} LIBS shoal_cli shoal_coordinator Threads::Threads)
    elseif(name STREQUAL "manifest_forecast") # with their control loop and the agents, too
        shoal_unit_test(cli ${name} LIBS shoal_cli shoal_coordinator shoal_agent Threads::Threads
            SOURCES ../coordinator/control/little_cluster.c)
    else()
        shoal_unit_test(cli ${name} LIBS shoal_cli Threads::Threads)
    endif()
endforeach()
