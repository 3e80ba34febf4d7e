# The CUDA module: opened with dlopen, never linked, so that every program runs where no driver is. SHOAL_CUDA follows
# what is found. Its parts are looked for one by one, since NCCL may lie elsewhere than the toolkit.
set(cuda_places $ENV{CUDA_HOME} $ENV{CUDA_PATH} /usr/local/cuda)
find_path(SHOAL_CUDA_INCLUDE cuda_runtime_api.h HINTS ${cuda_places} PATH_SUFFIXES include)
find_path(SHOAL_CUBLAS_INCLUDE cublasLt.h HINTS ${cuda_places} PATH_SUFFIXES include)
find_library(SHOAL_CUDART_LIBRARY libcudart_static.a HINTS ${cuda_places} PATH_SUFFIXES lib64 lib)
find_path(SHOAL_NCCL_INCLUDE nccl.h HINTS ${cuda_places} PATH_SUFFIXES include)
find_program(SHOAL_NVCC nvcc HINTS ${cuda_places} PATH_SUFFIXES bin)
if(SHOAL_CUDA_INCLUDE AND SHOAL_CUBLAS_INCLUDE AND SHOAL_CUDART_LIBRARY AND SHOAL_NCCL_INCLUDE AND SHOAL_NVCC
   AND NOT SHOAL_SANITIZE AND NOT SHOAL_FUZZ)
    set(cuda_found ON)
else()
    set(cuda_found OFF)
endif()
execute_process(COMMAND ${SHOAL_NVCC} --version OUTPUT_VARIABLE cuda_version ERROR_QUIET)
string(REGEX REPLACE ".*release ([0-9.]+).*" "\\1" cuda_version "${cuda_version}")
if(cuda_found AND cuda_version VERSION_LESS 12.8 AND NOT SHOAL_CUDA AND NOT SHOAL_CUDA_ARCHITECTURES)
    message(STATUS "Leaving out the CUDA module, since CUDA ${cuda_version} is older than 12.8. vLLM and other servers don't need it. "
        "For shoal's own engine, configure with -DSHOAL_CUDA=ON.")
    set(cuda_found OFF)
endif()
option(SHOAL_CUDA "build the CUDA module" ${cuda_found})
if(NOT SHOAL_CUDA)
    return()
endif()

# CUDA 13.0 takes no GCC above 15 and nothing newer than C++20, so the kernels' host code gets the system's own compiler.
find_program(SHOAL_CUDA_HOST_COMPILER NAMES g++-15 g++-14 g++-13 g++-12 g++-11 g++ REQUIRED)

set_source_files_properties(nccl_load.c PROPERTIES
    COMPILE_OPTIONS "-Wno-missing-prototypes") # nccl.h declares functions without any
add_library(shoal_cuda_objects OBJECT blocks_cuda.c device_cuda.c step_cuda.c exam_nccl.c nccl_load.c peaks.c ranks_nccl.c ranges.c products.c
    cublaslt.c fast.c fast_choose.c attention_plan.c)
set_target_properties(shoal_cuda_objects PROPERTIES POSITION_INDEPENDENT_CODE ON C_VISIBILITY_PRESET hidden)
target_include_directories(shoal_cuda_objects SYSTEM PRIVATE ${SHOAL_CUDA_INCLUDE} ${SHOAL_CUBLAS_INCLUDE} ${SHOAL_NCCL_INCLUDE})
target_link_libraries(shoal_cuda_objects PUBLIC shoal_base ${SHOAL_CUDART_LIBRARY} Threads::Threads rt ${CMAKE_DL_LIBS})

# cuda_module(TARGET FOLDER ARCHITECTURE…): FOLDER/shoal-cuda.so, with machine code for these, and the PTX that the driver
# compiles for any other. Numbers are as on CPUs: nothing is fused that the kernels don't fuse, denormals are zeros,
# divisions and roots are exact (nvcc's default). tests/gpu/spills.py reads the reports.
function(cuda_module target folder)
    list(JOIN ARGN ",sm_" codes)
    set(own ${CMAKE_CURRENT_BINARY_DIR}/${target})
    file(MAKE_DIRECTORY ${own})
    set(kernels "")
    foreach(name attention fast float integer peaks rows sample tensor tiled wide)
        set(object ${own}/kernels_${name}.o)
        add_custom_command(OUTPUT ${object} ${own}/kernels_${name}.txt
            COMMAND ${CMAKE_CURRENT_SOURCE_DIR}/keep_report ${own}/kernels_${name}.txt
                ${CMAKE_C_COMPILER_LAUNCHER} ${SHOAL_NVCC} -ccbin ${SHOAL_CUDA_HOST_COMPILER} -std=c++20 -O3 --fmad=false --ftz=true -Xptxas=-v
                "-gencode=arch=compute_80,code=[sm_${codes},compute_80]"
                -Xcompiler=-fPIC,-fvisibility=hidden,-fno-exceptions,-fno-threadsafe-statics,-fno-strict-aliasing
                -I${CMAKE_SOURCE_DIR} -I${CMAKE_SOURCE_DIR}/lib
                -MD -MF ${object}.d -c ${CMAKE_CURRENT_SOURCE_DIR}/kernels_${name}.cu -o ${object}
            DEPENDS kernels_${name}.cu DEPFILE ${object}.d COMMENT "Building CUDA object kernels_${name}.o for sm_${codes}" VERBATIM)
        list(APPEND kernels ${object})
    endforeach()
    add_library(${target} MODULE ${kernels})
    set_target_properties(${target} PROPERTIES PREFIX "" OUTPUT_NAME shoal-cuda LINKER_LANGUAGE C
        LIBRARY_OUTPUT_DIRECTORY ${folder} CUDA_REPORTS ${own} CUDA_MACHINE_CODE "${ARGN}")
    target_link_libraries(${target} PRIVATE shoal_cuda_objects)
    target_link_options(${target} PRIVATE LINKER:--no-undefined)
endfunction()

# Each architecture adds to the build's time, so the module in bin/ has one. What is installed or packed is another
# target, with all: A100, L40S, H100, B200, RTX 50. The last two need CUDA 12.8.
cuda_module(shoal-cuda ${CMAKE_RUNTIME_OUTPUT_DIRECTORY} 80)
if(NOT SHOAL_CUDA_ARCHITECTURES AND cuda_version VERSION_LESS 12.8)
    set(SHOAL_CUDA_ARCHITECTURES 80 89 90)
elseif(NOT SHOAL_CUDA_ARCHITECTURES)
    set(SHOAL_CUDA_ARCHITECTURES 80 89 90 100 120)
endif()
cuda_module(shoal-cuda-package ${CMAKE_BINARY_DIR}/package ${SHOAL_CUDA_ARCHITECTURES})
set_target_properties(shoal-cuda-package PROPERTIES EXCLUDE_FROM_ALL ON)
