/* coordinator/control/control_speeds: gives sched/release/speed_test what the replicas of both versions report during a rollout.
 *
 * This is soft state. A new leader begins again, and a replica is forgotten when it is gone or no rollout is being judged. */
#ifndef SHOAL_COORDINATOR_CONTROL_CONTROL_SPEEDS_H
#define SHOAL_COORDINATOR_CONTROL_CONTROL_SPEEDS_H

#include "coordinator/control/control.h"
#include "sched/release/speed_test.h"

struct control_speed {
    struct speed_finding finding;
    const char *obstacle;              /* why more traffic would not tell; NULL: it may */
    bool has_requests;                 /* it is of the same requests, as in a canary; otherwise of the same tokens */
    bool has_gpus;                     /* the new version does */
    uint64_t cache_tokens[SIDE_COUNT]; /* for each GPU; 0: not known */
};

void control_speeds_step(struct control *control, const struct fsm *fsm);
struct control_speed control_speeds_compare(const struct control *control, const struct fsm *fsm,
                                            const struct fsm_rollout *rollout);

#endif
