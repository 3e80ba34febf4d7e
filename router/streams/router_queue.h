/* router/streams/router_queue: streams that wait for a replica, and which one they go to. Their order is router_turns.h's.
 *
 * Nobody is sent who may not be taken: an engine says how many more streams it has a place for (sched/engine/credits), the others
 * wait here, in a queue for each model. What changes a queue or its model's places makes it due, and the step ends with
 * queues_run, which looks at no other. The time that a request may wait is its time in the queue since its last token, however
 * often it was sent in between. It stands still while a replica loads, and while the stream is only held (router_holds.h). */
#ifndef SHOAL_ROUTER_STREAMS_ROUTER_QUEUE_H
#define SHOAL_ROUTER_STREAMS_ROUTER_QUEUE_H

#include "router/core/router_internal.h"

void queues_open(struct router *router);
void queues_close(struct router *router); /* after all streams */
void queues_wake(struct router *router);  /* all are due */
void queues_run(struct router *router);
void queues_tick(struct router *router);

/* Off its replica, if it is on one. By its ids, or by the deaths it saw, the stream may be over: then it is gone. */
void queue_enter(struct router *router, struct stream *stream);
/* Its model's queue is due, if the replica has a place. */
void queue_offer(struct router *router, const struct replica *replica);
/* The replica that the stream would go to now; NULL: none has a place. A new stream may have to wait for it: choice->hold. */
struct replica *queue_pick(struct router *router, struct stream *stream, struct fleet_choice *choice);
void queue_submit(struct router *router, struct stream *stream, struct replica *replica,
                  const struct fleet_choice *choice);

#endif
