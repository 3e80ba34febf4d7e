# shoal-engine: one of the two runners, joined to the bus, to its group and to its siblings.
file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.c)
shoal_program(shoal-engine SOURCES ${sources} LIBS shoal_proxy_shell shoal_links shoal_engine shoal_net shoal_proto shoal_base)
