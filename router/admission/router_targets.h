/* router/admission/router_targets: what follows from a request's TTFT target, which is its tenant's or else its model's.
 *
 *   fallback   a request that is likely to miss the target goes to the model's fallback, if its tenant accepts that and the
 *              fallback can answer it in time. The lowest tier gives way first
 *   overflow   the same if the fallback is a provider, but the highest tier goes first and flex never does. It also takes what
 *              would wait for its model to wake. A conversation stays where it is cached. What is refused there waits at home
 *   shedding   a tenant with a target of its own is refused at once where its requests wait already and one more would miss it,
 *              so that the others are in time. The priority tier never is
 *   routing    such a tenant's streams go to the cheapest replica that meets the target with room to spare (sched/routing/route)
 *   scaling    router_traffic counts requests as late by it, and those that fell back as their own model's, too
 *
 * All this is decided before the prompt is tokenized, so its length is estimated from the body's. */
#ifndef SHOAL_ROUTER_ADMISSION_ROUTER_TARGETS_H
#define SHOAL_ROUTER_ADMISSION_ROUTER_TARGETS_H

#include "router/core/router_internal.h"

gate_check targets_gate_fallback, targets_gate;
/* The request is about to get a 503, because its model won't wake or serve in its region. True: it has the fallback as its
 * model now, and must go through the gates again from the settings on. */
bool targets_fall_back_instead(struct router *router, struct request *request);
/* The reverse, for a request without a token for which the fallback has no replica: its own model serves by now. After
 * targets_return it must go through the gates that follow GATE_FALLBACK, so it does not fall back again. */
bool targets_can_return(const struct router *router, const struct request *request);
void targets_return(struct router *router, struct request *request);
/* A gate has refused it. True: that was for a provider that it would have overflowed to, and it has returned. */
bool targets_end_overflow(struct router *router, struct request *request);
/* The gates are done with the request. If it has fallen back, that is counted, and its client is told. */
void targets_report_fallback(struct router *router, const struct request *request);

#endif
