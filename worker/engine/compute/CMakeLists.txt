# A path's file alone is compiled with its instructions; which path runs is decided by cpuid.
shoal_room(compute FOLDERS types cpu encoder decoder LIBS shoal_group shoal_threads shoal_model shoal_base m ${CMAKE_DL_LIBS})
# Kernels are optimised in every build type: they are the machine's speed, and tests run whole models on them.
set_source_files_properties(cpu/path_c.c PROPERTIES COMPILE_OPTIONS "-O2")
set_source_files_properties(cpu/path_avx2.c PROPERTIES COMPILE_OPTIONS "-O2;-mavx2;-mfma;-mf16c")
if(SHOAL_SANITIZE) # which would take minutes over a function for each number of tokens
    set_property(SOURCE cpu/path_c.c cpu/path_avx2.c APPEND PROPERTY COMPILE_OPTIONS "-DKERNEL_SMALL;-DKERNEL_UNROLL=")
    set_property(SOURCE cpu/path_avx2.c APPEND PROPERTY COMPILE_OPTIONS "-DWITHOUT_SIXES")
endif()
set(avx512 "-O2;-mavx2;-mfma;-mf16c;-mavx512f;-mavx512bw;-mavx512dq;-mavx512vl;-mprefer-vector-width=512")
if(SHOAL_SANITIZE) # which would take minutes; the other two paths have most of the same source checked
    string(APPEND avx512 ";-fno-sanitize=all")
endif()
set_source_files_properties(cpu/path_avx512bw.c PROPERTIES COMPILE_OPTIONS "${avx512}")
set_source_files_properties(cpu/path_avx512.c PROPERTIES COMPILE_OPTIONS "${avx512};-mavx512vnni")
set_source_files_properties(cpu/path_amx.c PROPERTIES COMPILE_OPTIONS "${avx512};-mavx512vnni;-mamx-tile;-mamx-bf16")
add_subdirectory(cuda)
