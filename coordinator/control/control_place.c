/* coordinator/control/control_place.c: asks sched/placement/place (control_question.h), and turns its actions into
 * commands.
 *
 * Placement is asked again when the state has changed, and when something becomes true without that: a substitute is warm,
 * an engine has ended that was told to, a drain's deadline has passed, a wait is over (control_pace.c). */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "coordinator/control/control.h"
#include "coordinator/control/control_demand.h"
#include "coordinator/control/control_question.h"
#include "coordinator/control/control_reachable.h"
#include "coordinator/control/control_rest.h"
#include "coordinator/control/control_verdicts.h"
#include "coordinator/state/fsm_table.h"
#include "proto/settings.h"
#include "sched/placement/place.h"

enum { WARM_US = 2000000, JOIN_US = 30000000, NAMES_BYTES = 160 };
enum { DEMAND_LOOK_US = 1000000 }; /* a move that waits for room has no pending replica */

/* A text that was cut to fit may end in half a character, which no command can carry. */
static struct bytes whole_characters(const char *text)
{
    struct bytes whole = bytes_of_text(text);
    while (whole.length > 0 && whole.data[whole.length - 1] >= 0x80) {
        whole.length--;
    }
    return whole;
}

static void fill_place(const struct place_action *action, struct control_command *command)
{
    command->any.cmd_place = (struct proto_cmd_place){
        .replica = bytes_of_text(action->replica),
        .model = bytes_of_text(action->model),
        .version = action->version,
        .node = bytes_of_text(action->nodes[0]),
        .reason = bytes_of_text(action->reason),
        .expected_epoch = action->expected_epoch,
        .instead_of = bytes_of_text(action->instead_of),
        .url = bytes_of_text(action->url),
    };
    if (action->nodes_count > 1 || action->devices[0] != 0) { /* otherwise the oldest format suffices */
        command->any.cmd_place.stages = command->stages;
        command->any.cmd_place.stages_count = action->nodes_count;
        for (uint32_t stage = 0; stage < action->nodes_count; stage++) {
            command->stages[stage].node = bytes_of_text(action->nodes[stage]);
            command->stages[stage].devices = action->devices[stage];
        }
    }
}

void control_add_placement(const struct fsm *fsm, const struct place_action *action, struct control_commands *commands)
{
    const struct bytes replica = bytes_of_text(action->replica), model = bytes_of_text(action->model);
    switch (action->kind) {
    case PLACE_PUT:
    case PLACE_PEND:
        fill_place(action, control_add_command(commands, PROTO_CMD_PLACE));
        break;
    case PLACE_LEAVE:
        control_add_command(commands, PROTO_CMD_REPLICA_LEAVE)->any.cmd_replica_leave =
            (struct proto_cmd_replica_leave){.replica = replica, .expected_epoch = action->expected_epoch};
        commands->list[commands->count - 1].why = action->reason;
        break;
    case PLACE_REMOVE:
        control_add_command(commands, PROTO_CMD_UNPLACE)->any.cmd_unplace =
            (struct proto_cmd_unplace){.replica = replica, .expected_epoch = action->expected_epoch};
        commands->list[commands->count - 1].why = action->reason;
        break;
    case PLACE_YIELD:
    case PLACE_REST:
        control_rest_propose(fsm, model,
                             action->kind == PLACE_REST
                                 ? PROTO_REST_RESTING
                                 : (enum proto_rest_state)fsm_model(fsm, action->model)->spec->rest,
                             bytes_of_text(action->reason), commands);
        break;
    case PLACE_WAKE:
        control_add_command(commands, PROTO_CMD_NODE_SLEEP)->any.cmd_node_sleep =
            (struct proto_cmd_node_sleep){.name = bytes_of_text(action->nodes[0]), .sleep = PROTO_SLEEP_WAKING};
        break;
    case PLACE_RETIRE:
        control_add_command(commands, PROTO_CMD_REPLICA_RETIRE)->any.cmd_replica_retire =
            (struct proto_cmd_replica_retire){.replica = replica, .expected_epoch = action->expected_epoch};
        break;
    case PLACE_PROMOTE:
        control_add_command(commands, PROTO_CMD_MODEL_PROMOTE)->any.cmd_model_promote =
            (struct proto_cmd_model_promote){.name = model, .version = action->version};
        break;
    case PLACE_WITHDRAW:
        control_add_command(commands, PROTO_CMD_MODEL_WITHDRAW)->any.cmd_model_withdraw =
            (struct proto_cmd_model_withdraw){
                .name = model, .version = action->version, .reason = whole_characters(action->reason)};
        break;
    }
}

bool control_is_warm(struct control *control, const struct fsm_replica *replica, uint64_t now_us)
{
    if (replica->state != PROTO_REPLICA_READY) {
        fsm_table_remove(&control->warming, replica->name);
        return false;
    }
    struct control_warming *warming = fsm_table_put(&control->warming, replica->name, sizeof(*warming));
    if (warming->epoch != replica->epoch) {
        warming->epoch = replica->epoch;
        warming->since_us = now_us;
    }
    const uint64_t at_us = warming->since_us + WARM_US;
    control->place_again_us = at_us > now_us ? MIN_OF(control->place_again_us, at_us) : control->place_again_us;
    return now_us >= at_us && control_sight_of(control, replica) == SIGHT_REACHED && !control_is_ejected(replica);
}

/* Something that placement waits for has come without a change of the state. */
static bool is_due(const struct control *control, const struct fsm *fsm, uint64_t now_us)
{
    bool due = now_us >= control->place_again_us || (fsm->formers.count > 0 && now_us >= control->roll_again_us) ||
               (control->demands.count > 0 && now_us >= control->placed_us + DEMAND_LOOK_US);
    for (size_t i = 0; i < fsm->nodes.count && !due; i++) {
        const uint64_t end_s = FSM_AT(fsm->nodes, fsm_node, i)->drain_end_s;
        due = end_s > control->placed_time_s && end_s <= control->time_s;
    }
    /* Who may give way changes with the models' use, and which nodes may be woken with the time. */
    const bool may_find_room =
        control->rests.count + control->powers.count > 0 && now_us >= control->placed_us + CONTROL_LOOK_US;
    for (size_t i = 0; i < fsm->replicas.count && !due; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        due = control_replica_has_ended(control, fsm, replica) ||
              (may_find_room && (replica->stages_count == 0 || replica->state == PROTO_REPLICA_LOST));
    }
    return due;
}

/* Whether a starting cluster should wait for nodes that are still joining. Placements are never rebalanced, so the
 * first node would otherwise get all replicas. */
static bool waits_for_others(const struct control *control, const struct fsm *fsm, uint64_t now_us)
{
    bool any_usable = false, any_joins = false;
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        if (FSM_AT(fsm->replicas, fsm_replica, i)->stages_count > 0) {
            return false;
        }
    }
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const struct fsm_node *node = FSM_AT(fsm->nodes, fsm_node, i);
        any_usable = any_usable || control_node_is_usable(control, node);
    }
    for (size_t i = 0; i < control->nodes.count && fsm->nodes.count < FSM_NODES_MAX; i++) {
        const struct control_node *heard = FSM_AT(control->nodes, control_node, i);
        const struct fsm_node *known = fsm_node(fsm, heard->name);
        any_joins = any_joins || ((known == NULL || control_devices_differ(known, heard)) &&
                                  now_us - MIN_OF(heard->heard_us, now_us) < control->health.suspect_after_us);
    }
    return any_usable && any_joins && now_us - control->leading_since_us < JOIN_US;
}

/* A new leader takes seconds to call a replica unreachable. One that routers miss must not outrank its substitute meanwhile. */
static void doubt_replaced(const struct control *control, const struct fsm *fsm, struct place_replica *replicas)
{
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const char *name = replicas[i].instead_of;
        const struct fsm_replica *before = name[0] != '\0' ? fsm_replica(fsm, name) : NULL;
        if (before != NULL && control_sight_of(control, before) != SIGHT_REACHED) {
            replicas[fsm_table_bound(&fsm->replicas, name)].serves = false;
        }
    }
}

static bool has_put(const struct place_action *actions, size_t count)
{
    bool has = false;
    for (size_t i = 0; i < count; i++) {
        has = has || actions[i].kind == PLACE_PUT;
    }
    return has;
}

void control_step_placement(struct control *control, const struct fsm *fsm, uint64_t now_us,
                            struct control_restless *restless, struct control_commands *commands)
{
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        restless->any_waits = restless->any_waits || FSM_AT(fsm->replicas, fsm_replica, i)->leaving;
    }
    if (control_has_seen(control, fsm, control->placed_index) && !restless->any_moves &&
        !is_due(control, fsm, now_us)) {
        restless->any_waits = restless->any_waits || control->place_again_us != UINT64_MAX;
        return;
    }
    if (waits_for_others(control, fsm, now_us) || control_demand_is_awaited(control, fsm, now_us)) {
        restless->any_waits = true;
        return;
    }
    struct control_question question;
    control_question_make(&question, control, fsm);
    control->place_again_us = UINT64_MAX;
    control->placed_time_s = control->time_s;
    control->placed_us = now_us;
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        question.replicas[i].moves = restless->moves[i];
        question.replicas[i].may_return = control_may_return(control, fsm, replica, now_us);
        question.replicas[i].retry = control_retry_of(control, fsm, replica);
        question.replicas[i].health = control_grade_of(replica);
        question.replicas[i].is_relied_on = control_is_relied_on(control, fsm, replica);
        if (replica->instead_of[0] != '\0') {
            question.replicas[i].serves = control_is_warm(control, replica, now_us);
        }
    }
    if (control_versions_ask(control, fsm, now_us, question.models + fsm->models.count, question.replicas)) {
        control->place_again_us = MIN_OF(control->place_again_us, control->roll_again_us);
    }
    doubt_replaced(control, fsm, question.replicas);
    question.input.only_adds = control_pause(control) != PAUSE_NONE;
    question.input.knows_nodes = control_knows_nodes(control, fsm) && !question.input.only_adds;
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const struct control_node *heard = control_node(control, question.nodes[i].name);
        const bool is_silent = question.nodes[i].sleep == PLACE_AWAKE && (heard == NULL || heard->health != HEALTH_UP);
        question.nodes[i].usable &= !(question.input.only_adds && is_silent);
        question.nodes[i].held = control_held_us(control, question.nodes[i].name, now_us) > 0;
    }
    control_question_ask_waits(&question);
    question.input.outlooks = mem_new_array(struct place_outlook, question.input.models_count);
    question.input.covered = question.survey.covered;
    control_pace_ask(control, fsm, now_us, &question.input);
    struct place_action *actions = mem_new_array(struct place_action, CONTROL_COMMANDS_MAX);
    const size_t room = CONTROL_COMMANDS_MAX - commands->count, count = place_step(&question.input, actions, room);
    control_pace_note(control, fsm, now_us, &question.input, actions, count);
    control_demand_note(control, fsm, &question.survey);
    control_rest_note(control, question.input.outlooks, has_put(actions, count));
    control->placed_index = count == 0 && room > 0 ? fsm->index : 0;
    restless->any_waits = restless->any_waits || control->place_again_us != UINT64_MAX;
    for (size_t i = 0; i < count; i++) {
        control_add_placement(fsm, &actions[i], commands);
    }
    commands->scratch = actions;
    control_question_free(&question);
}

/* With `node` (NULL: none) as if an operator had that wish for it. Unless it looks ahead, other nodes that are about to stop
 * then count as gone. */
static struct control_survey survey_if(const struct control *control, const struct fsm *fsm, bool looks_ahead,
                                       const char *node, enum proto_node_wish wish)
{
    struct control_survey survey = {0};
    struct control_question question = {0};
    if (control->demands.count == 0) {
        return survey;
    }
    control_question_fill(&question, control, fsm);
    for (size_t i = 0; node != NULL && i < fsm->nodes.count; i++) {
        struct place_node *to = &question.nodes[i];
        const bool is_it = strcmp(to->name, node) == 0;
        to->down |= is_it ? wish == PROTO_WISH_RESTING : !looks_ahead && FSM_AT(fsm->nodes, fsm_node, i)->stopping;
        to->drains |= is_it && wish == PROTO_WISH_DRAINING;
        to->usable &= !to->drains;
    }
    control_survey_open(&survey, control, fsm, &question.input, question.models);
    if (looks_ahead) {
        const size_t room = fsm->replicas.count + CONTROL_COMMANDS_MAX;
        struct place_action *actions = mem_alloc_array(room, sizeof(*actions));
        question.input.covered = survey.covered;
        (void)place_step(&question.input, actions, room);
        mem_free(actions);
    }
    control_question_free(&question);
    return survey;
}

struct control_survey control_survey(const struct control *control, const struct fsm *fsm, bool looks_ahead)
{
    return survey_if(control, fsm, looks_ahead, NULL, PROTO_WISH_OPEN);
}

static enum status check_tenants(const struct control *control, const struct fsm *fsm, const char *node,
                                 enum proto_node_wish wish, struct error *error)
{
    const bool drains = wish == PROTO_WISH_DRAINING;
    if (control_demand_is_awaited(control, fsm, control->stepped_us)) {
        return error_set(error, STATUS_UNREACHABLE, "the leader was just elected: try again in a moment");
    }
    struct control_survey before = survey_if(control, fsm, drains, node, PROTO_WISH_OPEN);
    struct control_survey after = survey_if(control, fsm, drains, node, wish);
    const enum status status = control_survey_compare(&before, &after, fsm, node, drains, error);
    control_survey_free(&before);
    control_survey_free(&after);
    return status;
}

/* Names for an error's text: as many as fit whole, and the number of the others. */
struct names {
    char text[NAMES_BYTES + sizeof(" and 18446744073709551615 more")];
    size_t length, more;
};

static void add_name(struct names *names, const char *name)
{
    char *end = names->text + names->length;
    const size_t left = sizeof(names->text) - names->length;
    if (names->more == 0 && names->length + strlen(name) + 2 <= NAMES_BYTES) {
        names->length += (size_t)snprintf(end, left, "%s%s", names->length > 0 ? ", " : "", name);
    } else {
        snprintf(end, left, " and %zu more", ++names->more);
    }
}

enum status control_check_drain(const struct control *control, const struct fsm *fsm, const char *node,
                                struct error *error)
{
    struct control_question question;
    struct names names = {0};
    const char *first_reason = "";
    const enum status cut = check_tenants(control, fsm, node, PROTO_WISH_DRAINING, error);
    if (cut != STATUS_OK) {
        return cut;
    }
    control_question_make(&question, control, fsm);
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        if (strcmp(question.nodes[i].name, node) == 0) {
            question.nodes[i].usable = false;
            question.nodes[i].drains = true;
        }
    }
    const size_t room = fsm->replicas.count + CONTROL_COMMANDS_MAX;
    struct place_action *actions = mem_new_array(struct place_action, room);
    control_question_ask_waits(&question);
    (void)place_step(&question.input, actions, room);
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        if (fsm_replica_is_on(replica, node) && question.input.waits[i] == PLACE_WAITS_IN_VAIN) {
            add_name(&names, replica->name);
            first_reason = first_reason[0] != '\0' ? first_reason : question.input.lacks[i];
        }
    }
    const enum status status = names.length == 0 ? STATUS_OK
                                                 : error_set(error, STATUS_LIMIT, "no other node has room for %s: %s",
                                                             names.text, first_reason);
    mem_free(actions);
    control_question_free(&question);
    return status;
}

bool control_bears_loss(const struct control *control, const struct fsm *fsm, char why[PLACE_REASON_MAX + 1])
{
    struct control_question question;
    size_t i = 0;
    why[0] = '\0';
    while (i < fsm->models.count && !FSM_AT(fsm->models, fsm_model, i)->spec->keeps_room) {
        i++;
    }
    if (i < fsm->models.count) {
        control_question_make(&question, control, fsm);
        (void)place_bears_loss(&question.input, why);
        control_question_free(&question);
    }
    return why[0] == '\0';
}

static bool is_on_stopping_node(const struct fsm *fsm, const struct fsm_replica *replica)
{
    bool is = false;
    for (size_t i = 0; i < replica->stages_count && !is; i++) {
        const struct fsm_node *node = fsm_node(fsm, replica->stages[i].node);
        is = node != NULL && node->stopping;
    }
    return is;
}

/* Whether another replica serves the model while the node is in maintenance. */
static bool is_served_beside(const struct control *control, const struct fsm *fsm, const struct fsm_replica *replica,
                             const char *node)
{
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *other = FSM_AT(fsm->replicas, fsm_replica, i);
        if (strcmp(other->model, replica->model) == 0 && control_is_ready(control, other) && !other->leaving &&
            !fsm_replica_is_on(other, node) && !fsm_replica_rests(fsm, other) && !is_on_stopping_node(fsm, other)) {
            return true;
        }
    }
    return false;
}

enum status control_check_rest(const struct control *control, const struct fsm *fsm, const char *node,
                               struct error *error)
{
    const enum status cut = check_tenants(control, fsm, node, PROTO_WISH_RESTING, error);
    if (cut != STATUS_OK) {
        return cut;
    }
    struct names names = {0};
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        if (fsm_replica_is_on(replica, node) && !replica->leaving && !is_served_beside(control, fsm, replica, node)) {
            add_name(&names, replica->model);
        }
    }
    return names.length == 0
               ? STATUS_OK
               : error_set(error, STATUS_LIMIT, "no other replica would serve %s while %s is in maintenance",
                           names.text, node);
}

enum status control_check_remove(const struct control *control, const char *name, bool is_dead, uint64_t now_us,
                                 struct error *error)
{
    const struct control_node *heard = control_node(control, name);
    const uint64_t silence_us = is_dead ? control->health.down_after_us : control->health.suspect_after_us;
    if (now_us - control->leading_since_us < silence_us) {
        return error_set(error, STATUS_UNREACHABLE, "the leader was just elected: try again in a moment");
    }
    if (heard != NULL && now_us - MIN_OF(heard->heard_us, now_us) < silence_us) {
        return error_set(error, STATUS_BUSY,
                         "%s is still reporting, and would rejoin at once: stop its shoal-worker first", name);
    }
    return STATUS_OK;
}
