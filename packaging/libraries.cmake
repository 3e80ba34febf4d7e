# The archive and the RPM carry their libraries (libraries.py). CPack runs this on the files that it is about to pack.
find_program(dpkg dpkg-query)
set(prefix_TGZ usr)
set(prefix_RPM shoal/usr)
if(NOT prefix_${CPACK_GENERATOR})
    return()
elseif(dpkg AND NOT CPACK_SHOAL_SHLIBS)
    execute_process(COMMAND_ERROR_IS_FATAL ANY COMMAND python3 ${CMAKE_CURRENT_LIST_DIR}/libraries.py ${CPACK_GENERATOR}
        ${CPACK_TEMPORARY_INSTALL_DIRECTORY}/${prefix_${CPACK_GENERATOR}})
elseif(CPACK_GENERATOR STREQUAL RPM)
    message(FATAL_ERROR "Build the RPM on Debian 12, on the architecture that it is for.")
else()
    message(WARNING "This archive has no libraries: only a native build on Debian or Ubuntu packs them.")
endif()
