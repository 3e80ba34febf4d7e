/* coordinator/control/control_question: builds the input of sched/placement/place from the state and from what the leader has heard.
 * The control loop, the checks before a drain and dry runs all begin with it, and then add what only they know. */
#ifndef SHOAL_COORDINATOR_CONTROL_CONTROL_QUESTION_H
#define SHOAL_COORDINATOR_CONTROL_CONTROL_QUESTION_H

#include "coordinator/control/control_demand.h"

/* Placement's input, and the arrays that it owns. They are in the order of the state's tables; former versions follow the models. */
struct control_question {
    struct place_input input;
    struct place_node *nodes;
    struct place_model *models;
    struct place_replica *replicas;
    struct control_survey survey;
    struct allowed_fleet allowed;
    uint8_t *files;         /* [models][nodes] */
    uint64_t *device_bytes; /* [nodes][FSM_DEVICES_MAX] */
};

/* Its texts are borrowed from the state. */
void control_question_make(struct control_question *question, const struct control *control, const struct fsm *fsm);
/* Only nodes, models and replicas, into a question that is zeroed. */
void control_question_fill(struct control_question *question, const struct control *control, const struct fsm *fsm);
void control_question_ask_waits(struct control_question *question);
void control_question_free(struct control_question *question);

bool control_node_is_usable(const struct control *control, const struct fsm_node *node);
bool control_node_has_files(const struct control_node *node /* may be NULL */, const struct fsm_model *model);
bool control_replica_has_ended(const struct control *control, const struct fsm *fsm, const struct fsm_replica *replica);

#endif
