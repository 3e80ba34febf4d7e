# What the consensus tests share: a disk that fails on request, a libraft instance with scripted surroundings, voters on
# a virtual clock.
add_library(shoal_consensus_test STATIC temp_folder.c consensus/faulty_disk.c consensus/memory_disk.c
    consensus/wal_fixture.c consensus/fake_raft.c consensus/cluster.c consensus/cluster_faults.c consensus/replog_node.c)
shoal_cmocka()
target_link_libraries(shoal_consensus_test PUBLIC shoal_flags shoal_consensus PkgConfig::CMOCKA)

file(GLOB_RECURSE tests CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/test_*.c)
foreach(path ${tests})
    get_filename_component(name ${path} NAME_WE)
    string(REGEX REPLACE "^test_" "" name ${name})
    if(name MATCHES "^(wal|safe|replog)")
        shoal_unit_test(coordinator ${name} LIBS shoal_consensus_test)
    elseif(name MATCHES "^operators") # the state machine on the simulated cluster
        shoal_unit_test(coordinator ${name} LIBS shoal_coordinator shoal_consensus_test)
    elseif(name STREQUAL "old_state")
        shoal_unit_test(coordinator ${name} LIBS shoal_coordinator shoal_consensus_test shoal_net)
    elseif(name STREQUAL "control_loop")
        shoal_unit_test(coordinator ${name} LIBS shoal_coordinator_shell SOURCES temp_folder.c)
    elseif(name MATCHES "^control") # with the real agents
        shoal_unit_test(coordinator ${name} LIBS shoal_coordinator shoal_agent SOURCES control/little_cluster.c TIMEOUT 180)
    elseif(name STREQUAL "scale") # with a router
        shoal_unit_test(coordinator ${name} LIBS shoal_coordinator test_router_lab SOURCES large_cluster.c
            COUNTED coordinator/answers*.c coordinator/control/*.c coordinator/control/members/*.c coordinator/state/*.c)
    elseif(name STREQUAL "years")
        shoal_unit_test(coordinator ${name} LIBS shoal_coordinator shoal_router SOURCES ageing.c)
    elseif(name STREQUAL "many_budgets")
        shoal_unit_test(coordinator ${name} LIBS shoal_coordinator shoal_router)
    elseif(name STREQUAL "budgets") # with the routers' purses
        shoal_unit_test(coordinator ${name} LIBS shoal_coordinator shoal_router
            SOURCES accounting/budget_world.c accounting/budget_world_left.c accounting/budget_sums.c
            accounting/budget_without.c)
        foreach(function purse_apply purse_version_is_newer fsm_begin_restored purses_take purses_step wallet_take wallet_open)
            target_link_options(test_coordinator_${name} PRIVATE -Wl,--wrap=${function})
        endforeach()
    elseif(name STREQUAL "hasher")
        shoal_unit_test(coordinator ${name} LIBS shoal_coordinator_shell)
    elseif(name STREQUAL "limits" OR name STREQUAL "fsm_keys") # with the routers' shares, and their pages of keys
        shoal_unit_test(coordinator ${name} LIBS shoal_coordinator shoal_router)
    elseif(TARGET shoal_coordinator)
        shoal_unit_test(coordinator ${name} LIBS shoal_coordinator)
    endif()
endforeach()

if(SHOAL_SANITIZE) # several times as slow
    set_tests_properties(unit.coordinator.budgets unit.coordinator.limits PROPERTIES ENVIRONMENT "SHOAL_SEEDS=10")
    set_tests_properties(unit.coordinator.replog_cluster unit.coordinator.fsm_replicas unit.coordinator.control_memory
        PROPERTIES ENVIRONMENT "SHOAL_SEEDS=20")
endif()

# The same program again, for a hundred rounds.
add_test(NAME unit.coordinator.replog_kill_100 COMMAND test_coordinator_replog_kill WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
set_tests_properties(unit.coordinator.replog_kill_100 PROPERTIES
    ENVIRONMENT "SHOAL_ROUNDS=100;SHOAL_SEED=2" TIMEOUT 300 LABELS "unit;long")

add_test(NAME unit.coordinator.budgets_10000 COMMAND test_coordinator_budgets WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
set_tests_properties(unit.coordinator.budgets_10000 PROPERTIES ENVIRONMENT "SHOAL_SEEDS=10000" LABELS "unit;long" TIMEOUT 600)

add_test(NAME unit.coordinator.years_full COMMAND test_coordinator_years WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
set_tests_properties(unit.coordinator.years_full PROPERTIES ENVIRONMENT "SHOAL_FULL_YEARS=1" LABELS "unit;long" TIMEOUT 1200)

# For tests/e2e/test_aged_cluster.py.
add_executable(age-backup age_backup.c ageing.c)
target_link_libraries(age-backup PRIVATE shoal_flags shoal_coordinator shoal_router)
