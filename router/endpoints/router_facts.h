/* router/endpoints/router_facts: what clients ask that needs no engine: how the router is. */
#ifndef SHOAL_ROUTER_ENDPOINTS_ROUTER_FACTS_H
#define SHOAL_ROUTER_ENDPOINTS_ROUTER_FACTS_H

#include "router/core/router_internal.h"

api_handler facts_health, facts_metrics, facts_ready, facts_version;
void facts_print_metrics(struct router *router, uint64_t now_us, struct buf *out);
void facts_warn(const struct router *router, char *out, size_t out_size); /* as router_warn */
api_handler facts_for_dialect; /* the same facts, at a dialect's own endpoints and in its words */

#endif
