/* router/core/router_counts: what /metrics tells of requests by model, and of streams that moved by reason.
 *
 * A label is never a client's text: a model is one that the view has, or "other". A series begins at 0 with what it is
 * about, so that the first event shows as an increase; those of a model end when the view has lost it. */
#ifndef SHOAL_ROUTER_CORE_ROUTER_COUNTS_H
#define SHOAL_ROUTER_CORE_ROUTER_COUNTS_H

#include "router/core/router_internal.h"

/* Counts a request's end by its HTTP status; 499: the client went first. */
void router_count(struct router *router, unsigned http_status);
/* Adds what its chats were encoded with since the last time. */
void router_count_chats(struct router *router, struct router_model *model);
void counts_begin(const struct router *router);
void counts_model(struct router *router, struct router_model *model);       /* it is in the view */
void counts_admitted(struct router *router, const struct request *request); /* it has passed the gates */
void counts_model_gone(struct router *router, const char *model);
void counts_too_early(const struct router *router, const char *model); /* refused, while the model wakes */
/* A call of the API is over. `model`: as served; "": it came to none. */
void counts_call(const struct router *router, const char *model, unsigned http_status);
void counts_submission(const struct router *router, const struct stream *stream);
void counts_queued(const struct router *router, const struct stream *stream); /* part of that: its wait is over */
/* The stream has so many new ids: TTFT and ITL, and its clocks start again. */
void counts_ids(struct router *router, struct stream *stream, uint64_t count);
/* For the metrics and the stream's usage. */
void counts_drafts(const struct router *router, struct stream *stream, const struct proto_draft_verdicts *verdicts);

void counts_register(struct router *router); /* the series of router->metrics */
/* A request of a tenant with a TTFT target has ended. */
void counts_tenant(struct router *router, const char *tenant, bool is_in_time);
/* Removes the series of tenants and models that have left the view. counts_tick does so every second. */
void counts_sweep(struct router *router);
void counts_tick(struct router *router);
void counts_close(struct router *router);

#endif
