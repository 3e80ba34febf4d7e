/* router/streams/router_pacing: spreads the work of large requests over turns of the loop.
 *
 * A request's streams enter the queue a few at a time, and a large response leaves in pieces. Each turn does one such slice for
 * one request, round-robin. */
#ifndef SHOAL_ROUTER_STREAMS_ROUTER_PACING_H
#define SHOAL_ROUTER_STREAMS_ROUTER_PACING_H

#include "router/core/router_internal.h"

void pacing_feed(struct router *router, struct request *request); /* its next streams enter the queue */
void pacing_turn(struct router *router);
/* Ends requests whose response has outgrown the router's memory, or whose client has stopped reading. */
void pacing_tick(struct router *router);

#endif
