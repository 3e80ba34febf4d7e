/* router/calls/router_parking: streams that no engine works for, because their client does not read or their budget lacks money. They enter
 * the queue again when neither is so. */
#ifndef SHOAL_ROUTER_CALLS_ROUTER_PARKING_H
#define SHOAL_ROUTER_CALLS_ROUTER_PARKING_H

#include "router/core/router_internal.h"

/* Its client has stopped reading, or reads again. */
void parking_client(struct router *router, struct request *request, bool is_full);
/* Tries again for all requests that wait for money, at the gate or parked, in the order in which they began to wait. */
void parking_retry_budgets(struct router *router);

#endif
