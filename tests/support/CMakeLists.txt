# The checkers are checked, too: reference and tiny models, in the Python environment that tools/deps --all makes.
if(NOT SHOAL_SANITIZE)
    add_test(NAME support.reference
        COMMAND /bin/sh -c "[ -x .venv/bin/python ] || { echo 'SKIP support.reference: no .venv; tools/deps --all makes it'; exit 77; }; exec .venv/bin/python tests/support/test_reference.py"
        WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
    set_tests_properties(support.reference PROPERTIES TIMEOUT 120 LABELS unit SKIP_RETURN_CODE 77
        ENVIRONMENT OPENBLAS_NUM_THREADS=1) # numpy's threads spin while they wait
endif()

# For every unit test: the loop over seeds.
add_library(shoal_seeds STATIC ${CMAKE_CURRENT_SOURCE_DIR}/seeds.c)
target_link_libraries(shoal_seeds PUBLIC shoal_flags shoal_base)
shoal_unit_test(support seeds)

# Random walks through schemas' automata, for tests/e2e/test_schema.py.
add_executable(schema_walk ${CMAKE_CURRENT_SOURCE_DIR}/schema_walk.c)
target_link_libraries(schema_walk PRIVATE shoal_flags shoal_grammar)

# For tests/e2e/test_advice.py.
add_executable(print_advice ${CMAKE_CURRENT_SOURCE_DIR}/print_advice.c)
target_link_libraries(print_advice PRIVATE shoal_flags shoal_cli)

# For tests/e2e/test_large_requests.py.
add_executable(instant_engine ${CMAKE_CURRENT_SOURCE_DIR}/instant_engine.c)
target_link_libraries(instant_engine PRIVATE shoal_flags shoal_net shoal_proto)

# The CUDA module's kernels on the host, and stand-ins for the libraries that they and the ranks call: only headers are
# needed. Fibres switch stacks by x86-64's registers. The thread sanitizer can't follow them.
if(SHOAL_CUDA_INCLUDE AND SHOAL_CUBLAS_INCLUDE AND SHOAL_NCCL_INCLUDE AND CMAKE_SYSTEM_PROCESSOR MATCHES "x86_64|AMD64"
   AND NOT SHOAL_SANITIZE MATCHES "thread")
    set(cuda ${CMAKE_SOURCE_DIR}/worker/engine/compute/cuda)
    set(kernels ${cuda}/kernels_attention.cu ${cuda}/kernels_sample.cu ${cuda}/kernels_float.cu ${cuda}/kernels_integer.cu
        ${cuda}/kernels_fast.cu ${cuda}/kernels_peaks.cu ${cuda}/kernels_rows.cu ${cuda}/kernels_tiled.cu
        ${cuda}/kernels_tensor.cu ${cuda}/kernels_wide.cu)
    set_source_files_properties(${kernels} PROPERTIES LANGUAGE C
        COMPILE_OPTIONS "-x;c;-O2;-include;${CMAKE_CURRENT_SOURCE_DIR}/device_host.h")
    set_source_files_properties(${CMAKE_CURRENT_SOURCE_DIR}/device_host.c device_tensor.c PROPERTIES COMPILE_OPTIONS "-O3")
    set_source_files_properties(fake_nccl.c PROPERTIES
        COMPILE_OPTIONS "-Wno-missing-prototypes") # nccl.h declares functions without any
    add_library(shoal_cuda_host STATIC EXCLUDE_FROM_ALL device_host.c fake_cuda.c fake_nccl.c ${cuda}/products.c ${kernels}
        device_tensor.c ${cuda}/attention_plan.c)
    target_link_libraries(shoal_cuda_host PUBLIC shoal_engine shoal_base shoal_flags Threads::Threads)
    target_include_directories(shoal_cuda_host SYSTEM PUBLIC ${SHOAL_CUDA_INCLUDE} ${SHOAL_CUBLAS_INCLUDE} ${SHOAL_NCCL_INCLUDE})
    # The module as engines open it, with the stand-ins inside: SHOAL_MODULES says where it is.
    add_library(shoal_cuda_test MODULE EXCLUDE_FROM_ALL ${cuda}/blocks_cuda.c ${cuda}/device_cuda.c ${cuda}/step_cuda.c ${cuda}/exam_nccl.c
        ${cuda}/peaks.c ${cuda}/ranks_nccl.c ${cuda}/ranges.c ${cuda}/cublaslt.c ${cuda}/fast.c ${cuda}/fast_choose.c)
    set_target_properties(shoal_cuda_test PROPERTIES PREFIX "" OUTPUT_NAME shoal-cuda C_VISIBILITY_PRESET hidden
        LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/modules)
    target_link_libraries(shoal_cuda_test PRIVATE shoal_cuda_host)
    # The module opens it from the same folder, by the name that the header's version gives.
    file(STRINGS ${SHOAL_CUBLAS_INCLUDE}/cublas_api.h cublas_major REGEX "^#define CUBLAS_VER_MAJOR ")
    string(REGEX MATCH "[0-9]+" cublas_major "${cublas_major}")
    add_library(fake_cublaslt MODULE EXCLUDE_FROM_ALL fake_cublaslt.c)
    target_link_libraries(fake_cublaslt PRIVATE shoal_flags shoal_base)
    target_compile_options(fake_cublaslt PRIVATE -O3)
    target_include_directories(fake_cublaslt SYSTEM PRIVATE ${SHOAL_CUDA_INCLUDE} ${SHOAL_CUBLAS_INCLUDE})
    set_target_properties(fake_cublaslt PROPERTIES OUTPUT_NAME cublasLt SUFFIX .so.${cublas_major}
        C_VISIBILITY_PRESET default LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/modules)
    add_dependencies(shoal_cuda_test fake_cublaslt)
    # In the place of a profiler: it counts the ranges that the module names.
    if(EXISTS ${SHOAL_CUDA_INCLUDE}/nvtx3/nvToolsExt.h)
        add_library(fake_nvtx MODULE EXCLUDE_FROM_ALL fake_nvtx.c)
        target_link_libraries(fake_nvtx PRIVATE shoal_flags)
        target_include_directories(fake_nvtx SYSTEM PRIVATE ${SHOAL_CUDA_INCLUDE})
        set_target_properties(fake_nvtx PROPERTIES PREFIX "" C_VISIBILITY_PRESET default
            LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/stand-ins)
    endif()
endif()
