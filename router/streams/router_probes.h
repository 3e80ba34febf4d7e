/* router/streams/router_probes: sends the probes that sched/routing/checkup asks for, and applies its findings.
 *
 * A probe is a fixed greedy prompt, on the channel that streams take, and padded to several packets. It is not a request: it has no tenant, is not
 * billed, and does not count as demand. With its answer it is shorter than a KV block, so no cache keeps it. */
#ifndef SHOAL_ROUTER_STREAMS_ROUTER_PROBES_H
#define SHOAL_ROUTER_STREAMS_ROUTER_PROBES_H

#include "router/core/router_internal.h"

void probes_tick(struct router *router);
/* Any message of an engine, after the fleet has had it. */
void probes_hear(struct router *router, struct replica *replica, const struct proto_message *message);
/* The caller frees out->findings. Their texts last until the router's next step. */
void probes_report(const struct router *router, struct proto_router_report *out);

#endif
