# RDMA through UCX. The library finds the module shoal-ucx.so at run time; the module and the program shoal-fabric are built
# where UCX 1.18 or later is found, in the system or in build/ucx (tools/deps).
shoal_room(fabric LIBS shoal_base)

set(ucx_places ${CMAKE_SOURCE_DIR}/build/ucx)
find_path(SHOAL_UCX_INCLUDE ucp/api/ucp_version.h HINTS ${ucx_places} PATH_SUFFIXES include)
find_library(SHOAL_UCP_LIBRARY ucp HINTS ${ucx_places} PATH_SUFFIXES lib)
find_library(SHOAL_UCS_LIBRARY ucs HINTS ${ucx_places} PATH_SUFFIXES lib)
set(ucx_found OFF)
if(SHOAL_UCX_INCLUDE AND SHOAL_UCP_LIBRARY AND SHOAL_UCS_LIBRARY)
    file(STRINGS ${SHOAL_UCX_INCLUDE}/ucp/api/ucp_version.h ucx_minor REGEX "define UCP_API_MINOR +[0-9]+")
    string(REGEX MATCH "[0-9]+$" ucx_minor "${ucx_minor}")
    if(ucx_minor GREATER_EQUAL 18)
        set(ucx_found ON)
    endif()
endif()
if(NOT ucx_found) # look again next time: a newer one may have come
    unset(SHOAL_UCX_INCLUDE CACHE)
    unset(SHOAL_UCP_LIBRARY CACHE)
    unset(SHOAL_UCS_LIBRARY CACHE)
endif()
set(SHOAL_UCX AUTO CACHE STRING "build the UCX module: ON, OFF or AUTO")
if(SHOAL_UCX STREQUAL "ON" AND NOT ucx_found)
    message(FATAL_ERROR "SHOAL_UCX needs UCX 1.18 or later: libucx-dev on Debian 13, or tools/deps --all")
endif()

shoal_program(shoal-fabric SOURCES shell/main.c LIBS shoal_fabric)
if(SHOAL_UCX AND ucx_found AND NOT SHOAL_FUZZ)
    add_library(shoal-ucx MODULE ucx/ucx.c)
    set_target_properties(shoal-ucx PROPERTIES PREFIX "" C_VISIBILITY_PRESET hidden
        LIBRARY_OUTPUT_DIRECTORY ${CMAKE_RUNTIME_OUTPUT_DIRECTORY})
    target_include_directories(shoal-ucx SYSTEM PRIVATE ${SHOAL_UCX_INCLUDE})
    target_link_libraries(shoal-ucx PRIVATE shoal_flags shoal_base ${SHOAL_UCP_LIBRARY} ${SHOAL_UCS_LIBRARY})
endif()
