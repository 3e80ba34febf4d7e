shoal_program(shoal-router SOURCES main.c shell.c http.c conn_http1.c conn_http2.c conn_socket.c exchange.c headers.c links.c words.c word_files.c
    keeper.c ledger.c ledger_writer.c archive.c outbox.c recorder.c store.c store_folder.c store_responses.c store_space.c store_time.c
    tracer.c
    LIBS shoal_router shoal_swarm shoal_hub shoal_net shoal_proto shoal_base)
target_compile_definitions(shoal-router PRIVATE SHOAL_VERSION="${SHOAL_VERSION}")
shoal_optimise_whole(shoal-router shoal_router shoal_chat shoal_jinja shoal_tokenizer shoal_unicode shoal_proto shoal_sched shoal_net
    shoal_base)
