/* coordinator/control/control_stops.c: drains the nodes whose agents are about to exit (shoal-worker --on-term drain).
 *
 * Nobody is there to choose --accept-loss. A replica that no other node has room for leaves as soon as another replica
 * serves its model and its confined tenants; the last one serves on until the deadline, in case room appears. */
#include "coordinator/control/control.h"

/* One node in a step, so that two do not each count on the other's replicas. */
void control_step_stops(const struct control *control, const struct fsm *fsm, struct control_commands *commands)
{
    if (control->time_s == 0) {
        return;
    }
    for (size_t i = 0; i < control->nodes.count; i++) {
        const struct control_node *heard = FSM_AT(control->nodes, control_node, i);
        const struct fsm_node *node = heard->stops_in_s != 0 ? fsm_node(fsm, heard->name) : NULL;
        if (node == NULL || node->incarnation != heard->incarnation || node->wish == PROTO_WISH_RESTING ||
            node->sleep != PROTO_SLEEP_NONE || (node->stopping && node->accepts_loss)) {
            continue;
        }
        const bool is_served = control_check_rest(control, fsm, node->name, &(struct error){0}) == STATUS_OK;
        struct control_command *command =
            !node->stopping || is_served ? control_add_command(commands, PROTO_CMD_NODE_STOP) : NULL;
        if (command != NULL) {
            command->any.cmd_node_stop =
                (struct proto_cmd_node_stop){.name = bytes_of_text(node->name),
                                             .incarnation = node->incarnation,
                                             .drain_end_s = control->time_s + heard->stops_in_s,
                                             .accepts_loss = is_served};
            return;
        }
    }
}

enum proto_stop_state control_stop_state(const struct control *control, const struct fsm *fsm, const char *node)
{
    const struct control_node *heard = control_node(control, node);
    const struct fsm_node *known = fsm_node(fsm, node);
    if (heard == NULL || heard->stops_in_s == 0) {
        return PROTO_STOP_UNKNOWN;
    }
    if (known == NULL || known->sleep != PROTO_SLEEP_NONE) { /* only an empty node is switched off */
        return PROTO_STOP_DRAINED;
    }
    if (known->wish == PROTO_WISH_RESTING) { /* its placements stay */
        return heard->engines_count == 0 ? PROTO_STOP_DRAINED : PROTO_STOP_DRAINING;
    }
    if (!known->stopping || known->incarnation != heard->incarnation) {
        return PROTO_STOP_UNKNOWN;
    }
    return fsm_node_is_empty(fsm, node) && heard->engines_count == 0 ? PROTO_STOP_DRAINED : PROTO_STOP_DRAINING;
}
