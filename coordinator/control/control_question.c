/* coordinator/control/control_question.c: see control_question.h. */
#include "coordinator/control/control_question.h"

#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "coordinator/control/control_power.h"
#include "coordinator/control/control_reachable.h"
#include "coordinator/control/control_rest.h"
#include "coordinator/control/control_verdicts.h"
#include "coordinator/control/control_warm.h"
#include "coordinator/state/fsm_table.h"
#include "proto/settings.h"

enum { LIST_ID_BYTES = PROTO_FILES_ID_BYTES / 2 };

_Static_assert(sizeof(struct proto_name) == sizeof(struct bytes), "a list of names is a list of texts");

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

bool control_replica_has_ended(const struct control *control, const struct fsm *fsm, const struct fsm_replica *replica)
{
    size_t stage = 0;
    while (replica->leaving && stage < replica->stages_count && stage_has_ended(control, fsm, replica, stage)) {
        stage++;
    }
    return replica->leaving && stage == replica->stages_count;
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
                                 .ended = control_replica_has_ended(control, fsm, replica),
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

bool control_node_has_files(const struct control_node *node, const struct fsm_model *model)
{
    uint8_t id[LIST_ID_BYTES];
    return node != NULL && list_of(model, id) != NULL && has_list(&node->models, id);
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

bool control_node_is_usable(const struct control *control, const struct fsm_node *node)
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
        any = control_node_is_usable(control, node) && labels_have(&node->labels, &model->on) &&
              files_on(control_node(control, node->name), model, list, given) < PLACE_FILES_LACK_ROOM &&
              !runs_model(fsm, node->name, model);
    }
    return any;
}

/* The part that follows from the model's settings. */
static struct place_model place_settings(const struct proto_view_model *spec, bool is_former)
{
    const struct place_standing standing = {.has_range = settings_scale(spec),
                                            .replicas_min = (uint32_t)spec->replicas_min,
                                            .priority = (uint32_t)spec->priority};
    return (struct place_model){.replicas = (uint32_t)spec->replicas,
                                .standing = is_former ? (struct place_standing){0} : standing,
                                .memory_bytes = settings_memory_bytes(spec),
                                .host_bytes = settings_kv_host_mib(spec) << 20,
                                .gpu_bytes = spec->gpu_memory_mib << 20,
                                .rank_weights_bytes = settings_rank_weights_bytes(spec),
                                .urls = (const struct bytes *)spec->urls,
                                .urls_count = (uint32_t)spec->urls_count,
                                .ranks = (uint32_t)settings_ranks(spec),
                                .stages = (uint32_t)settings_stages(spec),
                                .keeps_room = spec->keeps_room && !is_former,
                                .version = spec->version,
                                .weights = spec->weights,
                                .roll_share = spec->roll_share,
                                .is_former = is_former};
}

static struct place_model model_of(const struct fsm_model *model, bool is_former)
{
    const struct proto_view_model *spec = model->spec;
    struct place_model out = place_settings(spec, is_former);
    out.name = (const char *)spec->name.data;
    out.kind = (const char *)spec->engine.data;
    out.build = (const char *)spec->engine_build.data;
    out.spread = (const char *)spec->spread.data;
    out.together = (const char *)spec->together.data;
    out.shm_bytes = settings_tier_is_in_shm(spec) ? settings_kv_host_mib(spec) << 20 : 0;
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

void control_question_fill(struct control_question *question, const struct control *control, const struct fsm *fsm)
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
                                .usable = control_node_is_usable(control, node),
                                .down = node->state == PROTO_NODE_DOWN,
                                .drains = node->wish == PROTO_WISH_DRAINING,
                                .accepts_loss = node->accepts_loss,
                                .deadline_is_soft = node->deadline_is_soft,
                                .is_over = node->drain_end_s != 0 && control->time_s >= node->drain_end_s,
                                .memory_bytes = place_share(node->memory_bytes),
                                .shm_bytes = heard[i] != NULL ? heard[i]->shm_bytes : 0,
                                .nvlink = heard[i] != NULL && !heard[i]->seeks_nvlink ? heard[i]->nvlink : NULL,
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

static void add_refusals(struct control_question *question, const struct control *control, const struct fsm *fsm)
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

static void add_warm_servers(struct control_question *question, const struct control *control, const struct fsm *fsm)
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

void control_question_make(struct control_question *question, const struct control *control, const struct fsm *fsm)
{
    control_question_fill(question, control, fsm);
    question->input.wake_us = shortest_wake_us(control);
    add_refusals(question, control, fsm);
    add_warm_servers(question, control, fsm);
    control_survey_open(&question->survey, control, fsm, &question->input, question->models);
}

void control_question_ask_waits(struct control_question *question)
{
    question->input.waits = mem_new_array(enum place_wait, question->input.replicas_count);
    question->input.lacks = mem_alloc_array(question->input.replicas_count, sizeof(*question->input.lacks));
}

void control_question_free(struct control_question *question)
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
