/* server: what the stand-ins for an engine's computation (engine.c) and for its server (server.c) share. */
#ifndef SHOAL_TESTS_CLUSTER_MACHINE_SERVER_H
#define SHOAL_TESTS_CLUSTER_MACHINE_SERVER_H

#include "model/desc.h"
#include "sched/cost.h"
#include "tests/cluster/machine/programs.h"

enum { STEP_TOKENS = 256, SHOWN_TOKENS = 32, SLOW_TIMES = 20 };

/* engine.c, for the current process. */
struct cost_model machine_step_cost(void);
uint64_t machine_draw_load_us(void);
struct simserver_vocab machine_vocab(const struct model_desc *desc);
char *machine_spell(const struct model_desc *desc, const uint32_t *ids, uint32_t count); /* the caller frees it */
/* Tells the test of a stream with that text and length. Returns how the engine dies of it, as "exit…", "error…" or "hang…"; or NULL. */
const char *machine_begin_stream(struct simulated_stream stream, bool is_over);

/* server.c: adds what only the server knows. */
void server_describe(const struct child *child, struct simulated_engine *engine);

#endif
