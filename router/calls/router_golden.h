/* router/calls/router_golden: a rollout's golden set (eval/golden.h).
 *
 * Every router reads the set as soon as the rollout begins, so that any can take over. The one that the view names sends each
 * case to both versions, a few at a time, and counts the pairs of verdicts for the leader. A request that found no replica is sent
 * again; any other error fails the case for that version. */
#ifndef SHOAL_ROUTER_CALLS_ROUTER_GOLDEN_H
#define SHOAL_ROUTER_CALLS_ROUTER_GOLDEN_H

#include "router/core/router_internal.h"

void golden_runs_follow_view(struct router *router);
void golden_runs_loaded(struct router *router, const struct router_event *event);
void golden_runs_tick(struct router *router, int64_t wall_s);
/* Adds this router's part; the texts last until the next step. */
void golden_runs_report(const struct router *router, struct proto_rollout_report *report);
void golden_runs_close(struct router *router); /* after all requests */

#endif
