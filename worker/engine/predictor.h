/* worker/engine/predictor: a model's own prediction head proposes its next tokens: a struct draft_model (sched/engine/draft).
 *
 * The head is one more layer. From the model's last hidden state at a position and the token that follows, it predicts the token
 * after that one (DeepSeek-V3, 2024). For further tokens its own hidden state stands in for the model's. It is a decoder of
 * its own, with a KV pool for up to PREDICTOR_SLOTS streams; others get no proposals until a slot is free.
 *
 * The head attends to the hidden states that it was shown, PREDICTOR_TOKENS at most. So it sees nothing of a cached prefix, and
 * only the end of a long prompt. That may cost accepted drafts, but never changes an answer. */
#ifndef SHOAL_WORKER_ENGINE_PREDICTOR_H
#define SHOAL_WORKER_ENGINE_PREDICTOR_H

#include "sched/engine/draft.h"
#include "worker/engine/engine.h"

enum { PREDICTOR_SLOTS = 4, PREDICTOR_TOKENS = 8192 };

struct decoder;
struct predictor;

/* The model has a head, and the engine can use it: it has one stage and no draft model. */
bool predictor_is_wanted(const struct engine_config *config);
uint64_t predictor_bytes(const struct engine_config *config); /* that predictor_open takes at most */
/* `model`: rank 0's decoder, which must outlive it. Streams are below `streams_max`. */
MUST_CHECK enum status predictor_open(const struct engine_config *config, const struct decoder *model,
                                      uint32_t streams_max, struct predictor **out, struct error *error);
void predictor_close(struct predictor *predictor); /* NULL is fine */
struct draft_model predictor_model(struct predictor *predictor);

/* A stream's life. */
void predictor_begin(struct predictor *predictor, uint32_t stream, const struct engine_request *request);
void predictor_token(struct predictor *predictor, uint32_t stream);
void predictor_end(struct predictor *predictor, uint32_t stream);
/* Whether it has a use for the hidden states of this row of the stream. */
bool predictor_wants(const struct predictor *predictor, uint32_t stream, const struct plan_row *row);
/* The model has computed the row; `hidden` is [row->count][hidden]. Rows of drafts are shown too. */
void predictor_show(struct predictor *predictor, uint32_t stream, const struct plan_row *row, const float *hidden);
/* Its steps are timed by this clock from now on; NULL: by none. */
void predictor_set_clock(struct predictor *predictor, uint64_t (*clock_us)(void));
/* For tests: each proposal's logits are written there, [vocab_size]; NULL: nowhere. */
void predictor_set_logits(struct predictor *predictor, float *logits);

#endif
