/* coordinator/control/control_place.c: builds the input of sched/placement/place from the state, and turns its actions
 * into commands.
 *
 * Placement is asked again when the state has changed, and when something becomes true without that: a substitute is warm,
 * an engine has ended that was told to, a drain's deadline has passed, a wait is over (control_pace.c). */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "coordinator/control/control.h"
#include "coordinator/control/control_demand.h"
#include "coordinator/control/control_power.h"
#include "coordinator/control/control_reachable.h"
#include "coordinator/control/control_rest.h"
#include "coordinator/control/control_verdicts.h"
#include "coordinator/control/control_warm.h"
#include "coordinator/state/fsm_table.h"
#include "sched/input/place_settings.h"
#include "sched/placement/place.h"

enum { WARM_US = 2000000, JOIN_US = 30000000, NAMES_BYTES = 160, LIST_ID_BYTES = PROTO_FILES_ID_BYTES / 2 };
enum { DEMAND_LOOK_US = 1000000 }; /* a move that waits for room has no pending replica */

_Static_assert(sizeof(struct proto_name) == sizeof(struct bytes), "a list of names is a list of texts");

/* Placement's input, and the arrays that it owns. */
struct question {
    struct place_input input;
    struct place_node *nodes;
    struct place_model *models;
    struct place_replica *replicas;
    struct control_survey survey;
    struct allowed_fleet allowed;
    uint8_t *files;         /* [models][nodes] */
    uint64_t *device_bytes; /* [nodes][FSM_DEVICES_MAX] */
};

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

/* The caller has checked that the list has room. */
static void add_place_command(const struct fsm *fsm, const struct place_action *action,
                              struct control_commands *commands)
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

/* No agent has the engine of that stage any more, and its node was told to run it no more. */
static bool stage_has_ended(const struct control *control, const struct fsm *fsm, const struct fsm_replica *replica,
                            size_t stage)
{
    const struct fsm_node *known = fsm_node(fsm, replica->stages[stage].node);
    const struct control_node *heard = control_node(control, replica->stages[stage].node);
    if (known == NULL || heard == NULL || heard->assign_index < known->assign_index) {
        return false;
    }
    for (size_t i = 0; i < heard->engines_count; i++) {
        if (heard->engines[i].stage == stage && strcmp(heard->engines[i].replica, replica->name) == 0) {
            return false;
        }
    }
    return true;
}

static bool has_ended(const struct control *control, const struct fsm *fsm, const struct fsm_replica *replica)
{
    size_t stage = 0;
    while (replica->leaving && stage < replica->stages_count && stage_has_ended(control, fsm, replica, stage)) {
        stage++;
    }
    return replica->leaving && stage == replica->stages_count;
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

static void fill_replica(const struct control *control, const struct fsm *fsm, const struct fsm_replica *replica,
                         struct place_replica *to)
{
    *to = (struct place_replica){.name = replica->name,
                                 .model = replica->model,
                                 .nodes_count = (uint32_t)replica->stages_count,
                                 .reason = replica->reason,
                                 .instead_of = replica->instead_of,
                                 .url = replica->url,
                                 .serves = control_is_ready(control, replica),
                                 .is_lost = replica->state == PROTO_REPLICA_LOST,
                                 .is_starting = replica->state == PROTO_REPLICA_PLACED,
                                 .is_out = replica->state == PROTO_REPLICA_FAILED || fsm_replica_rests(fsm, replica) ||
                                           control_sight_of(control, replica) == SIGHT_UNREACHABLE ||
                                           control_is_ejected(replica),
                                 .leaving = replica->leaving,
                                 .restarts = replica->restarts,
                                 .ended = has_ended(control, fsm, replica),
                                 .epoch = replica->epoch,
                                 .version = replica->version,
                                 .is_retired = replica->retired_index != 0};
    to->may_have_streams = replica->state == PROTO_REPLICA_READY && !to->is_out;
    for (size_t stage = 0; stage < replica->stages_count; stage++) {
        const struct control_engine *engine = control_engine(control, replica, stage);
        to->nodes[stage] = replica->stages[stage].node;
        to->devices[stage] = replica->stages[stage].devices != 0 ? replica->stages[stage].devices
                             : engine != NULL                    ? engine->devices
                                                                 : 0;
    }
}

static bool has_list(const struct control_lists *lists, const uint8_t id[LIST_ID_BYTES])
{
    size_t at = 0;
    while (at + LIST_ID_BYTES <= lists->bytes && memcmp(lists->ids + at, id, LIST_ID_BYTES) != 0) {
        at += LIST_ID_BYTES;
    }
    return at + LIST_ID_BYTES <= lists->bytes;
}

/* How agents name the model's list of files; NULL: nobody has listed them. */
static const uint8_t *list_of(const struct fsm_model *model, uint8_t id[LIST_ID_BYTES])
{
    return model->spec->files.length > 0 && crypto_unhex(id, LIST_ID_BYTES, model->files_id) == STATUS_OK ? id : NULL;
}

/* Whether some node seeds the files. If so, a node that recently failed to get them can get them now. */
static bool is_given(const struct control *control, const uint8_t *list)
{
    size_t i = 0;
    while (i < control->nodes.count && (!FSM_AT(control->nodes, control_node, i)->gives_files ||
                                        FSM_AT(control->nodes, control_node, i)->health == HEALTH_DOWN ||
                                        !has_list(&FSM_AT(control->nodes, control_node, i)->models, list))) {
        i++;
    }
    return i < control->nodes.count;
}

/* The state of the model's files on the node, which is NULL if it has not reported. Called for every model on every
 * node. */
static enum place_files files_on(const struct control_node *node, const struct fsm_model *model, const uint8_t *list,
                                 bool given)
{
    if (node == NULL || list == NULL) {
        return PLACE_FILES_COME;
    }
    return has_list(&node->models, list)                     ? PLACE_FILES_THERE
           : !given && has_list(&node->models_missing, list) ? PLACE_FILES_MISSING
           : node->models_free_bytes < model->files_bytes    ? PLACE_FILES_LACK_ROOM
                                                             : PLACE_FILES_COME;
}

static bool is_usable(const struct control *control, const struct fsm_node *node)
{
    return (node->state == PROTO_NODE_UP || control_may_wake(control, node)) && !node->unfit &&
           node->wish == PROTO_WISH_OPEN;
}

static bool runs_model(const struct fsm *fsm, const char *node, const struct fsm_model *model)
{
    const struct fsm_table replicas = fsm_replicas_on(fsm, node);
    size_t i = 0;
    while (i < replicas.count && fsm_replica_model(fsm, replicas.items[i]) != model) {
        i++;
    }
    return i < replicas.count;
}

bool control_files_are_elsewhere(const struct control *control, const struct fsm *fsm,
                                 const struct fsm_replica *replica)
{
    const struct fsm_model *model = fsm_replica_model(fsm, replica);
    uint8_t id[LIST_ID_BYTES];
    const uint8_t *list = model != NULL ? list_of(model, id) : NULL;
    const bool given = list != NULL && is_given(control, list);
    bool any = false;
    for (size_t i = 0; model != NULL && i < fsm->nodes.count && !any; i++) {
        const struct fsm_node *node = FSM_AT(fsm->nodes, fsm_node, i);
        any = is_usable(control, node) && labels_have(&node->labels, &model->on) &&
              files_on(control_node(control, node->name), model, list, given) < PLACE_FILES_LACK_ROOM &&
              !runs_model(fsm, node->name, model);
    }
    return any;
}

static struct place_model model_of(const struct fsm_model *model, bool is_former)
{
    const struct proto_view_model *spec = model->spec;
    struct place_model out = place_settings(spec, is_former);
    out.name = (const char *)spec->name.data;
    out.kind = (const char *)spec->engine.data;
    out.build = (const char *)spec->engine_build.data;
    out.spread = (const char *)spec->spread.data;
    out.on = &model->on;
    out.on_trial = spec->on_trial && !settings_are_of_adapter(spec);       /* no replica decides an adapter's trial */
    if (spec->keep_warm_s != 0 && out.memory_bytes < model->files_bytes) { /* the weights' copy stays after a wake */
        out.host_bytes += model->files_bytes - out.memory_bytes;
        out.memory_bytes = model->files_bytes;
    }
    return out;
}

static uint64_t mark_device(const struct fsm_node *node, size_t index, struct place_marks *marks)
{
    const struct fsm_device *device = &node->devices[index];
    return place_mark_device(marks, index, bytes_of_text(device->kind), device->memory_bytes, device->foreign_bytes,
                             device->fault[0] != '\0' || device->cordon == PROTO_CORDON_OPERATOR,
                             device->cordon == PROTO_CORDON_HELD);
}

static void question_fill(struct question *question, const struct control *control, const struct fsm *fsm)
{
    const size_t models_count = fsm->models.count + fsm->formers.count;
    question->nodes = mem_new_array(struct place_node, fsm->nodes.count);
    question->models = mem_new_array(struct place_model, models_count);
    question->replicas = mem_new_array(struct place_replica, fsm->replicas.count);
    question->files = mem_new_array(uint8_t, models_count * fsm->nodes.count);
    question->device_bytes = mem_new_array(uint64_t, fsm->nodes.count * FSM_DEVICES_MAX);
    const struct control_node **heard = mem_new_array(const struct control_node *, fsm->nodes.count);
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const struct fsm_node *node = FSM_AT(fsm->nodes, fsm_node, i);
        heard[i] = control_node(control, node->name);
        question->nodes[i] =
            (struct place_node){.name = node->name,
                                .usable = is_usable(control, node),
                                .down = node->state == PROTO_NODE_DOWN,
                                .drains = node->wish == PROTO_WISH_DRAINING,
                                .accepts_loss = node->accepts_loss,
                                .deadline_is_soft = node->deadline_is_soft,
                                .is_over = node->drain_end_s != 0 && control->time_s >= node->drain_end_s,
                                .memory_bytes = place_share(node->memory_bytes),
                                .cores = (uint32_t)node->cores,
                                .labels = &node->labels,
                                .fault = heard[i] != NULL ? heard[i]->fault : PLACE_SOUND,
                                .dials = heard[i] != NULL ? heard[i]->dials : NULL,
                                .copies = (uint32_t)node->copies,
                                .device_bytes = &question->device_bytes[i * FSM_DEVICES_MAX],
                                .devices_count = (uint32_t)node->devices_count};
        control_power_ask(control, node, &question->nodes[i]);
        for (size_t kind = 0; heard[i] != NULL && kind < heard[i]->kinds_count; kind++) {
            question->nodes[i].kinds[kind] = heard[i]->kinds[kind].is_too_old ? "" : heard[i]->kinds[kind].name;
        }
        for (size_t device = 0; device < node->devices_count; device++) {
            question->device_bytes[i * FSM_DEVICES_MAX + device] = mark_device(node, device, &question->nodes[i].marks);
        }
    }
    for (size_t i = 0; i < models_count; i++) {
        const bool is_former = i >= fsm->models.count;
        const struct fsm_model *model =
            is_former ? FSM_AT(fsm->formers, fsm_model, i - fsm->models.count) : FSM_AT(fsm->models, fsm_model, i);
        question->models[i] = model_of(model, is_former);
        if (!is_former) {
            control_rest_stand(control, model->spec, &question->models[i]);
            question->models[i].standing.has_unconfined |= model->spec->rest == PROTO_REST_AWAKE;
        }
        uint8_t id[LIST_ID_BYTES];
        const uint8_t *list = settings_are_of_adapter(model->spec) ? NULL : list_of(model, id);
        if (list != NULL) {
            uint8_t *files = question->files + i * fsm->nodes.count;
            const bool given = is_given(control, list);
            for (size_t node = 0; node < fsm->nodes.count; node++) {
                files[node] = (uint8_t)files_on(heard[node], model, list, given);
            }
            question->models[i].files = files;
        }
    }
    control_size_rollouts(fsm, question->models);
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        fill_replica(control, fsm, FSM_AT(fsm->replicas, fsm_replica, i), &question->replicas[i]);
    }
    question->input = (struct place_input){.nodes = question->nodes,
                                           .nodes_count = fsm->nodes.count,
                                           .models = question->models,
                                           .models_count = models_count,
                                           .replicas = question->replicas,
                                           .replicas_count = fsm->replicas.count,
                                           .replicas_max = capacity_fleet(fsm->level).replicas,
                                           .stages_max = capacity_fleet(fsm->level).stages};
    mem_free(heard);
}

static uint64_t shortest_wake_us(const struct control *control)
{
    uint64_t wake_ms = UINT64_MAX;
    for (size_t i = 0; i < control->routers.count; i++) {
        const struct control_router *router = FSM_AT(control->routers, control_router, i);
        wake_ms = router->wake_ms != 0 && control_hears(control, router) ? MIN_OF(wake_ms, router->wake_ms) : wake_ms;
    }
    return wake_ms != UINT64_MAX ? wake_ms * 1000 : 0;
}

static void add_refusals(struct question *question, const struct control *control, const struct fsm *fsm)
{
    question->allowed = (struct allowed_fleet){0};
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const struct control_node *heard = control_node(control, question->nodes[i].name);
        question->nodes[i].policy =
            heard != NULL && heard->kinds_count > 0 ? allowed_fleet_add(&question->allowed, heard->policy) : 0;
    }
    for (size_t i = 0; i < question->input.models_count; i++) {
        const struct fsm_model *model = i < fsm->models.count ? FSM_AT(fsm->models, fsm_model, i)
                                                              : FSM_AT(fsm->formers, fsm_model, i - fsm->models.count);
        question->models[i].refusals = allowed_fleet_refusals(&question->allowed, model->spec);
    }
}

/* A server that wakes takes its whole share again, which other programs may have taken during its sleep. Placement itself checks
 * a share that is given by --gpu-memory. */
static bool has_room_to_wake(const struct fsm_node *node, const struct place_model *model, uint64_t devices)
{
    for (size_t i = 0; model->gpu_bytes == 0 && i < node->devices_count; i++) {
        const struct fsm_device *device = &node->devices[i];
        const double spare_bytes = (SETTING_USABLE_GPU_SHARE - SETTING_WARM_GPU_SHARE) * (double)device->memory_bytes;
        if ((devices >> i & 1) != 0 && (double)device->foreign_bytes > spare_bytes) {
            return false;
        }
    }
    return true;
}

static void add_warm_servers(struct question *question, const struct control *control, const struct fsm *fsm)
{
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const struct control_node *heard = control_node(control, question->nodes[i].name);
        question->nodes[i].marks.warm = control_warm_devices(heard, NULL);
        for (size_t j = 0; heard != NULL && j < heard->warm_servers_count; j++) {
            const char *name = heard->warm_servers[j].model;
            if (fsm_model(fsm, name) != NULL) {
                struct place_model *model = &question->models[fsm_table_bound(&fsm->models, name)];
                uint64_t *warm =
                    model->warm != NULL ? (uint64_t *)model->warm : mem_new_array(uint64_t, fsm->nodes.count);
                const uint64_t devices = MAX_OF(heard->warm_servers[j].told.devices, (uint64_t)1);
                warm[i] |= has_room_to_wake(FSM_AT(fsm->nodes, fsm_node, i), model, devices) ? devices : 0;
                model->warm = warm;
            }
        }
    }
}

/* Free it with question_free. Its texts are borrowed from the state. */
static void question_make(struct question *question, const struct control *control, const struct fsm *fsm)
{
    question_fill(question, control, fsm);
    question->input.wake_us = shortest_wake_us(control);
    add_refusals(question, control, fsm);
    add_warm_servers(question, control, fsm);
    control_survey_open(&question->survey, control, fsm, &question->input, question->models);
}

static void question_ask_waits(struct question *question)
{
    question->input.waits = mem_new_array(enum place_wait, question->input.replicas_count);
    question->input.lacks = mem_alloc_array(question->input.replicas_count, sizeof(*question->input.lacks));
}

static void question_free(struct question *question)
{
    control_survey_free(&question->survey);
    allowed_fleet_free(&question->allowed);
    for (size_t i = 0; i < question->input.models_count; i++) {
        mem_free((void *)question->models[i].warm);
    }
    mem_free(question->nodes);
    mem_free(question->models);
    mem_free(question->replicas);
    mem_free(question->files);
    mem_free(question->device_bytes);
    mem_free(question->input.waits);
    mem_free(question->input.lacks);
    mem_free(question->input.outlooks);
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
        due = has_ended(control, fsm, replica) ||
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
        any_usable = any_usable || is_usable(control, node);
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
    struct question question;
    question_make(&question, control, fsm);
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
    question_ask_waits(&question);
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
        add_place_command(fsm, &actions[i], commands);
    }
    commands->scratch = actions;
    question_free(&question);
}

/* With `node` (NULL: none) as if an operator had that wish for it. Unless it looks ahead, other nodes that are about to stop
 * then count as gone. */
static struct control_survey survey_if(const struct control *control, const struct fsm *fsm, bool looks_ahead,
                                       const char *node, enum proto_node_wish wish)
{
    struct control_survey survey = {0};
    struct question question = {0};
    if (control->demands.count == 0) {
        return survey;
    }
    question_fill(&question, control, fsm);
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
    question_free(&question);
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
    struct question question;
    struct names names = {0};
    const char *first_reason = "";
    const enum status cut = check_tenants(control, fsm, node, PROTO_WISH_DRAINING, error);
    if (cut != STATUS_OK) {
        return cut;
    }
    question_make(&question, control, fsm);
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        if (strcmp(question.nodes[i].name, node) == 0) {
            question.nodes[i].usable = false;
            question.nodes[i].drains = true;
        }
    }
    const size_t room = fsm->replicas.count + CONTROL_COMMANDS_MAX;
    struct place_action *actions = mem_new_array(struct place_action, room);
    question_ask_waits(&question);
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
    question_free(&question);
    return status;
}

bool control_bears_loss(const struct control *control, const struct fsm *fsm, char why[PLACE_REASON_MAX + 1])
{
    struct question question;
    size_t i = 0;
    why[0] = '\0';
    while (i < fsm->models.count && !FSM_AT(fsm->models, fsm_model, i)->spec->keeps_room) {
        i++;
    }
    if (i < fsm->models.count) {
        question_make(&question, control, fsm);
        (void)place_bears_loss(&question.input, why);
        question_free(&question);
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
