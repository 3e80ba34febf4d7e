/* router/selection/router_traffic: counts each model's requests and their work, for the leader's scaling (sched/placement/scale).
 *
 * Work is tokens times the step-time model that the replicas report, so it is known for every kind of engine. It is
 * collected from the streams when a report is made and when their request ends, which leaves the path of tokens alone.
 * Answers from the response cache, batch lines and the router's own requests don't count as work, and are reported apart.
 *
 * For a tenant with a TTFT target it also counts the requests that were in time. */
#ifndef SHOAL_ROUTER_SELECTION_ROUTER_TRAFFIC_H
#define SHOAL_ROUTER_SELECTION_ROUTER_TRAFFIC_H

#include "router/core/router_internal.h"

void traffic_start(const struct router *router, const struct request *request); /* it has passed the gates */
void traffic_shed(const struct router *router, const struct request *request);  /* its model has no capacity for it */
void traffic_end(struct router *router, const struct request *request, unsigned http_status);
/* One record for each model that has had a request. Returns how many; their texts are the router's. */
size_t traffic_report(const struct router *router, struct proto_model_traffic *out, size_t count_max);

#endif
