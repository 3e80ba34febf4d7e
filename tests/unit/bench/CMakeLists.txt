# The load test's cores, on virtual time. tests/e2e/test_bench.py has its shell.
file(GLOB bench_tests CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/test_*.c)
foreach(path ${bench_tests})
    get_filename_component(name ${path} NAME_WE)
    string(REPLACE "test_" "" name ${name})
    shoal_unit_test(bench ${name} LIBS shoal_bench)
endforeach()
