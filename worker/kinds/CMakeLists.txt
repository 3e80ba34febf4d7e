shoal_embed(. sglang_store worker/kinds/parts.h py)
file(GLOB kinds_sources CONFIGURE_DEPENDS *.c)
shoal_room(kinds SOURCES ${kinds_sources} ${CMAKE_CURRENT_BINARY_DIR}/sglang_store_files.c LIBS shoal_proto shoal_base m)
