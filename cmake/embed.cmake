# shoal_embed(FOLDER NAME HEADER types…): writes NAME_files.c, whose NAME_file_TYPE() returns FOLDER/NAME.TYPE, after the files in
# the variable NAME_TYPE.
function(shoal_embed folder name header)
    foreach(type ${ARGN})
        set(text "")
        foreach(path ${${name}_${type}} ${folder}/${name}.${type})
            if(NOT path MATCHES "^\\.\\./") # Ninja refuses a file that two rooms name
                set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${path})
            endif()
            file(READ ${path} part)
            string(APPEND text "${part}")
        endforeach()
        string(REGEX REPLACE "\n +" "\n" text "${text}")
        string(REGEX REPLACE "\n//[^\n]*" "" text "${text}")
        string(REGEX REPLACE "([;,{]) // [^\n]*" "\\1" text "${text}")
        string(REGEX REPLACE "\n\n+" "\n" text "${text}")
        string(HEX "${text}" hex)
        string(REGEX REPLACE "(..)" "0x\\1," bytes "${hex}")
        string(APPEND files "struct bytes ${name}_file_${type}(void)\n{\n    static const uint8_t file[] = {${bytes}};\n"
            "    return bytes_of(file, sizeof(file));\n}\n")
    endforeach()
    file(CONFIGURE OUTPUT ${name}_files.c CONTENT "#include \"${header}\"\n${files}")
endfunction()
