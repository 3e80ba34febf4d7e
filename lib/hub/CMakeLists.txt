# libcurl stays behind http.h, which loads it when a model is fetched: only its header is needed here.
shoal_pkg(CURL libcurl)
shoal_room(hub FOLDERS local LIBS shoal_model shoal_base PRIVATE_LIBS ${CMAKE_DL_LIBS})
target_include_directories(shoal_hub PRIVATE $<TARGET_PROPERTY:PkgConfig::CURL,INTERFACE_INCLUDE_DIRECTORIES>)
add_subdirectory(swarm)
