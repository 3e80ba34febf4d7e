/* coordinator/state/fsm_labels.c: labels of nodes, and what models ask of them, as the log and snapshots have them. */
#include <string.h>

#include "coordinator/state/fsm_rules.h"
#include "coordinator/state/fsm_view.h"

enum { PAST_ARENA_BYTES = 1 << 20 };

bool fsm_labels_read(const struct proto_name *names, size_t count, struct labels *out, struct fsm_outcome *outcome)
{
    *out = (struct labels){0};
    for (size_t i = 0; i < count; i++) {
        const char *fault = labels_fault(names[i].name);
        if (fault != NULL || !labels_set(out, names[i].name) || out->count != i + 1) {
            fsm_refuse(outcome, STATUS_INVALID, "%.*s %s", (int)names[i].name.length, (const char *)names[i].name.data,
                       fault != NULL ? fault : "is there twice, or one too many");
            return false;
        }
    }
    return true;
}

struct proto_name *fsm_labels_told(const struct labels *labels, struct arena *arena)
{
    struct proto_name *names = fsm_view_room(arena, labels->count, sizeof(*names));
    for (size_t i = 0; i < labels->count; i++) {
        names[i].name = bytes_of_text(labels->list[i]);
    }
    return names;
}

bool fsm_take_labels(struct labels *to, const struct labels *from)
{
    const bool differs = memcmp(to, from, sizeof(*to)) != 0;
    *to = *from;
    return differs;
}

/* Whether all the replica's nodes have the required labels, supposing that the given node had these labels. */
static bool suits(const struct fsm *fsm, const struct fsm_replica *replica, const struct labels *on, const char *name,
                  const struct labels *labels)
{
    for (size_t i = 0; i < replica->stages_count; i++) {
        const struct fsm_node *node = fsm_node(fsm, replica->stages[i].node);
        const bool is_that = name != NULL && strcmp(replica->stages[i].node, name) == 0;
        if (node != NULL && !labels_have(is_that ? labels : &node->labels, on)) {
            return false;
        }
    }
    return true;
}

/* Unlinks the substitutes from a cancelled move, so that a replica that must move now gets a new one. */
static void forget_substitutes(struct fsm *fsm, const struct fsm_node *node, const struct labels *labels)
{
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        const struct fsm_replica *before = fsm_replica(fsm, replica->instead_of);
        const struct fsm_model *model = before != NULL ? fsm_model(fsm, before->model) : NULL;
        if (model != NULL && suits(fsm, before, &model->on, NULL, NULL) &&
            !suits(fsm, before, &model->on, node->name, labels)) {
            memset(replica->instead_of, 0, sizeof(replica->instead_of));
        }
    }
}

void fsm_model_asks(struct fsm *fsm, const struct fsm_model *model, const struct labels *on)
{
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        const struct fsm_replica *before = fsm_replica(fsm, replica->instead_of);
        if (before != NULL && strcmp(before->model, model->name) == 0 && suits(fsm, before, &model->on, NULL, NULL) &&
            !suits(fsm, before, on, NULL, NULL)) {
            memset(replica->instead_of, 0, sizeof(replica->instead_of));
        }
    }
}

void fsm_apply_node_labels(struct fsm *fsm, const struct proto_cmd_node_labels *command, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    struct labels labels;
    struct fsm_node *node = fsm_name_of(command->name, name) ? fsm_table_find(&fsm->nodes, name) : NULL;
    if (node == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such node");
    } else if (fsm_labels_read(command->labels, command->labels_count, &labels, outcome)) {
        forget_substitutes(fsm, node, &labels);
        if (fsm_take_labels(&node->labels, &labels)) {
            fsm_touch(fsm);
        }
    }
}

/* Whether the node's latest join or removal in the history is a removal. */
static bool was_removed(const struct fsm *fsm, struct bytes name)
{
    for (size_t i = fsm->history_count; i-- > 0;) {
        const struct fsm_change *change = &fsm->history[i];
        const bool removes = strcmp(change->command, proto_opcode_name(PROTO_CMD_NODE_REMOVE)) == 0 ||
                             strcmp(change->command, proto_opcode_name(PROTO_CMD_MEMBER_REMOVE)) == 0;
        if (!removes && strcmp(change->command, proto_opcode_name(PROTO_CMD_NODE)) != 0) {
            continue;
        }
        struct arena arena;
        struct proto_message past;
        arena_init(&arena, PAST_ARENA_BYTES);
        const bool is_its = proto_decode(buf_bytes(&change->past), &arena, &past, NULL) == STATUS_OK &&
                            past.opcode == PROTO_PAST && past.any.past.things_count == 1 &&
                            bytes_equal(past.any.past.things[0].name, name);
        arena_free(&arena);
        if (is_its) {
            return removes;
        }
    }
    return false;
}

struct bytes fsm_node_of_event(const struct fsm *fsm, const struct proto_message *command)
{
    const union proto_any *any = &command->any;
    const bool joins = command->opcode == PROTO_CMD_NODE;
    const bool is_member =
        command->opcode == PROTO_CMD_MEMBER_REMOVE && any->cmd_member_remove.role == PROTO_MEMBER_NODE;
    const struct bytes none = {0};
    const struct bytes name = joins                                      ? any->cmd_node.node.name
                              : is_member                                ? any->cmd_member_remove.name
                              : command->opcode == PROTO_CMD_NODE_REMOVE ? any->cmd_node_remove.name
                                                                         : none;
    char text[FSM_NAME_MAX + 1];
    if (fsm->level < 3 || !fsm_name_of(name, text)) {
        return none;
    }
    const struct fsm_node *node = fsm_node(fsm, text);
    const bool has_settings = node != NULL && (node->labels.count > 0 || node->price_hour > 0 || node->copies > 0 ||
                                               node->power != PROTO_POWER_MANUAL);
    return (joins ? node == NULL && was_removed(fsm, name) : has_settings) ? name : none;
}
