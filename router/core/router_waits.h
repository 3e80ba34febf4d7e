/* router/core/router_waits: a request's one wait, from its arrival until it gets a slot.
 *
 * It may spend that at a gate, in the router's queue, in the proxy and in the server's own queue. The replica tells its part with the
 * first token. Until then, a request on a replica counts as waiting while that replica reports a queue. This file only observes. */
#ifndef SHOAL_ROUTER_CORE_ROUTER_WAITS_H
#define SHOAL_ROUTER_CORE_ROUTER_WAITS_H

#include "router/core/router_internal.h"

void waits_open_series(const struct router *router, struct router_model *model);
/* The stream got its slot so long after its submit. The first of a request's streams ends the wait. */
void waits_note_slot(const struct router *router, struct stream *stream, uint64_t queued_us);
void waits_end(const struct router *router, struct request *request, unsigned http_status);
uint64_t waits_so_far_us(const struct router *router, const struct request *request); /* 0: not known */
void waits_find_preempted(const struct router *router);                               /* about once a second */
void waits_set_gauges(const struct router *router);
void waits_buckets(const struct router_model *model, uint32_t out[METRICS_BUCKETS]); /* without flex and batches */

#endif
