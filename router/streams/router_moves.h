/* router/streams/router_moves: streams that leave their replica: because it is lost or sick, ends, crawls, forgot them, won't go on with them,
 * or keeps them waiting while another is free (sched/routing/hold). */
#ifndef SHOAL_ROUTER_STREAMS_ROUTER_MOVES_H
#define SHOAL_ROUTER_STREAMS_ROUTER_MOVES_H

#include "router/core/router_internal.h"

/* It has lost its place on its replica, and waits for another or fails (router/request/failover.h). `why` is a word for logs, and
 * `detail` is for its client. */
void moves_submit_again(struct router *router, struct stream *stream, enum failover_cause cause, const char *why,
                        struct bytes detail);
/* Ends a stream that can't go on. */
void moves_give_up(struct router *router, struct stream *stream, enum failover_cause cause, struct bytes detail);
/* The stream's replica has its blocks, for whoever goes on with it. */
void moves_remember_holder(struct stream *stream);
void moves_replica_lost(void *context, struct replica *replica, const char *why);
void moves_tick(struct router *router);
/* A tenant's rule or a node's labels may have changed: streams leave replicas outside at once, and requests end if this router is
 * outside. So a router that reports a view keeps to it. */
void moves_follow_view(struct router *router);

#endif
