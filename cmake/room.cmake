# shoal_room(NAME sources… LIBS libs…): the static library shoal_NAME of the calling folder.
# shoal_program(NAME sources… LIBS libs…): an executable.
# Sources are listed by glob (CONFIGURE_DEPENDS): a room is its folder and the subfolders in FOLDERS. SOURCES overrides it.
function(shoal_room name)
    cmake_parse_arguments(ARG "" "" "SOURCES;FOLDERS;LIBS;PRIVATE_LIBS" ${ARGN})
    if(NOT ARG_SOURCES)
        list(TRANSFORM ARG_FOLDERS APPEND /*.c)
        file(GLOB ARG_SOURCES CONFIGURE_DEPENDS *.c ${ARG_FOLDERS})
    endif()
    add_library(shoal_${name} STATIC ${ARG_SOURCES})
    target_link_libraries(shoal_${name} PUBLIC shoal_flags ${ARG_LIBS} PRIVATE ${ARG_PRIVATE_LIBS})
endfunction()

function(shoal_program name)
    cmake_parse_arguments(ARG "" "" "SOURCES;LIBS" ${ARGN})
    add_executable(${name} ${ARG_SOURCES})
    target_link_libraries(${name} PRIVATE shoal_flags ${ARG_LIBS})
endfunction()

# shoal_optimise_whole(PROGRAM rooms…): gcc optimises the program and these rooms as one when it links them. That is worth
# a tenth where work is many small calls across files, and takes half a minute.
function(shoal_optimise_whole program)
    if(NOT CMAKE_C_COMPILER_ID STREQUAL "GNU" OR CMAKE_BUILD_TYPE STREQUAL "Debug" OR SHOAL_SANITIZE)
        return()
    endif()
    foreach(target ${program} ${ARGN})
        target_compile_options(${target} PRIVATE -flto -ffat-lto-objects)
    endforeach()
    set_target_properties(${program} PROPERTIES SHOAL_WHOLE ON)
    target_link_options(${program} PRIVATE -ffile-prefix-map=${CMAKE_SOURCE_DIR}/= -ffile-prefix-map=${CMAKE_BINARY_DIR}=build)
endfunction()

# A Debian library by its pkg-config name, as an imported target PkgConfig::VAR; those in pinned.cmake are static.
macro(shoal_pkg var name)
    if(TARGET PkgConfig::${var})
    elseif(DEFINED SHOAL_PINNED_${name})
        shoal_pinned(${var} ${name})
    else()
        pkg_check_modules(${var} REQUIRED IMPORTED_TARGET GLOBAL ${name})
    endif()
endmacro()

# Makes PkgConfig::CMOCKA. What version 2 deprecates has no replacement in version 1.
function(shoal_cmocka)
    shoal_pkg(CMOCKA cmocka)
    if(CMOCKA_VERSION VERSION_GREATER_EQUAL 2)
        set_property(TARGET PkgConfig::CMOCKA PROPERTY INTERFACE_COMPILE_DEFINITIONS CMOCKA_DISABLE_DEPRECATION_WARNINGS)
    endif()
endfunction()

# shoal_unit_test(ROOM NAME LIBS libs… [TIMEOUT s] [LABELS long] [COUNTED globs…]): test_NAME.c, in or below
# tests/unit/ROOM, as the CTest unit.ROOM.NAME. The label `long` puts it into the slow part `simulations`. Exit status 77 means
# skipped. The product's sources after COUNTED are compiled again, for tests/support/steps.h. The target unit_ROOM builds all of
# a room's tests, unit_quick all that are neither long nor emulated, and unit_light those of them that are not heavy.
function(shoal_unit_test room name)
    cmake_parse_arguments(ARG "" "TIMEOUT" "LIBS;SOURCES;LABELS;COUNTED" ${ARGN})
    if(NOT ARG_TIMEOUT)
        set(ARG_TIMEOUT 240) # ends what hangs, even on a busy machine
    endif()
    if(SHOAL_SANITIZE)
        math(EXPR ARG_TIMEOUT "2 * ${ARG_TIMEOUT}")
    elseif(CMAKE_CROSSCOMPILING)
        math(EXPR ARG_TIMEOUT "10 * ${ARG_TIMEOUT}")
    endif()
    shoal_cmocka()
    set(target test_${room}_${name})
    file(GLOB_RECURSE source ${CMAKE_CURRENT_SOURCE_DIR}/test_${name}.c)
    add_executable(${target} ${source} ${ARG_SOURCES})
    target_link_libraries(${target} PRIVATE shoal_flags ${ARG_LIBS} shoal_seeds PkgConfig::CMOCKA)
    if(ARG_COUNTED)
        list(TRANSFORM ARG_COUNTED PREPEND ${CMAKE_SOURCE_DIR}/)
        file(GLOB counted ${ARG_COUNTED})
        add_library(${target}_counted OBJECT ${counted})
        target_link_libraries(${target}_counted PRIVATE shoal_flags ${ARG_LIBS})
        target_compile_options(${target}_counted PRIVATE -O0 -fsanitize-coverage=trace-pc)
        set_target_properties(${target}_counted PROPERTIES EXPORT_COMPILE_COMMANDS OFF)
        target_sources(${target} PRIVATE $<TARGET_OBJECTS:${target}_counted> ${CMAKE_SOURCE_DIR}/tests/support/steps.c)
    endif()
    if("${room}.${name}" IN_LIST SHOAL_HEAVY_TESTS)
        list(APPEND ARG_LABELS heavy)
        set_target_properties(${target} PROPERTIES SHOAL_HEAVY ON)
    endif()
    if("${room}.${name}" MATCHES "${SHOAL_EMULATED_TESTS}")
        list(APPEND ARG_LABELS emulated)
    endif()
    add_test(NAME unit.${room}.${name} COMMAND ${target} WORKING_DIRECTORY ${CMAKE_SOURCE_DIR})
    set_tests_properties(unit.${room}.${name} PROPERTIES TIMEOUT ${ARG_TIMEOUT} SKIP_RETURN_CODE 77
        LABELS "unit;${ARG_LABELS}")
    if(NOT TARGET unit_${room})
        add_custom_target(unit_${room})
    endif()
    add_dependencies(unit_${room} ${target})
    if(NOT "${ARG_LABELS}" MATCHES "long|emulated|heavy")
        add_dependencies(unit_light ${target})
    elseif(NOT "${ARG_LABELS}" MATCHES "long|emulated")
        add_dependencies(unit_quick ${target})
    endif()
endfunction()

# shoal_skipped_test(NAME REASON): stands for tests that this machine can't build, so that the run counts a skip.
function(shoal_skipped_test name reason)
    add_test(NAME ${name} COMMAND /bin/sh -c "echo 'SKIP ${name}: ${reason}'; exit 77")
    set_tests_properties(${name} PROPERTIES SKIP_RETURN_CODE 77)
endfunction()

# shoal_fuzz(ROOM NAME INPUTS n LIBS libs…): tests/fuzz/fuzz_ROOM_NAME.c twice: as fuzz_ROOM_NAME, with which tools/fuzz
# searches, and as the CTest fuzz.ROOM.NAME, which gives it the same n inputs every time, made of the files in
# tests/fuzz/corpus/ROOM_NAME. The input at which it died stays in the build folder. Without inputs there is no test.
function(shoal_fuzz room name)
    cmake_parse_arguments(ARG "" "INPUTS" "LIBS" ${ARGN})
    set(source ${CMAKE_CURRENT_SOURCE_DIR}/fuzz_${room}_${name}.c)
    add_executable(fuzz_${room}_${name} ${source})
    target_link_libraries(fuzz_${room}_${name} PRIVATE shoal_flags ${ARG_LIBS})
    target_link_options(fuzz_${room}_${name} PRIVATE -fsanitize=fuzzer)
    if(ARG_INPUTS EQUAL 0)
        return()
    endif()
    add_executable(same_${room}_${name} ${CMAKE_CURRENT_SOURCE_DIR}/same.c ${source})
    target_link_libraries(same_${room}_${name} PRIVATE shoal_flags ${ARG_LIBS} shoal_base)
    file(GLOB seeds CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/corpus/${room}_${name}/*) # sorted
    add_test(NAME fuzz.${room}.${name}
        COMMAND same_${room}_${name} ${ARG_INPUTS} ${CMAKE_CURRENT_BINARY_DIR}/died_of_${room}_${name} ${seeds})
    set_tests_properties(fuzz.${room}.${name} PROPERTIES LABELS fuzz ENVIRONMENT "ASAN_OPTIONS=hard_rss_limit_mb=2048")
endfunction()
