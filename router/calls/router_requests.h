/* router/calls/router_requests: the events of a call of a model: it arrives, is parsed, is encoded, and its client leaves or stops
 * reading. See request/request.h for its states, and router_gates.h for its admission. */
#ifndef SHOAL_ROUTER_CALLS_ROUTER_REQUESTS_H
#define SHOAL_ROUTER_CALLS_ROUTER_REQUESTS_H

#include "router/admission/router_stored.h"
#include "router/core/router_internal.h"

api_handler requests_receive;
stored_done requests_stored;
void requests_counted(struct router *router, const struct router_event *event);
void requests_formatted(struct router *router, const struct router_event *event);
void requests_parsed(struct router *router, const struct router_event *event);
void requests_encoded(struct router *router, const struct router_event *event);
void requests_client(struct router *router,
                     const struct router_event *event); /* it left, or its buffer filled or drained */

#endif
