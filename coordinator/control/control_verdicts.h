/* coordinator/control/control_verdicts: turns what detectors report of a replica into its one verdict (sched/sickness.h).
 *
 * Routers find slow, failing and wrong replicas, control_hosts those that crash, and control_reachable those that no router reaches.
 * The most severe cause goes into the log. It is renewed while its detector reports it, and lifted when that stops. While the
 * leader is new or hears no router, a verdict stands until it expires. Findings are soft state, and last for seconds. Pure. */
#ifndef SHOAL_COORDINATOR_CONTROL_CONTROL_VERDICTS_H
#define SHOAL_COORDINATOR_CONTROL_CONTROL_VERDICTS_H

#include "coordinator/control/control.h"

void control_take_findings(struct control *control, const struct proto_router_report *report, uint64_t now_us);
void control_step_verdicts(struct control *control, const struct fsm *fsm, struct control_commands *commands);
void control_propose_verdict(const struct control *control, const struct fsm_replica *replica, enum sickness sickness,
                             const char *evidence, struct control_commands *commands);

/* Its verdict or, without one, what a router has found and can't prove. */
struct fsm_verdict control_suspicion_of(const struct control *control, const struct fsm_replica *replica);
/* "slow on n1, GPU 2: " and the evidence. */
void control_describe_verdict(const struct fsm_replica *replica, const struct fsm_verdict *verdict,
                              char out[PLACE_REASON_MAX + 1]);

/* For placement. */
enum sickness_grade control_grade_of(const struct fsm_replica *replica);
bool control_is_relied_on(const struct control *control, const struct fsm *fsm, const struct fsm_replica *replica);

#endif
