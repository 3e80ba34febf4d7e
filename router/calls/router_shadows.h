/* router/calls/router_shadows: a rollout's shadow phase: some requests are copied to the new version, after the old one has answered.
 *
 * Where both have the same vocabulary, the new version scores the old one's answer: one prefill, which gives its first choice
 * and its log-probability at each token. Otherwise, and for constrained answers and embeddings, it answers the request itself.
 * Either way its result goes nowhere, and the signals of copy and original are compared; scoring can show only errors.
 * A copy that would have to wait is shed. */
#ifndef SHOAL_ROUTER_CALLS_ROUTER_SHADOWS_H
#define SHOAL_ROUTER_CALLS_ROUTER_SHADOWS_H

#include "router/core/router_internal.h"

void shadows_follow_view(struct router *router);
/* Perhaps copies the request, whose streams are open and not yet sent anywhere. */
void shadows_draw(struct router *router, struct request *request);
void shadows_tick(struct router *router);
void shadows_report(const struct router *router, struct proto_rollout_report *report); /* adds this router's part */
void shadows_close(struct router *router);                                             /* after all requests */

#endif
