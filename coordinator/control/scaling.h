/* coordinator/control/scaling: the leader's part of replicas that follow the load. Once a second it gives each model's
 * sched/placement/scale a sample, made of routers' counts and engines' reports, and proposes a step where a model with a range needs
 * another size. Placement does the rest, as after an operator's change; a replica that is too many is drained.
 *
 * What it has observed is soft state. The log has the size, the headroom and the start-up time, so a new leader goes on
 * from those, and shrinks nothing before it has observed a whole window itself. Nor does anything shrink while a report
 * that could show more load is missing. Replicas without a node count as had, so they hold up no step. Below format level 2
 * it does nothing. Pure. */
#ifndef SHOAL_COORDINATOR_CONTROL_SCALING_H
#define SHOAL_COORDINATOR_CONTROL_SCALING_H

#include <stdbool.h>
#include <stdint.h>

#include "coordinator/state/fsm.h"

enum { SCALING_TEXT_BYTES = 241, SCALING_SIZES_MAX = 256 };

struct control;
struct control_commands;

/* Zeroed at first. */
struct scaling {
    struct fsm_table models, senders, starts;
    uint64_t sampled_us, seen_index;
    struct proto_usage_row *sizes; /* [SCALING_SIZES_MAX], of the last cmd_sizes; NULL: none so far */
};

void scaling_free(struct scaling *scaling); /* and it is as at first */
void scaling_take(struct scaling *scaling, const struct fsm *fsm, const struct proto_router_report *report,
                  uint64_t now_us);
/* Part of control_step. */
void scaling_step(struct control *control, const struct fsm *fsm, uint64_t now_us, struct control_commands *commands);

/* How many replicas the model's load asks for, before its range is applied; for a model of fixed size, too. As long as
 * nothing may shrink, it is no less than the model has. */
uint64_t scaling_needed(const struct scaling *scaling, const struct fsm_model *model);
/* Likewise without what it keeps for a past peak. 0: not known. */
uint32_t scaling_needed_now(const struct scaling *scaling, const char *model);
uint64_t scaling_headroom_permille(const struct proto_view_model *model); /* as the log has it */
/* Why a model with a range has another size than its load asks for; "": it has not. */
const char *scaling_held(const struct scaling *scaling, const struct fsm_model *model);
/* Adds who holds each full model to a status, by the routers' last reports. Its texts are views into `scaling`. */
void scaling_tell_holdings(const struct scaling *scaling, struct proto_status *status, struct arena *arena);
void scaling_tell_stalls(const struct scaling *scaling, struct proto_status *status, struct arena *arena);

#endif
