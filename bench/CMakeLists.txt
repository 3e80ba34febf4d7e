# Load tests: prompts, statistics and reports are pure; shell/ sends the requests.
file(GLOB_RECURSE bench_sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*.c)
shoal_room(bench SOURCES ${bench_sources} LIBS shoal_sim shoal_net shoal_base m)
