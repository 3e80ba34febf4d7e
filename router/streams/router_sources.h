/* router/streams/router_sources: the keys and batches that deadly requests come from. A parameter that kills a server is in
 * every request of a job, so it is not enough to judge them one by one. docs/internals/streams.md has the reasoning.
 *
 * router_suspects reports deaths, progress and verdicts. router_queue and router_batches keep to the limits. */
#ifndef SHOAL_ROUTER_STREAMS_ROUTER_SOURCES_H
#define SHOAL_ROUTER_STREAMS_ROUTER_SOURCES_H

#include "router/core/router_internal.h"

/* In loss number router->losses. */
void sources_count_death(struct router *router, const struct request *request);
void sources_count_break(struct router *router, const struct request *request); /* its last death was none */
void sources_count_progress(struct router *router, const struct request *request);
void sources_count_quarantine(const struct request *request);

/* Takes over what is known of its key; has_news: the quarantine table has changed. True: *error is its answer. */
bool sources_refuse_key(struct router *router, struct request *request, bool has_news, struct openai_error *error);

/* Where the batch's next line for the model may start. */
struct fleet_fence sources_fence(const struct fleet *fleet, const struct batch_failover *batch, const char *model);
/* Whether the line waits for another of its batch that is nearer to a verdict. `line` NULL: a new one. */
bool sources_hold_line(const struct batch_failover *batch, const struct request_failover *line);
bool sources_is_deadly(const struct batch_failover *batch);

#endif
