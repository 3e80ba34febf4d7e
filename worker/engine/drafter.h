/* worker/engine/drafter: a small model that proposes the next tokens of a larger one: a struct draft_model (sched/engine/draft).
 *
 * It has a decoder and a KV pool of its own, in the head's process, whatever the large model's ranks and stages are. The pool has
 * up to DRAFTER_SLOTS slots of up to DRAFTER_TOKENS tokens; further streams, and longer ones, get no proposals. A slot
 * computes its stream's ids only when it is asked for a token, and keeps them for the same tenant's next turn.
 *
 * It draws with the stream's own random numbers, so where both models agree on the probabilities, they draw the same token. */
#ifndef SHOAL_WORKER_ENGINE_DRAFTER_H
#define SHOAL_WORKER_ENGINE_DRAFTER_H

#include "sched/engine/draft.h"
#include "worker/engine/engine.h"

enum { DRAFTER_SLOTS = 4, DRAFTER_TOKENS = 8192 };

struct drafter;

/* model_open, with an error that says which model it is about. */
MUST_CHECK enum status drafter_read(const char *path, struct model_desc **out, struct error *error);
/* INVALID: config->draft cannot draft for config->desc; the error says why. */
MUST_CHECK enum status drafter_check(const struct engine_config *config, struct error *error);
uint64_t drafter_bytes(const struct engine_config *config); /* that drafter_open takes at most */
MUST_CHECK enum status drafter_open(const struct engine_config *config, struct drafter **out, struct error *error);
void drafter_close(struct drafter *drafter); /* NULL is fine */
/* For streams below `streams_max`; valid until drafter_close. */
struct draft_model drafter_start(struct drafter *drafter, uint32_t streams_max);

void drafter_begin(struct drafter *drafter, uint32_t stream, const struct engine_request *request);
void drafter_end(struct drafter *drafter, uint32_t stream);
/* Its steps are timed by this clock from now on; NULL: by none. */
void drafter_set_clock(struct drafter *drafter, uint64_t (*clock_us)(void));

#endif
