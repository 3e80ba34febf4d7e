# The engine's tests run on tiny models that tests/support writes from a seed (with the environment that tools/deps
# makes); CTest makes them first.
set(tiny_folder ${CMAKE_BINARY_DIR}/tiny)
file(MAKE_DIRECTORY ${tiny_folder})
foreach(type F32 Q8_0 Q4_1)
    add_test(NAME fixture.tiny.${type} COMMAND .venv/bin/python tests/support/tiny_model.py ${tiny_folder}/tiny-${type}.gguf
        --type ${type} WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
    set_tests_properties(fixture.tiny.${type} PROPERTIES FIXTURES_SETUP tiny_models TIMEOUT 60)
endforeach()
add_test(NAME fixture.families COMMAND .venv/bin/python tests/support/families.py forms tests/unit/worker/families
    ${tiny_folder} WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
set_tests_properties(fixture.families PROPERTIES FIXTURES_SETUP tiny_models TIMEOUT 60)

add_test(NAME fixture.prediction_head COMMAND .venv/bin/python tests/support/prediction_head.py
    tests/unit/worker/families/qwen35 ${tiny_folder}/qwen35-head.bin WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
set_tests_properties(fixture.prediction_head PROPERTIES FIXTURES_SETUP tiny_models TIMEOUT 60)

add_test(NAME fixture.encoders COMMAND .venv/bin/python tests/support/encoders.py forms tests/unit/worker/encoders
    ${tiny_folder} WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
set_tests_properties(fixture.encoders PROPERTIES FIXTURES_SETUP tiny_models TIMEOUT 60)

file(GLOB worker_tests CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/test_*.c)
foreach(path ${worker_tests})
    get_filename_component(name ${path} NAME_WE)
    string(REPLACE "test_" "" name ${name})
    if(name STREQUAL "cuda_ranks") # on a stand-in for the libraries: only their headers are needed
        if(SHOAL_CUDA_INCLUDE AND SHOAL_NCCL_INCLUDE)
            set(cuda ${CMAKE_SOURCE_DIR}/worker/engine/compute/cuda)
            shoal_unit_test(worker ${name} LIBS shoal_base Threads::Threads
                SOURCES ${cuda}/exam_nccl.c ${cuda}/ranks_nccl.c ${CMAKE_SOURCE_DIR}/tests/support/fake_cuda.c
                ${CMAKE_SOURCE_DIR}/tests/support/fake_nccl.c)
            set_source_files_properties(${CMAKE_SOURCE_DIR}/tests/support/fake_nccl.c PROPERTIES
                COMPILE_OPTIONS "-Wno-missing-prototypes") # nccl.h declares functions without any
            target_include_directories(test_worker_${name} SYSTEM PRIVATE ${SHOAL_CUDA_INCLUDE} ${SHOAL_NCCL_INCLUDE})
        endif()
        continue()
    endif()
    if(name MATCHES "^cuda_") # the kernels, on the host
        if(TARGET shoal_cuda_host)
            shoal_unit_test(worker ${name} LIBS shoal_cuda_host)
        endif()
        continue()
    endif()
    if(name MATCHES "^device(_fast|_blocks)?$")
        if(TARGET shoal_cuda_test)
            shoal_unit_test(worker ${name} LIBS shoal_engine TIMEOUT 240)
            target_compile_definitions(test_worker_${name} PRIVATE SHOAL_TEST_MODULES="${CMAKE_BINARY_DIR}/modules")
            add_dependencies(test_worker_${name} shoal_cuda_test)
        endif()
        continue()
    endif()
    if(name STREQUAL "ranges")
        if(TARGET fake_nvtx)
            shoal_unit_test(worker ${name} LIBS shoal_engine)
            add_dependencies(test_worker_${name} shoal_cuda_test fake_nvtx)
            set_tests_properties(unit.worker.${name} PROPERTIES ENVIRONMENT
                "SHOAL_MODULES=${CMAKE_BINARY_DIR}/modules;NVTX_INJECTION64_PATH=${CMAKE_BINARY_DIR}/stand-ins/fake_nvtx.so")
        endif()
        continue()
    endif()
    if(name STREQUAL "kernels_standins") # paths whose instructions this machine may lack
        if(CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64" AND NOT SHOAL_SANITIZE) # which take minutes to compile it
            set(paths ${CMAKE_SOURCE_DIR}/worker/engine/compute/cpu)
            set(paths ${paths}/path_avx512bw.c ${paths}/path_avx512.c ${paths}/path_amx.c)
            shoal_unit_test(worker ${name} LIBS shoal_engine SOURCES ${paths})
            set_source_files_properties(${paths} PROPERTIES COMPILE_OPTIONS "-O1;-mavx2;-mfma;-mf16c;-Wno-psabi;-DKERNEL_UNROLL="
                INCLUDE_DIRECTORIES ${CMAKE_SOURCE_DIR}/tests/support/standins)
        endif()
        continue()
    endif()
    if(name STREQUAL "policy")
        shoal_unit_test(worker ${name} LIBS shoal_kinds)
        continue()
    endif()
    if(name STREQUAL "scope")
        shoal_unit_test(worker ${name} LIBS shoal_net SOURCES ${CMAKE_SOURCE_DIR}/worker/agent/shell/scope.c
            ${CMAKE_SOURCE_DIR}/worker/agent/shell/segments.c)
        continue()
    endif()
    if(name MATCHES "^(agent|exam|gpu_table|hours|inventory)")
        shoal_unit_test(worker ${name} LIBS shoal_agent)
        continue()
    endif()
    if(name MATCHES "^(kv_batch|mirror)$")
        shoal_unit_test(worker ${name} LIBS shoal_mirror)
        continue()
    endif()
    if(name MATCHES "^(kinds$|proxy)")
        shoal_unit_test(worker ${name} LIBS shoal_proxy)
        continue()
    endif()
    if(name STREQUAL "engine_shell")
        shoal_unit_test(worker ${name} LIBS shoal_net shoal_proto shoal_base TIMEOUT 120)
        target_compile_definitions(test_worker_${name} PRIVATE SHOAL_ENGINE_PROGRAM="$<TARGET_FILE:shoal-engine>")
        add_dependencies(test_worker_${name} shoal-engine)
    elseif(name MATCHES "^(kvlayout|pipe_link|pulls|pull_wire|sparse|tier)")
        shoal_unit_test(worker ${name} LIBS shoal_links TIMEOUT 240)
    else()
        shoal_unit_test(worker ${name} LIBS shoal_engine TIMEOUT 240)
    endif()
    set_tests_properties(unit.worker.${name} PROPERTIES FIXTURES_REQUIRED tiny_models
        ENVIRONMENT "SHOAL_TINY_MODELS=${tiny_folder}" SKIP_RETURN_CODE 77)
    if(name MATCHES "_long$") # whole models over thousands of steps
        set_tests_properties(unit.worker.${name} PROPERTIES LABELS "unit;long" TIMEOUT 600)
    endif()
endforeach()
