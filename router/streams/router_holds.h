/* router/streams/router_holds: streams that stay in the queue although a replica has a place for them; sched/routing/hold has the rules.
 *
 * A held stream is *admitted* if the model's replicas have a place left for it, counting this router's other admitted streams. It
 * then fares like one that waits inside an engine: its time to wait stands still, and load shedding takes it as placed. The others
 * wait as if the replicas were full, and so do all under a model's wait limit. */
#ifndef SHOAL_ROUTER_STREAMS_ROUTER_HOLDS_H
#define SHOAL_ROUTER_STREAMS_ROUTER_HOLDS_H

#include "router/core/router_internal.h"

/* One walk along a queue, from holds_begin to holds_end. */
struct holds_walk {
    struct hold_walk rules;
    struct queue *queue;
    bool has_plans;
    struct fleet_places places; /* once it has */
};

void holds_enter(const struct router *router, struct stream *stream); /* it joins the queue */
/* Lets fleet_pick hold the stream, if it is of a kind that may be. */
void holds_allow(const struct router *router, struct stream *stream, struct fleet_need *need);
/* It waits for that replica, or with NULL for a place at any. */
void holds_set(struct router *router, struct stream *stream, const struct replica *best,
               const struct fleet_choice *choice);
/* At each tick: a stream whose replica has closed is held no longer. Counts the queue's admitted streams. */
void holds_tick(struct router *router, struct queue *queue);

struct holds_walk holds_begin(const struct router *router, struct queue *queue);
bool holds_is_due(const struct router *router, const struct holds_walk *walk, const struct stream *stream);
/* After each stream. False: the walk ends here. */
bool holds_pass(struct router *router, struct holds_walk *walk, struct stream *stream, bool was_due);
void holds_end(struct router *router, const struct holds_walk *walk);

#endif
