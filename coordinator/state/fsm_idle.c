/* coordinator/state/fsm_idle.c: the commands about what is not in use: models that rest, and nodes that sleep.
 *
 *   model   AWAKE ──▶ RESTING ◀──▶ WAKING ──▶ AWAKE        node   NONE ──▶ ASLEEP ──▶ WAKING ◀──▶ STUCK
 *                                                                   ▲─────────┴──────────┴──────────┘ cmd_node
 *
 * The leader decides when (sched/placement/rest, sched/placement/power). The rules here refuse what it decided on a state that has changed since. */
#include "coordinator/state/fsm_rules.h"
#include "proto/settings.h"

static bool has_formers(const struct fsm *fsm, const struct fsm_model *model)
{
    size_t i = 0;
    while (i < fsm->formers.count && !bytes_equal(FSM_AT(fsm->formers, fsm_model, i)->spec->name, model->spec->name)) {
        i++;
    }
    return i < fsm->formers.count;
}

static bool may_change(const struct fsm *fsm, const struct fsm_model *model, const struct proto_cmd_model_rest *command,
                       struct fsm_outcome *outcome)
{
    const struct proto_view_model *spec = model->spec;
    const bool begins_rest = command->rest == PROTO_REST_RESTING && spec->rest != PROTO_REST_RESTING;
    if (command->seen_index != 0 && spec->rest_index > command->seen_index) {
        fsm_refuse(outcome, STATUS_CONFLICT, "%s went to rest or was woken meanwhile", model->name);
    } else if (begins_rest && !settings_may_rest(spec) && command->gave_way_to.length == 0) {
        fsm_refuse(outcome, STATUS_INVALID, "only a model whose range of replicas begins at 0 can rest");
    } else if (begins_rest && (spec->on_trial || has_formers(fsm, model))) {
        fsm_refuse(outcome, STATUS_BUSY, "%s is changing to a new version, and can rest once that is done",
                   model->name);
    }
    return outcome->status == STATUS_OK;
}

void fsm_apply_model_rest(struct fsm *fsm, const struct proto_cmd_model_rest *command, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    struct fsm_model *model = fsm_name_of(command->name, name) ? fsm_table_find(&fsm->models, name) : NULL;
    if (model == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such model");
        return;
    }
    struct proto_view_model after = *model->spec;
    if (!may_change(fsm, model, command, outcome)) {
        return;
    }
    /* The leader must notice an operator's wake even if a batch is waking the model already. */
    const bool insists = fsm->level >= 3 && command->seen_index == 0 && command->rest == PROTO_REST_WAKING;
    after.rest_index = after.rest != command->rest || insists ? fsm->index : after.rest_index;
    if (command->rest != PROTO_REST_WAKING ||
        after.rest != PROTO_REST_AWAKE) { /* else only its idle time begins again */
        after.rest = command->rest;
        after.gave_way_to = command->gave_way_to;
    }
    if (!settings_equal(model->spec, &after)) {
        fsm_model_set(model, &after, &model->on);
        fsm_touch(fsm);
    }
}

void fsm_apply_node_power(struct fsm *fsm, const struct proto_cmd_node_power *command, struct fsm_outcome *outcome)
{
    struct fsm_node *node = fsm_need_node(fsm, command->name, outcome);
    if (node != NULL && node->power != (enum proto_power_mode)command->power) {
        node->power = (enum proto_power_mode)command->power;
        fsm_touch(fsm);
    }
}

bool fsm_node_is_empty(const struct fsm *fsm, const char *node)
{
    return fsm_replicas_on(fsm, node).count == 0;
}

bool fsm_node_has_left(const struct fsm *fsm, const struct fsm_node *node)
{
    return fsm->level >= 5 && node->stopping && node->state == PROTO_NODE_DOWN && node->power == PROTO_POWER_AUTO &&
           node->wish_after == PROTO_WISH_OPEN;
}

static bool may_become(const struct fsm *fsm, const struct fsm_node *node, enum proto_sleep_state sleep)
{
    switch (sleep) {
    case PROTO_SLEEP_ASLEEP:
        return node->state == PROTO_NODE_UP && node->power == PROTO_POWER_AUTO && node->wish == PROTO_WISH_OPEN &&
               fsm_node_is_empty(fsm, node->name);
    case PROTO_SLEEP_WAKING:
        return node->sleep == PROTO_SLEEP_ASLEEP || node->sleep == PROTO_SLEEP_STUCK;
    case PROTO_SLEEP_STUCK:
        return node->sleep == PROTO_SLEEP_WAKING;
    case PROTO_SLEEP_NONE:
        break;
    }
    return false;
}

void fsm_apply_node_sleep(struct fsm *fsm, const struct proto_cmd_node_sleep *command, struct fsm_outcome *outcome)
{
    struct fsm_node *node = fsm_need_node(fsm, command->name, outcome);
    if (node != NULL && command->sleep == PROTO_SLEEP_ASLEEP && fsm_node_has_left(fsm, node)) {
        node->sleep = PROTO_SLEEP_ASLEEP;
        fsm_end_stop(fsm, node);
    } else if (node != NULL && !may_become(fsm, node, (enum proto_sleep_state)command->sleep)) {
        fsm_refuse(outcome, STATUS_CONFLICT, "node %s has changed meanwhile", node->name);
    } else if (node != NULL) {
        node->sleep = (enum proto_sleep_state)command->sleep;
        node->state = PROTO_NODE_DOWN;
        node->boot_ms = command->boot_ms != 0 ? command->boot_ms : node->boot_ms;
        fsm_touch(fsm);
    }
}
