/* coordinator/state/fsm_rest.c: the commands that cordon, drain and remove nodes, put them in maintenance (rest), and
 * mark replicas as leaving.
 *
 * A node in maintenance is about to restart, perhaps for an upgrade. Its replicas stop, including their stages on other
 * nodes, but keep their placement. Maintenance ends when the agent reports a new incarnation, or when the leader finds
 * that the deadline has passed.
 *
 * A node whose agent is about to exit is drained. The next agent returns it to the state that operators had set. */
#include <string.h>

#include "base/check.h"
#include "coordinator/state/fsm_rules.h"

struct fsm_node *fsm_need_node(struct fsm *fsm, struct bytes text, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    struct fsm_node *node = fsm_name_of(text, name) ? fsm_table_find(&fsm->nodes, name) : NULL;
    if (node == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such node");
    }
    return node;
}

static bool drains_already(const struct fsm *fsm, const struct fsm_replica *replica)
{
    for (size_t i = 0; i < replica->stages_count; i++) {
        const struct fsm_node *node = fsm_node(fsm, replica->stages[i].node);
        if (node != NULL && node->wish == PROTO_WISH_DRAINING) {
            return true;
        }
    }
    return false;
}

/* A cancelled drain leaves substitutes serving beside the replicas that they were to replace. Unlinks them, so that
 * this drain starts new ones. */
static void forget_substitutes(struct fsm *fsm, const char *node)
{
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        const struct fsm_replica *before = fsm_replica(fsm, replica->instead_of);
        if (before != NULL && fsm_replica_is_on(before, node) && !drains_already(fsm, before)) {
            memset(replica->instead_of, 0, sizeof(replica->instead_of));
        }
    }
}

bool fsm_replica_rests(const struct fsm *fsm, const struct fsm_replica *replica)
{
    for (size_t i = 0; i < replica->stages_count; i++) {
        const struct fsm_node *node = fsm_node(fsm, replica->stages[i].node);
        if (node != NULL && node->wish == PROTO_WISH_RESTING) {
            return true;
        }
    }
    return false;
}

/* Sends new assignments to all nodes that run one of this node's models. */
static void reassign_node(struct fsm *fsm, const char *node)
{
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        if (fsm_replica_is_on(replica, node)) {
            fsm_reassign(fsm, fsm->index, replica->model);
        }
    }
}

void fsm_end_rest(struct fsm *fsm, struct fsm_node *node)
{
    node->wish = PROTO_WISH_OPEN;
    node->drain_end_s = 0;
    reassign_node(fsm, node->name);
    fsm_touch(fsm);
}

void fsm_apply_node_wish(struct fsm *fsm, const struct proto_cmd_node_wish *command, const struct fsm_entry *entry,
                         struct fsm_outcome *outcome)
{
    struct fsm_node *node = fsm_need_node(fsm, command->name, outcome);
    const bool drains = command->wish == PROTO_WISH_DRAINING, rests = command->wish == PROTO_WISH_RESTING;
    const bool has_end = (drains || rests) && command->deadline_s != 0;
    if (node == NULL) {
        return;
    }
    if (rests && !has_end) {
        fsm_refuse(outcome, STATUS_INVALID, "a rest needs a deadline");
        return;
    }
    if (has_end && entry->wall_s == 0) {
        fsm_refuse(outcome, STATUS_BUSY, "the coordinators have not agreed on the time yet: try again in a moment");
        return;
    }
    if (drains) {
        forget_substitutes(fsm, node->name);
    }
    const bool rested = node->wish == PROTO_WISH_RESTING;
    bool differs = node->wish != (enum proto_node_wish)command->wish || node->stopping;
    node->stopping = false; /* an agent that is still about to exit asks again */
    node->wish_after = PROTO_WISH_OPEN;
    node->wish = (enum proto_node_wish)command->wish;
    differs |= fsm_take(&node->drain_end_s, has_end ? entry->wall_s + command->deadline_s : 0);
    differs |= fsm_take_flag(&node->accepts_loss, drains && command->accepts_loss);
    differs |= fsm_take_flag(&node->deadline_is_soft, drains && command->deadline_is_soft);
    if (rested != rests) {
        reassign_node(fsm, node->name);
    }
    if (node->wish == PROTO_WISH_OPEN) { /* logs from before there were wishes may have it drained */
        differs |= fsm_take_flag(&node->drained, false);
        node->state = node->state == PROTO_NODE_DRAINING ? PROTO_NODE_UP : node->state;
    }
    if (differs) {
        fsm_touch(fsm);
    }
}

void fsm_apply_node_stop(struct fsm *fsm, const struct proto_cmd_node_stop *command, struct fsm_outcome *outcome)
{
    struct fsm_node *node = fsm_need_node(fsm, command->name, outcome);
    if (node == NULL) {
        return;
    }
    if (node->incarnation != command->incarnation || node->wish == PROTO_WISH_RESTING) {
        fsm_refuse(outcome, STATUS_CONFLICT, "%s has another agent, or is in maintenance", node->name);
        return;
    }
    forget_substitutes(fsm, node->name);
    node->wish_after = node->stopping ? node->wish_after : node->wish;
    node->stopping = true;
    node->wish = PROTO_WISH_DRAINING;
    node->drain_end_s = node->drain_end_s != 0 && !node->deadline_is_soft
                            ? MIN_OF(node->drain_end_s, command->drain_end_s)
                            : command->drain_end_s;
    node->deadline_is_soft = false;
    node->accepts_loss = node->accepts_loss || command->accepts_loss;
    fsm_touch(fsm);
}

void fsm_end_stop(struct fsm *fsm, struct fsm_node *node)
{
    node->wish = node->wish_after;
    node->wish_after = PROTO_WISH_OPEN;
    node->stopping = false;
    if (node->wish != PROTO_WISH_DRAINING) {
        node->drain_end_s = 0;
        node->accepts_loss = false;
    }
    fsm_touch(fsm);
}

/* The node's replicas become lost and are placed again in a new epoch. If the node returns, it stops their engines. */
void fsm_apply_node_remove(struct fsm *fsm, const struct proto_cmd_node_remove *command, struct fsm_outcome *outcome)
{
    const struct fsm_node *node = fsm_need_node(fsm, command->name, outcome);
    for (size_t i = 0; node != NULL && !command->is_dead && i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        if (fsm_replica_is_on(replica, node->name)) {
            fsm_refuse(outcome, STATUS_CONFLICT, "%s is placed on %s", replica->name, node->name);
            return;
        }
    }
    if (node != NULL) {
        fsm_lose_replicas(fsm, node->name, "was removed");
        fsm_table_remove(&fsm->nodes, node->name);
        fsm_touch(fsm);
    }
}

void fsm_apply_replica_leave(struct fsm *fsm, const struct proto_cmd_replica_leave *command,
                             struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    struct fsm_replica *replica = fsm_name_of(command->replica, name) ? fsm_table_find(&fsm->replicas, name) : NULL;
    if (replica == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such replica");
    } else if (fsm_epoch_holds(fsm, name, command->expected_epoch, outcome) && fsm_take_flag(&replica->leaving, true)) {
        fsm_reassign(fsm, fsm->index, replica->model); /* its nodes are told to run it no more */
        fsm_version_note_capacity(fsm, replica);       /* it may have become ready at an earlier format level */
        fsm_deal_roles(fsm, replica->model, false);
        fsm_touch(fsm);
    }
}
