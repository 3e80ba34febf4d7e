/* router/endpoints/router_asks: what clients ask that only the leading coordinator can answer: what their key has used, and
 * for the web console costs, budgets, events and, through the leader, every router's recent requests and record of traffic.
 *
 * The question goes out, and again every half second, since leaders change; after ASK_LIMIT_US without an answer the client
 * gets a 503, or the requests of those routers that have answered. ASKS_MAX may be open at once; above that, 503 at once.
 * The leader's pages of usage are small, so the router follows their cursor until it has enough rows, or for FOLLOW_US.
 * A key without the scope view gets only its own requests, and its own and its tenant's budgets. */
#ifndef SHOAL_ROUTER_ENDPOINTS_ROUTER_ASKS_H
#define SHOAL_ROUTER_ENDPOINTS_ROUTER_ASKS_H

#include "router/core/router_internal.h"

void asks_open(struct router *router);
api_handler asks_usage, asks_budgets, asks_events;
/* REQUESTS_ASK or SHAPES_ASK, to the routers in `status`, or in the next one if that is all zero. */
void asks_routers(struct router *router, const struct router_event *event, const struct api_call *call,
                  enum proto_opcode opcode, const struct proto_status *status);
void asks_answered(struct router *router, const struct proto_usage *usage);
/* False: it is not an answer to a client's question. */
bool asks_take(struct router *router, struct proto_message *answer, struct arena *arena);
void asks_tick(struct router *router);
void asks_client_gone(struct router *router, uint64_t number);
void asks_close(struct router *router);

#endif
