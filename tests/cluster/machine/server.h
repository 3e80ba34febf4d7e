/* server: what the stand-ins for an engine's computation (engine.c) and for its server (server.c) share. */
#ifndef SHOAL_TESTS_CLUSTER_MACHINE_SERVER_H
#define SHOAL_TESTS_CLUSTER_MACHINE_SERVER_H

#include "model/desc.h"
#include "net/http/http1_pool.h"
#include "sched/cost.h"
#include "tests/cluster/machine/programs.h"

enum { STEP_TOKENS = 256, SHOWN_TOKENS = 32, SLOW_TIMES = 20 };

struct http1_pooled {
    struct list node;
    struct http1_call_config config;
    uint64_t number;
    char *text; /* of its prompt; NULL: it has none */
    uint32_t prompt_tokens, tokens;
    uint64_t token_us; /* of its last one; 0: it has had none */
    /* Of a call to the provider. */
    const struct os_process *process;
    uint32_t max_tokens;
};

/* engine.c, for the current process. */
struct cost_model machine_step_cost(void);
uint64_t machine_draw_load_us(void);
struct simserver_vocab machine_vocab(const struct model_desc *desc);
char *machine_spell(const struct model_desc *desc, const uint32_t *ids, uint32_t count); /* the caller frees it */
/* Tells the test of a stream with that text and length. Returns how the engine dies of it, as "exit…", "error…" or "hang…"; or NULL. */
const char *machine_begin_stream(struct simulated_stream stream, bool is_over);

/* server.c: adds what only the server knows. */
void server_describe(const struct child *child, struct simulated_engine *engine);
char *machine_text_of_body(struct bytes body); /* from the mark of its origin on (clients.h); the caller frees it */

/* provider.c */
void provider_close(struct http1_pooled *call);
void provider_disconnect(struct os_process *process);

#endif
