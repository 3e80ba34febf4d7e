/* sched/engine/draft: speculative decoding: which tokens a step verifies beyond each stream's next one, and how many.
 *
 * A draft is accepted only if the model draws that very token (sched/engine/batch), so nothing here can change an answer, only its
 * speed. Drafts come from four sources:
 *
 *   the stream's own prompt and answer            ┐
 *   the client's prediction of the answer         ├ sched/engine/lookup
 *   the same tenant's earlier answers             ┘
 *   a model: a smaller one, or prediction heads     struct draft_model
 *
 * The chance of each kind of guess (source, length of the match, votes; a model's confidence) is learned from the tokens that
 * streams produce, whether the guess was drafted or not. Each stream gets a chain, not a tree. The chains of a step grow one
 * token at a time, the most promising first, as long as that raises the step's expected tokens per second (sched/engine/draft_cost).
 *
 * No tenant's text is ever searched for another tenant, since the timing would reveal it. The answers of the DRAFT_TENANTS_MAX
 * most recent tenants are kept, up to DRAFT_HISTORY_TOKENS each. Pure, but for what a draft_model does; one thread. */
#ifndef SHOAL_SCHED_ENGINE_DRAFT_H
#define SHOAL_SCHED_ENGINE_DRAFT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "sched/engine/batch.h"
#include "sched/engine/draft_cost.h"

enum { DRAFT_STREAMS_MAX = DRAFT_COST_STREAMS_MAX, DRAFT_TENANTS_MAX = 32, DRAFT_HISTORY_TOKENS = 32768 };

/* A source that computes its guesses. `ids` are the stream's, followed by its drafts so far. */
struct draft_model {
    /* Predicted time until `propose` has a token for these ids; INFINITY: it will have none. *token_s is the part that remains
     * when the model has seen all ids but the last. */
    double (*seconds)(void *context, uint32_t stream, const uint32_t *ids, uint32_t count, double *token_s);
    /* False: it has no token yet. A call takes bounded time, so a long prompt needs several. */
    bool (*propose)(void *context, uint32_t stream, const uint32_t *ids, uint32_t count, uint32_t *id,
                    float *probability);
    void *context;
};

struct draft;

/* Streams are the batch's indices, below streams_max. `model` is copied; NULL: there is none. */
struct draft *draft_new(uint32_t streams_max, const struct draft_model *model);
void draft_free(struct draft *draft); /* NULL is fine */

/* A stream's life. The request has passed batch_submit; its cache key is its tenant. Both arrays are copied. */
void draft_begin(struct draft *draft, uint32_t index, const struct batch_request *request, bool is_greedy,
                 const uint32_t *prediction, uint32_t prediction_count);
void draft_token(struct draft *draft, uint32_t index, uint32_t id);
void draft_end(struct draft *draft, uint32_t index);

/* Chains for a step that decodes `count` streams, at most DRAFT_STREAMS_MAX; together they have at most `room` drafts. No chain
 * reaches its stream's max_tokens. */
void draft_choose(struct draft *draft, const uint32_t *streams, uint32_t count, uint32_t room,
                  struct batch_drafts *chains);
/* Such a step took this long, not counting draft_choose. */
void draft_observe(struct draft *draft, uint32_t streams, uint32_t drafts, double seconds);

#endif
