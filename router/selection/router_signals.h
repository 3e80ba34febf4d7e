/* router/selection/router_signals: quality signals (sched/release/sequential_test): counted by version for the metrics, and reported to the leader for the
 * comparisons that a request was drawn in: a canary's, and those of an alias that is routed by quality.
 *
 * Reports are numbered batches, each sent once a second until the leader acknowledges it. They hold counts and keyed hashes
 * of chats, never text. While a batch is full, further requests are left out whatever their outcome, so no test is biased.
 * Lateness is not a signal, so requests that are shed or time out are not counted at all.
 *
 * Feedback may come to any router, so an answer's id carries what is needed to count it, under the tenant's mark:
 *
 *   48 bits random | 5 alias | 11 shares | 32 unit | 32 mark of all that, the model and the version
 *
 * A request or feedback counts in an alias's comparisons, and feedback in a canary's, only while the shares are what they were
 * at the draw. */
#ifndef SHOAL_ROUTER_SELECTION_ROUTER_SIGNALS_H
#define SHOAL_ROUTER_SELECTION_ROUTER_SIGNALS_H

#include "router/core/router_internal.h"

void signals_open(struct router *router);
void signals_close(struct router *router);
void signals_view_changed(struct router *router);
void signals_tick(struct router *router);
void signals_taken(struct router *router, const struct proto_signals_taken *taken);
void signals_print(const struct router *router, struct buf *out); /* in Prometheus' text format */

/* Before anything is drawn for the request: finds the chat that it belongs to, by its prompt_cache_key or else by its beginning. */
void signals_name_chat(struct router *router, struct request *request);
/* The request has its version: marks its answer's id. */
void signals_begin(struct router *router, struct request *request, const struct proto_view_key *key);
/* It is not evidence in any comparison: a batch's line, or a copy of another request's answer. Before its id is sent. */
void signals_exclude(struct request *request);
/* It is over. `error`: what its client was told; NULL: it was answered, or the client left. */
void signals_end(struct router *router, struct request *request, const struct openai_error *error);
/* The model that gave the answer of that id to the tenant with that secret; NULL: the id doesn't say. */
const struct proto_view_model *signals_model_of(const struct router *router, const uint8_t *secret, struct bytes id);

struct feedback {
    struct json *root; /* the caller frees it */
    uint64_t id[2];    /* the halves of the id's digits */
    bool is_bad;
};
/* Reads the body of POST /v1/feedback. Writes `out` only on success. Pure. */
bool signals_read_feedback(struct bytes body, struct feedback *out, struct openai_error *error);
api_handler signals_feedback; /* POST /v1/feedback */

#endif
