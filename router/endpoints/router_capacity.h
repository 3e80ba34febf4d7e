/* router/endpoints/router_capacity: whether a model has idle capacity for a line of a batch. */
#ifndef SHOAL_ROUTER_ENDPOINTS_ROUTER_CAPACITY_H
#define SHOAL_ROUTER_ENDPOINTS_ROUTER_CAPACITY_H

#include "router/batches/lanes.h"
#include "router/core/router_internal.h"

/* Without a replica one line goes ahead: it wakes the model, waits for it, or is told that there is none. */
bool capacity_is_idle(const struct router *router, const struct proto_view_model *entry, const char *within,
                      const struct batch_failover *batch);
/* The replicas' load does not show that request yet. */
bool capacity_awaits(const struct router *router, uint64_t number);
/* Another model waits for the room of the replica that runs the request. */
bool capacity_is_claimed(const struct router *router, const struct request *request);
/* Ends the pauses of those whose models have woken. */
void capacity_resume(const struct router *router, struct lanes *lanes);

#endif
