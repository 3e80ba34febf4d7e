# The simulated vLLM or SGLang (simserver.h), and a program that plays a load on it for tests/engines/test_simulated_server.py.
add_library(simserver STATIC simserver.c endpoints.c scheduler.c blocks.c outputs.c)
target_link_libraries(simserver PUBLIC shoal_flags shoal_base m)
shoal_program(simserver-play SOURCES play.c LIBS simserver)
shoal_unit_test(simserver simserver LIBS simserver)
