/* coordinator/control/control_power: the leader's part of switching nodes off and on (sched/placement/power).
 *
 * Each step leaves in `run` what the operator's program has to do for a node. The shell runs it, and calls power_started and
 * control_power_ended. The program's name never gets here, nor into the log. */
#ifndef SHOAL_COORDINATOR_CONTROL_CONTROL_POWER_H
#define SHOAL_COORDINATOR_CONTROL_CONTROL_POWER_H

#include "coordinator/control/control.h"

enum { CONTROL_POWER_FAILURE_BYTES = 200, CONTROL_POWER_REASON_BYTES = 400 };

/* A node with automatic power, or one that is not awake. */
struct control_power {
    char name[FSM_NAME_MAX + 1];
    struct power_clocks clocks;
    bool has_replicas;            /* lost ones, while it is not awake: to placement it is down until they have moved */
    struct power_verdict verdict; /* of the last step */
    char failure[CONTROL_POWER_FAILURE_BYTES]; /* of the program's last run; "": it succeeded */
};

/* `failure`: NULL if it succeeded. */
void control_power_ended(struct control *control, const char *node, enum power_switch run, const char *failure,
                         uint64_t now_us);
/* After control_power_ended, if "on" has said that the node waits in a queue. */
void control_power_queued(struct control *control, const char *node, uint64_t now_us);
bool control_is_queued(const struct control *control, const struct fsm_node *node);
/* "asleep", "waking" or "stuck"; NULL: it is awake. */
const char *control_sleep_name(const struct fsm_node *node);
/* For status: why the node is not in the state that its power setting promises. False: it is. */
bool control_power_warns(const struct control *control, const struct fsm *fsm, const struct fsm_node *node,
                         char reason[CONTROL_POWER_REASON_BYTES]);

/* Between the parts of the control loop. After the nodes' health is judged: */
void control_step_power(struct control *control, const struct fsm *fsm, uint64_t now_us,
                        struct control_commands *commands);
/* Whether heartbeats of the node mean that it is up: it is not shutting down. */
bool control_is_awake(const struct control *control, const struct fsm_node *node);
/* Whether placement may count on a node that is not awake. */
bool control_may_wake(const struct control *control, const struct fsm_node *node);
void control_power_ask(const struct control *control, const struct fsm_node *node, struct place_node *to);

#endif
