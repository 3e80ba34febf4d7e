# Unit tests mirror the rooms: tests/unit/<room>/CMakeLists.txt belongs to the room's owner. Some link what support has.
find_program(LLD ld.lld)
if(LLD AND NOT CMAKE_CROSSCOMPILING) # links these hundreds of programs several times as fast
    add_link_options(-fuse-ld=lld)
endif()
add_custom_target(unit_light)
add_custom_target(unit_quick)
add_dependencies(unit_quick unit_light)

# Unit tests that compute for several seconds, and longer with AddressSanitizer, which runs them only in slices of CI.
set(SHOAL_HEAVY_TESTS cli.manifest_forecast coordinator.control coordinator.control_memory coordinator.fsm
    coordinator.fsm_replicas coordinator.givers coordinator.replog_cluster coordinator.replog_members grammar.grammar
    grammar.guards grammar.regex_pcre model.gguf net.link_storm proto.codec router.bound_calls sched.batch_random
    sched.batch_tenants sched.place_devices sched.place_labels sim.capacity sim.coordinators text.bpe text.conversation
    text.pretok_fast text.reuse text.template text.toolcall worker.agent_random worker.cuda_kernels worker.cuda_sample
    worker.decoder worker.device worker.device_fast worker.encoder worker.engine worker.kernels worker.kernels_standins
    worker.kvlayout worker.proxy worker.sampler waiting.benchmark waiting.rules waiting.seeds)
# Unit tests on an emulated GPU or AVX-512, which take minutes to compile. CI runs them, and a plain tools/test does not.
set(SHOAL_EMULATED_TESTS "^worker[.](cuda_.*|device|device_blocks|device_fast|ranges|kernels_standins)$")

add_subdirectory(support)
foreach(part lint bench gpu sim simserver cluster)
    add_subdirectory(${part})
endforeach()

# Optimizing the following tests would take longer than running them, except for the heavy ones.
if(CMAKE_BUILD_TYPE STREQUAL "RelWithDebInfo")
    add_compile_options($<$<NOT:$<BOOL:$<TARGET_PROPERTY:SHOAL_HEAVY>>>:-O0>)
endif()
foreach(room base model hub text grammar eval proto sched traffic net coordinator router worker waiting optimise sim bench cli)
    if(EXISTS ${CMAKE_CURRENT_SOURCE_DIR}/unit/${room}/CMakeLists.txt)
        add_subdirectory(unit/${room})
    endif()
endforeach()
add_subdirectory(fuzz)

# What the end-to-end tests run; the modules exist only where CUDA's or UCX's headers do.
add_custom_target(smoke_programs)
add_dependencies(smoke_programs shoal shoal-coordinator shoal-router shoal-worker shoal-engine shoal-fabric cluster-sim fake_nvml
    fake_libcuda print_protocol_doc print_settings_doc)
add_custom_target(e2e_programs)
foreach(target smoke_programs age-backup print_advice schema_walk instant_engine simserver-play gpu_speed shoal-cuda shoal_cuda_test shoal-ucx)
    if(TARGET ${target})
        add_dependencies(e2e_programs ${target})
    endif()
endforeach()
