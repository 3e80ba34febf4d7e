# A test for each file of base/.
file(GLOB_RECURSE base_tests CONFIGURE_DEPENDS test_*.c)
list(TRANSFORM base_tests REPLACE "^.*/test_(.*)\\.c$" "\\1")
foreach(name ${base_tests})
    shoal_unit_test(base ${name} LIBS shoal_base)
endforeach()

# On a stand-in for the driver's library, which end-to-end tests use, too.
add_library(fake_nvml MODULE ${CMAKE_SOURCE_DIR}/tests/support/fake_nvml.c)
target_link_libraries(fake_nvml PRIVATE shoal_flags)
set_target_properties(fake_nvml PROPERTIES OUTPUT_NAME nvidia-ml SUFFIX .so.1 C_VISIBILITY_PRESET default
    LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/stand-ins)
add_library(fake_libcuda MODULE ${CMAKE_SOURCE_DIR}/tests/support/fake_libcuda.c) # in a folder of its own: few tests want it
target_link_libraries(fake_libcuda PRIVATE shoal_flags)
set_target_properties(fake_libcuda PROPERTIES OUTPUT_NAME cuda SUFFIX .so.1 C_VISIBILITY_PRESET default
    LIBRARY_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR}/stand-ins/driver)
add_dependencies(test_base_gpu fake_nvml)
set_tests_properties(unit.base.gpu PROPERTIES ENVIRONMENT "LD_LIBRARY_PATH=${CMAKE_BINARY_DIR}/stand-ins")
