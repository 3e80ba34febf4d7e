/* coordinator/control/control_demand: what confined tenants need, from the demand that routers report (sched/placement/demand). It gives
 * placement each model's residency rules, and names the tenants that nothing serves, or that a drain would cut off.
 *
 * A demand goes by the rule that its tenant has now. Followers take reports too, so a new leader usually knows all of it. */
#ifndef SHOAL_COORDINATOR_CONTROL_CONTROL_DEMAND_H
#define SHOAL_COORDINATOR_CONTROL_CONTROL_DEMAND_H

#include "coordinator/control/control.h"

void control_demand_take(struct control *control, const struct proto_demand *list, size_t count, uint64_t now_us);
/* Forgets what has expired, or has lost its model or its rule. */
void control_demand_step(struct control *control, const struct fsm *fsm, uint64_t now_us);
/* Whether this leader is new, and has yet to hear a router that may know of demand. */
bool control_demand_is_awaited(const struct control *control, const struct fsm *fsm, uint64_t now_us);

/* The demand as placement sees it. Arrays are NULL while there is none. */
struct control_survey {
    struct control_need {
        const struct demand *demand;
        const char *within;
        size_t model;  /* its position in the state */
        uint64_t rule; /* its bit in that model's rules */
    } * needs;         /* the latest first */
    size_t needs_count;
    /* For each model of the state: */
    struct place_rules *rules;
    struct place_reach *reaches;
    uint64_t *covered; /* as in place_input */
};

/* Gives `models`, which are those of `input`, their rules, and the size that those ask for. */
void control_survey_open(struct control_survey *survey, const struct control *control, const struct fsm *fsm,
                         const struct place_input *input, struct place_model *models);
void control_survey_free(struct control_survey *survey);
/* After placement: remembers which demand it could not meet, for the time when the model rests. */
void control_demand_note(struct control *control, const struct fsm *fsm, const struct control_survey *survey);
/* control_place.c. `looks_ahead`: runs placement, for `covered`. */
struct control_survey control_survey(const struct control *control, const struct fsm *fsm, bool looks_ahead);
/* LIMIT: the error names the tenants that `node` would leave without a replica if it drained, or went into maintenance. */
MUST_CHECK enum status control_survey_compare(const struct control_survey *before, const struct control_survey *after,
                                              const struct fsm *fsm, const char *node, bool drains,
                                              struct error *error);

void control_tell_unserved(const struct control *control, const struct fsm *fsm, struct arena *arena,
                           struct proto_status *status);
/* Only for 0.8.0, whose commands make their own forecasts. */
void control_tell_demands(const struct control *control, const struct fsm *fsm, struct arena *arena,
                          struct proto_nodes *nodes);

#endif
