/* router/streams/router_turns: the order of a model's queue.
 *
 * Streams in the middle of a text go first, then by class, then by the turns that tenants take for a model in that class
 * (sched/fair), a tenant's own streams by arrival, or the newest first (sched/routing/patience); but a ninth is for those who wait longest of the lower classes. Costs
 * are the seconds that the model's replicas take on the mean. */
#ifndef SHOAL_ROUTER_STREAMS_ROUTER_TURNS_H
#define SHOAL_ROUTER_STREAMS_ROUTER_TURNS_H

#include "router/core/router_internal.h"

void turns_insert(struct router *router, struct queue *queue, struct stream *stream);
/* How many of a replica's last places the stream must leave to others. */
uint64_t turns_places_left(const struct router *router, const struct stream *stream);
/* Its turn has come, and costs less where some of it is cached. */
void turns_serve(struct router *router, const struct stream *stream, uint64_t uncached_tokens);
/* The stream is over: its tokens count when its tenant's next ones wait. */
void turns_charge(struct router *router, const struct stream *stream);
/* When queue.turns_are_due: streams move up into the turns of those that left. */
void turns_deal(struct router *router, struct queue *queue);

#endif
