/* coordinator/control/control_reachable: whether routers can use the replicas that their agents call ready.
 *
 *   AWAITED ──a router reaches it──▶ REACHED ◀──▶ MISSED
 *      └──── no router has, for 10 s ──▶ UNREACHABLE ◀──┘
 *
 * One router that reaches a replica is enough. Without routers, or beside one that is too old to report, the agent's word
 * counts. This is soft state, from which control_verdicts makes a verdict. Routers keep dialling. Pure. */
#ifndef SHOAL_COORDINATOR_CONTROL_CONTROL_REACHABLE_H
#define SHOAL_COORDINATOR_CONTROL_CONTROL_REACHABLE_H

#include "coordinator/control/control.h"

enum { CONTROL_UNREACHABLE_US = 10000000 };
enum control_sight { SIGHT_REACHED, SIGHT_MISSED, SIGHT_AWAITED, SIGHT_UNREACHABLE };

void control_step_reachable(struct control *control, const struct fsm *fsm, uint64_t now_us);
/* REACHED also for a replica that is not ready. */
enum control_sight control_sight_of(const struct control *control, const struct fsm_replica *replica);
bool control_hears(const struct control *control, const struct control_router *router);
bool control_misses(const struct control_router *router, const struct fsm_replica *replica);
bool control_is_ejected(const struct fsm_replica *replica); /* by its verdict */
/* Whether it is ready, and neither AWAITED, UNREACHABLE nor ejected. */
bool control_is_ready(const struct control *control, const struct fsm_replica *replica);
/* Which routers can't reach an UNREACHABLE replica, and what to check. */
void control_explain_unreachable(const struct control *control, const struct fsm_replica *replica,
                                 char out[PLACE_REASON_MAX + 1]);
/* Whether routers are in contact, and all of them report what they can't reach. */
bool control_has_witnesses(const struct control *control);
/* Whether the node has a replica that routers may still be using. */
bool control_node_serves(const struct control *control, const struct fsm *fsm, const char *node);

#endif
