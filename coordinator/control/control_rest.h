/* coordinator/control/control_rest: the leader's part of scaling to zero (sched/placement/rest). */
#ifndef SHOAL_COORDINATOR_CONTROL_CONTROL_REST_H
#define SHOAL_COORDINATOR_CONTROL_CONTROL_REST_H

#include "coordinator/control/control.h"

/* Requests wait for these models. Keeps those for which there is an estimate, filled in, and returns how many. */
size_t control_wake(struct control *control, struct proto_wake *wakes, size_t count, uint64_t now_us);
void control_tell_restings(const struct control *control, const struct fsm *fsm, uint64_t now_us, struct arena *arena,
                           struct proto_status *status);

/* Between the parts of the control loop. */
void control_rest_forget_router(struct control *control, const char *router);
void control_rest_free(struct control *control);
void control_rest_report(struct control *control, const char *router, const struct proto_router_report *report,
                         uint64_t now_us);
/* Before placement. */
void control_step_rest(struct control *control, const struct fsm *fsm, uint64_t now_us,
                       struct control_restless *restless, struct control_commands *commands);
/* Gives placement a current version's standing, and no replicas once its rest has begun for good. */
void control_rest_stand(const struct control *control, const struct proto_view_model *spec, struct place_model *model);
/* Placement's outlooks, in the order of the state's models. If it has just placed a replica, only its next call knows whether
 * that one will give way in turn. */
void control_rest_note(struct control *control, const struct place_outlook *outlooks, bool has_placed);
/* The texts must live as long as the commands. */
void control_rest_propose(const struct fsm *fsm, struct bytes model, enum proto_rest_state rest,
                          struct bytes gave_way_to, struct control_commands *commands);

#endif
