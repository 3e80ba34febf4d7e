# Measuring, quantising and distilling models, on the engine's kernels. The texts under texts/ become arrays of bytes.
foreach(name calibration held_out)
    set(path ${CMAKE_CURRENT_SOURCE_DIR}/texts/${name}.jsonl)
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${path})
    file(READ ${path} hex HEX)
    string(REGEX REPLACE "(..)" "0x\\1," bytes "${hex}")
    string(APPEND texts "struct bytes corpus_${name}(void)\n{\n    static const uint8_t text[] = {${bytes}};\n"
        "    return bytes_of(text, sizeof(text));\n}\n")
endforeach()
file(CONFIGURE OUTPUT texts.c CONTENT "#include \"optimise/corpus.h\"\n${texts}")

file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.c)
shoal_room(optimise SOURCES ${sources} ${CMAKE_CURRENT_BINARY_DIR}/texts.c LIBS shoal_engine shoal_text shoal_model shoal_base m)
# Loops over every weight or logit are vectorised in every build type, like the kernels. Neither switch changes a result.
set_source_files_properties(compare.c grid.c hessian.c matrix.c rounding.c student_pass.c train.c PROPERTIES
    COMPILE_OPTIONS "-O3;-fno-math-errno;-fno-trapping-math")
