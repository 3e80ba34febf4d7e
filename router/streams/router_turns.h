/* router/streams/router_turns: the order of a model's queue.
 *
 * Streams in the middle of a text go first. The others go by the queue's account (sched/fair), in which a stream holds a seat while it
 * is on a replica. A key's own streams go by arrival, or the newest first (sched/routing/patience). A long queue is sorted only after
 * several changes, or at the next tick; until then, new streams stand at its end. */
#ifndef SHOAL_ROUTER_STREAMS_ROUTER_TURNS_H
#define SHOAL_ROUTER_STREAMS_ROUTER_TURNS_H

#include "router/core/router_internal.h"

void turns_insert(struct router *router, struct queue *queue, struct stream *stream);
void turns_serve(const struct router *router, struct stream *stream,
                 uint64_t uncached_tokens); /* it goes to a replica */
void turns_sort(struct queue *queue);       /* before a walk along it */
void turns_tick(struct router *router, struct queue *queue);
/* How many of a replica's last places the stream must leave to others. A tier that is being overtaken takes none that is_unbounded: in
 * which it could wait for minutes. Without a place, its wait is predicted and limited. */
uint64_t turns_places_left(const struct router *router, const struct stream *stream, bool is_unbounded);

#endif
