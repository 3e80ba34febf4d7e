file(GLOB optimise_tests CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/test_*.c)
foreach(path ${optimise_tests})
    get_filename_component(name ${path} NAME_WE)
    string(REPLACE "test_" "" name ${name})
    shoal_unit_test(optimise ${name} LIBS shoal_optimise)
endforeach()
set_tests_properties(unit.optimise.student PROPERTIES FIXTURES_REQUIRED tiny_models
    ENVIRONMENT "SHOAL_TINY_MODELS=${CMAKE_BINARY_DIR}/tiny")
