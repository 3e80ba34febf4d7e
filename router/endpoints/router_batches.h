/* router/endpoints/router_batches: runs the batches that this router has claimed in the folder (batches/progress.h has their states).
 *
 * A line is an ordinary request of the batch's key, in the tier flex. It starts only while its model has idle capacity, and one
 * that is refused for the moment starts again later. Rate limits, TTFT targets and scaling do not see it; budgets do.
 *
 * What a line uses is charged only after its result is committed, so one that a crash interrupts costs nothing
 * (router_receipts.h). */
#ifndef SHOAL_ROUTER_ENDPOINTS_ROUTER_BATCHES_H
#define SHOAL_ROUTER_ENDPOINTS_ROUTER_BATCHES_H

#include "router/batches/store_job.h"
#include "router/core/router_internal.h"

void batches_open(struct router *router); /* after the meter */
void batches_close(struct router *router);
void batches_follow_view(struct router *router); /* gives up those whose tenant's region this router is outside of */
void batches_tick(struct router *router, const struct router_event *tick);
void batches_run(struct router *router); /* after a step in which there may be something to do */
void batches_stored(struct router *router, struct store_job *job);
void batches_poll_soon(struct router *router);      /* the folder has news */
bool batches_are_idle(const struct router *router); /* it has none, and is claiming none */
void batches_report(const struct router *router, struct proto_router_report *out); /* those that make no progress */

/* For router_files, too. */
void batches_ask_store(struct router *router, struct store_job *job, enum store_op op);
void batches_store_failed(struct router *router, const struct store_job *job); /* logs and counts it */

#endif
