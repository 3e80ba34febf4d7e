/* coordinator/control/control_warm: the leader's part of warm servers (worker/agent/agent_warm.c).
 *
 * They are a cache of their nodes, and not in the log. Heartbeats list them, and each reply names those that the state no longer
 * has a use for. So none outlives its model, its version or its node's service, whoever leads. */
#ifndef SHOAL_COORDINATOR_CONTROL_CONTROL_WARM_H
#define SHOAL_COORDINATOR_CONTROL_CONTROL_WARM_H

#include "coordinator/control/control.h"

struct control_warm_server {
    char model[97];
    struct proto_warm_server told; /* its texts are this record's and its node's */
};

void control_warm_take(struct control_node *node, const struct proto_heartbeat *heartbeat);
/* Whether the node may keep or wake a server of that version of the model on those devices. */
bool control_warm_is_useful(const struct fsm *fsm, const char *node, const char *model, uint64_t version,
                            uint64_t devices);
/* Writes the pids of the node's warm servers that are not, and returns how many. */
size_t control_warm_unwanted(const struct control *control, const struct fsm *fsm, const char *node,
                             uint32_t pids[PLACE_NODE_REPLICAS_MAX]);
/* As in place_model.warm. `node` may be NULL; a NULL `model` stands for all. */
uint64_t control_warm_devices(const struct control_node *node, const char *model);
/* Whether the replica runs on a server that was warm, or is about to. */
bool control_warm_was_woken(const struct control *control, const struct fsm_replica *replica);
void control_warm_tell(const struct control *control, struct arena *arena, struct proto_status *status);

#endif
