/* router/endpoints/router_asks: what clients ask that only the leading coordinator can answer: what their key has used, and
 * for the web console what everybody has.
 *
 * The question goes out, and again every half second, since leaders change; after ASK_LIMIT_US without an answer the client
 * gets a 503. ASKS_MAX may be open at once; above that, 503 at once. */
#ifndef SHOAL_ROUTER_ENDPOINTS_ROUTER_ASKS_H
#define SHOAL_ROUTER_ENDPOINTS_ROUTER_ASKS_H

#include "router/core/router_internal.h"

void asks_open(struct router *router);
api_handler asks_usage, asks_costs;
void asks_answered(struct router *router, const struct proto_usage *usage);
void asks_tick(struct router *router);
void asks_client_gone(struct router *router, uint64_t number);
void asks_close(struct router *router);

#endif
