# Fuzz targets (libFuzzer, clang): in the preset `asan`, `ctest -L fuzz` runs each for a fixed number of inputs, the same
# ones every time. tools/fuzz goes on searching with new ones in the preset `fuzz`, which sees coverage. A target is a file
# fuzz_ROOM_NAME.c that defines LLVMFuzzerTestOneInput and links shoal_ROOM; nothing else to declare. Its seeds lie in
# corpus/ROOM_NAME; put what was found and fixed there, too: every build replays that folder as the test
# unit.replay.ROOM.NAME.
set(with_coordinator_cluster shoal_consensus_test shoal_seeds) # seeds of a whole cluster instead of bytes for a parser

# How many inputs: about 10 s of one core, and 20 s for what strangers' models and clients' schemas bring.
set(inputs_default 50000)
set(inputs_base_json 200000)
set(inputs_coordinator_cluster 0) # draws seeds of its own; unit.coordinator.replog_cluster has the fixed ones
set(inputs_grammar_regex 23000)
set(inputs_grammar_schema 150000)
set(inputs_links_wire 400000)
set(inputs_mirror_events 100000)
set(inputs_model_gguf 26000)
set(inputs_model_safetensors 17000)
set(inputs_model_sentencepiece 130000)
set(inputs_model_tokenizer_json 45000)
set(inputs_model_vocab_files 32000)
set(inputs_net_http1 80000)
set(inputs_net_link 400000)
set(inputs_proto_message 300000)
set(inputs_router_request 80000)
set(inputs_text_context 300000)
set(inputs_text_template 250000)
set(inputs_text_tokenizer 110000)
file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/fuzz_*.c)
foreach(source ${sources})
    string(REGEX MATCH "fuzz_([a-z0-9]+)_([a-z0-9_]+)\\.c$" matched ${source})
    set(room ${CMAKE_MATCH_1})
    set(name ${CMAKE_MATCH_2})
    set(seeds ${CMAKE_CURRENT_SOURCE_DIR}/corpus/${room}_${name})
    if(NOT TARGET shoal_${room})
        message(FATAL_ERROR "${source}: there is no library shoal_${room}")
    endif()
    if(SHOAL_SANITIZE MATCHES "address" AND CMAKE_C_COMPILER_ID STREQUAL "Clang")
        if(NOT DEFINED inputs_${room}_${name})
            set(inputs_${room}_${name} ${inputs_default})
        endif()
        shoal_fuzz(${room} ${name} INPUTS ${inputs_${room}_${name}} LIBS shoal_${room} ${with_${room}_${name}})
    endif()
    if(EXISTS ${seeds})
        add_executable(replay_${room}_${name} replay.c ${source})
        target_link_libraries(replay_${room}_${name} PRIVATE shoal_flags shoal_${room})
        add_test(NAME unit.replay.${room}.${name} COMMAND replay_${room}_${name} ${seeds})
        set_tests_properties(unit.replay.${room}.${name} PROPERTIES TIMEOUT 60 LABELS unit)
    endif()
endforeach()
