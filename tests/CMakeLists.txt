# Unit tests mirror the rooms: tests/unit/<room>/CMakeLists.txt belongs to the room's owner. Some link what support has.
find_program(LLD ld.lld)
if(LLD AND NOT CMAKE_CROSSCOMPILING) # links these hundreds of programs several times as fast
    add_link_options(-fuse-ld=lld)
endif()
add_custom_target(unit_quick)
add_subdirectory(support)
foreach(part lint bench gpu)
    add_subdirectory(${part})
endforeach()

# Optimizing the following code would take longer than running it. The product's libraries stay optimized.
if(CMAKE_BUILD_TYPE STREQUAL "RelWithDebInfo")
    add_compile_options(-O0)
endif()
foreach(room base model hub text grammar eval proto sched net coordinator router worker optimise sim bench cli)
    if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/unit/${room}/CMakeLists.txt)
        add_subdirectory(unit/${room})
    endif()
endforeach()
foreach(part fuzz sim cluster)
    add_subdirectory(${part})
endforeach()

# What the end-to-end tests run; the modules and stand-ins exist only where CUDA's headers do.
add_custom_target(e2e_programs)
foreach(target shoal shoal-coordinator shoal-router shoal-worker shoal-engine schema_walk fake_nvml fake_libcuda shoal-cuda shoal_cuda_test
        shoal-fabric shoal-ucx gpu_speed cluster-sim instant_engine
        print_protocol_doc print_settings_doc)
    if(TARGET ${target})
        add_dependencies(e2e_programs ${target})
    endif()
endforeach()
