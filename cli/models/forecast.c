/* cli/models/forecast.c: runs placement on a clock that counts its rounds. Rolls compete for room, so the order of events
 * matters: an engine takes a few rounds to end, and far longer to load. All load equally long, and no stream keeps an old one. */
#include "cli/models/forecast.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/map.h"
#include "base/mem.h"
#include "base/os/zone.h"
#include "cli/models/forecast_tenants.h"
#include "proto/capacity.h"
#include "proto/files.h"
#include "proto/policy.h"
#include "proto/schedule.h"
#include "sched/input/place_settings.h"
#include "sched/labels.h"
#include "sched/release/rollout.h"

enum { ARENA_BYTES = 256 << 20, ACTIONS_MAX = 64, STEPS_MAX = 65536, RECORDS_MAX = 32768 };
enum { END_ROUNDS = 4, LOAD_ROUNDS = 1000 };

/* A replica as it is and as it will be. */
struct course {
    struct place_replica now; /* of the step */
    const char *before;
    bool is_anew; /* its engines start again, here or in a replica of the next version */
    bool is_gone;
    size_t due; /* the round in which it has loaded or ended */
};

/* A model's files, by the model's name. */
struct cargo {
    const char *model;
    uint64_t version, bytes;
    const uint8_t *on; /* enum place_files for each of the nodes */
};

struct world {
    struct forecast *out;
    struct arena *arena;
    const struct forecast_disks *disks;
    struct cargo *cargoes; /* of models whose files are listed */
    size_t cargoes_count;
    struct place_node *nodes;
    size_t nodes_count;
    struct place_model *models;
    size_t models_count; /* former versions after all current ones */
    struct course *courses;
    size_t courses_count;
    struct place_replica *replicas; /* [RECORDS_MAX], of the step */
    struct forecast_tenants *tenants;
    struct allowed_fleet allowed;
    uint64_t level;
    size_t round;
    struct map by_name; /* courses */
};

static void *room(struct arena *arena, size_t count, size_t size)
{
    void *items = arena_alloc_array(arena, MAX_OF(count, (size_t)1), size);
    CHECK(items != NULL);
    return items;
}

static const char *copy(struct arena *arena, struct bytes text)
{
    const char *copied = arena_strndup(arena, (const char *)text.data, text.length);
    CHECK(copied != NULL);
    return copied;
}

static const char *join(struct arena *arena, const struct place_replica *replica)
{
    struct buf text;
    buf_init(&text, PLACE_STAGES_MAX * (PLACE_NAME_MAX + 2));
    for (uint32_t i = 0; i < replica->nodes_count; i++) {
        buf_printf(&text, "%s%s", i > 0 ? ", " : "", replica->nodes[i]);
    }
    const char *joined = copy(arena, buf_bytes(&text));
    buf_free(&text);
    return joined;
}

static const struct labels *labels_of(struct arena *arena, const struct proto_name *names, size_t count)
{
    struct labels *labels = room(arena, 1, sizeof(*labels));
    *labels = (struct labels){0};
    for (size_t i = 0; i < count; i++) {
        (void)labels_set(labels, names[i].name); /* the state has no other ones */
    }
    return labels;
}

/* NULL: nobody has listed the model's files. */
static const uint8_t *take_cargo(struct world *world, const char *name, const struct proto_view_model *model)
{
    char id[PROTO_FILES_ID_BYTES];
    bool is_given = false;
    if (model->files.length == 0) {
        return NULL;
    }
    proto_files_id(model->files, id);
    for (size_t i = 0; i < world->disks->count; i++) {
        is_given = is_given || proto_files_listed(buf_bytes(&world->disks->list[i].lists), id);
    }
    uint8_t *on = room(world->arena, world->nodes_count, 1);
    struct cargo *cargo = &world->cargoes[world->cargoes_count++];
    *cargo =
        (struct cargo){.model = name, .version = model->version, .bytes = proto_files_bytes(model->files), .on = on};
    for (size_t i = 0; i < world->nodes_count; i++) {
        on[i] = (uint8_t)forecast_files_on(forecast_disk_of(world->disks, world->nodes[i].name), id, cargo->bytes,
                                           is_given);
    }
    return on;
}

/* The leader follows a schedule within a second of the change. */
static uint32_t wanted_now(const struct proto_view_model *model)
{
    const uint32_t wanted = (uint32_t)settings_replicas_wanted(model);
    const uint64_t now_s = clock_wall_us() / 1000000;
    struct schedule schedule;
    int32_t offset_s = 0;
    if (model->schedule.length == 0 || !settings_scale(model) || schedule_read(model->schedule, &schedule) != NULL ||
        !zone_offset(schedule.zone, now_s, &offset_s)) {
        return wanted;
    }
    const struct schedule_range usual = {(uint32_t)model->replicas_min, (uint32_t)model->replicas_max};
    const struct schedule_range range =
        schedule_range(&schedule, usual, schedule_week_s(now_s, offset_s), model->start_ms);
    return MIN_OF(MAX_OF(wanted, range.least), range.most);
}

static struct place_model place_model_of(struct world *world, const struct proto_view_model *model, bool is_former)
{
    struct place_model out = place_settings(model, is_former);
    out.name = copy(world->arena, model->name);
    out.kind = copy(world->arena, model->engine);
    out.build = copy(world->arena, model->engine_build);
    out.spread = copy(world->arena, model->spread);
    out.on = labels_of(world->arena, model->on, model->on_count);
    out.replicas = wanted_now(model);
    out.refusals = allowed_fleet_refusals(&world->allowed, model);
    out.files = take_cargo(world, out.name, model);
    return out;
}

static const struct proto_view_model *find_model(const struct proto_view_model *models, size_t count, struct bytes name)
{
    size_t i = 0;
    while (i < count && !bytes_equal(models[i].name, name)) {
        i++;
    }
    return i < count ? &models[i] : NULL;
}

static struct place_model *find_version(const struct world *world, const char *name, uint64_t version)
{
    size_t i = 0;
    while (i < world->models_count &&
           (world->models[i].version != version || strcmp(world->models[i].name, name) != 0)) {
        i++;
    }
    return i < world->models_count ? &world->models[i] : NULL;
}

/* Whether a replica of the model takes requests. `version`: NULL for any. */
static bool is_served(const struct world *world, const char *model, const uint64_t *version)
{
    bool is = false;
    for (size_t i = 0; i < world->courses_count && !is; i++) {
        const struct place_replica *replica = &world->courses[i].now;
        is = !world->courses[i].is_gone && replica->serves && !replica->is_retired && !replica->leaving &&
             (version == NULL || replica->version == *version) && strcmp(replica->model, model) == 0;
    }
    return is;
}

/* ---- the state --------------------------------------------------------------------------------------------------- */

static void take_nodes(struct world *world, const struct proto_view_node *nodes, size_t count)
{
    world->nodes = room(world->arena, count, sizeof(*world->nodes));
    for (size_t i = 0; i < count; i++) {
        const struct proto_view_node *node = &nodes[i];
        const bool can_wake = node->sleep == PROTO_SLEEP_ASLEEP || node->sleep == PROTO_SLEEP_WAKING;
        world->nodes[world->nodes_count++] = (struct place_node){
            .name = copy(world->arena, node->name),
            .usable = (node->state == PROTO_NODE_UP || can_wake) && !node->unfit && node->wish == PROTO_WISH_OPEN,
            .down = node->state == PROTO_NODE_DOWN && !can_wake,
            .has_auto_power = node->power == PROTO_POWER_AUTO,
            .sleep = can_wake ? PLACE_ASLEEP : PLACE_AWAKE,
            .price_hour = node->price_hour,
            .drains = node->wish == PROTO_WISH_DRAINING,
            .accepts_loss = node->accepts_loss,
            .memory_bytes = place_share(node->memory_bytes),
            .cores = (uint32_t)node->cores,
            .labels = labels_of(world->arena, node->labels, node->labels_count),
            .copies = (uint32_t)node->copies,
            .devices_count = (uint32_t)MIN_OF(node->devices_count, (size_t)PLACE_DEVICES_MAX)};
        uint64_t *device_bytes = room(world->arena, node->devices_count, sizeof(*device_bytes));
        world->nodes[i].device_bytes = device_bytes;
        for (size_t j = 0; j < node->devices_count; j++) {
            const struct proto_device *gpu = &node->devices[j];
            device_bytes[j] = place_mark_device(
                &world->nodes[i].marks, j, gpu->kind, gpu->memory_bytes, gpu->foreign_bytes,
                gpu->fault.length > 0 || gpu->cordon == PROTO_CORDON_OPERATOR, gpu->cordon == PROTO_CORDON_HELD);
        }
        const struct forecast_disk *disk = forecast_disk_of(world->disks, world->nodes[i].name);
        world->nodes[i].dials = disk != NULL ? disk->dials : NULL;
        world->nodes[i].policy = disk != NULL ? allowed_fleet_add(&world->allowed, disk->policy) : 0;
        for (size_t kind = 0; disk != NULL && kind < PLACE_KINDS_MAX && disk->kinds[kind][0] != '\0'; kind++) {
            world->nodes[i].kinds[kind] = disk->kinds[kind];
        }
    }
}

static int compare_models(const void *left, const void *right)
{
    const struct place_model *a = left, *b = right;
    return a->is_former != b->is_former ? a->is_former - b->is_former : strcmp(a->name, b->name);
}

static void take_models(struct world *world, const struct proto_view_model *models, size_t count, bool are_former)
{
    for (size_t i = 0; i < count; i++) {
        world->models[world->models_count++] = place_model_of(world, &models[i], are_former);
    }
}

static void add_course(struct world *world, const struct course *course)
{
    CHECK(world->courses_count < RECORDS_MAX);
    struct course *added = &world->courses[world->courses_count++];
    *added = *course;
    CHECK(map_put(&world->by_name, bytes_of_text(added->now.name), added) == STATUS_OK);
}

/* Under a policy, the new version first needs the replicas of its last gate beside all old ones. */
static void begin_rollout(struct place_model *old, struct place_model *new, const struct proto_view_model *record)
{
    const struct proto_rollout_policy policy = policy_of(record);
    struct rollout rollout;
    if (policy_has_gates(&policy) &&
        rollout_plan(&rollout, policy.golden.length > 0, policy.shadow, policy.canary) == NULL) {
        old->is_compared = new->is_compared = true;
        new->replicas = rollout_replicas_max(&rollout, new->replicas);
    }
}

/* What coordinator/state/fsm_models.c does with a model that may change, and with its replicas. */
static void take_wish(struct world *world, const struct proto_fleet *state, const struct proto_view_model *after,
                      bool has_new_files)
{
    const struct proto_view_model *before = find_model(state->models, state->models_count, after->name);
    const unsigned effects =
        before != NULL ? settings_effects(before, after) | (has_new_files ? SETTING_RESTART : 0U) : 0;
    const bool restarts = (effects & SETTING_RESTARTS_ENGINES) != 0;
    const char *name = copy(world->arena, after->name);
    const bool rolls = restarts && is_served(world, name, NULL);
    struct error error;
    if ((before == NULL || restarts) && forecast_check_allowed(world->disks, after, &error) != STATUS_OK) {
        error_prefix(&error, "model %s", name);
        world->out->refusal = copy(world->arena, bytes_of_text(error.text));
    }
    struct proto_view_model next = *after;
    settings_copy_state(&next, before);
    next.rest = restarts ? PROTO_REST_AWAKE : next.rest;
    if (rolls) {
        next.version = UINT64_MAX;
        next.weights = has_new_files || settings_change_weights(before, after) ? next.version : before->weights;
        next.memory_bytes = next.memory_bytes != 0 ? next.memory_bytes : before->memory_bytes; /* the best guess */
        take_models(world, before, 1, true);
    }
    take_models(world, &next, 1, false);
    world->models[world->models_count - 1].on_trial = rolls;
    if (rolls && !before->on_trial) {
        begin_rollout(&world->models[world->models_count - 2], &world->models[world->models_count - 1], after);
    }
    for (size_t i = 0; restarts && i < world->courses_count; i++) {
        struct course *course = &world->courses[i];
        if (strcmp(course->now.model, name) == 0) {
            course->is_anew = true;
            course->is_gone = rolls && course->now.nodes_count == 0;
            course->now.nodes_count = !rolls && (effects & SETTING_RELAYOUT) != 0 ? 0 : course->now.nodes_count;
        }
    }
}

static void take_replicas(struct world *world, const struct proto_fleet *state)
{
    for (size_t i = 0; i < state->replicas_count; i++) {
        const struct proto_view_replica *replica = &state->replicas[i];
        struct course course = {.now = {.name = copy(world->arena, replica->name),
                                        .model = copy(world->arena, replica->model),
                                        .reason = copy(world->arena, replica->reason),
                                        .instead_of = copy(world->arena, replica->instead_of),
                                        .url = copy(world->arena, replica->url),
                                        .serves = replica->state == PROTO_REPLICA_READY,
                                        .leaving = replica->leaving,
                                        .restarts = replica->restarts,
                                        .ended = replica->leaving,
                                        .epoch = replica->epoch,
                                        .version = replica->version,
                                        .is_retired = replica->retired_index != 0,
                                        .is_idle = true}};
        for (size_t stage = 0; stage < replica->stages_count && stage < PLACE_STAGES_MAX; stage++) {
            course.now.devices[course.now.nodes_count] = replica->stages[stage].devices;
            course.now.nodes[course.now.nodes_count++] = copy(world->arena, replica->stages[stage].node);
        }
        course.before = join(world->arena, &course.now);
        add_course(world, &course);
    }
}

/* ---- running ahead ----------------------------------------------------------------------------------------------- */

static void put(struct world *world, struct course *course, const struct place_action *action)
{
    if (course == NULL || (course->is_gone && course->is_anew)) {
        add_course(world, &(struct course){.now = {.name = copy(world->arena, bytes_of_text(action->replica)),
                                                   .model = copy(world->arena, bytes_of_text(action->model)),
                                                   .instead_of = copy(world->arena, bytes_of_text(action->instead_of)),
                                                   .is_idle = true},
                                           .before = "",
                                           .is_gone = true});
        course = &world->courses[world->courses_count - 1];
    }
    if (course->is_gone) { /* it is new, although one that went may have had that name */
        course->now.url = copy(world->arena, bytes_of_text(action->url));
        course->now.version = action->version;
        course->now.leaving = course->now.ended = course->now.is_retired = course->now.restarts = course->is_gone =
            false;
    }
    course->now.nodes_count = action->nodes_count;
    course->now.serves = false;
    course->due = action->nodes_count > 0 ? world->round + LOAD_ROUNDS : 0;
    for (uint32_t i = 0; i < action->nodes_count; i++) {
        course->now.nodes[i] = copy(world->arena, bytes_of_text(action->nodes[i]));
        course->now.devices[i] = action->devices[i];
    }
    course->now.reason = copy(world->arena, bytes_of_text(action->reason));
}

/* The replicas stay as they are; of the versions, the newest former one is wanted again. */
static void withdraw(struct world *world, const struct place_action *action)
{
    struct place_model *current = find_version(world, action->model, action->version), *fallback = NULL;
    forecast_warn(world->out, "the change of %s would be withdrawn: %s", action->model, action->reason);
    for (struct place_model *model = world->models; model < world->models + world->models_count; model++) {
        const bool is_its = model->is_former && strcmp(model->name, action->model) == 0;
        fallback = is_its && (fallback == NULL || model->version > fallback->version) ? model : fallback;
    }
    CHECK(current != NULL && fallback != NULL);
    *current = *fallback;
    current->is_former = false;
    fallback->version = UINT64_MAX - 1; /* which no replica has */
    for (size_t i = 0; i < world->courses_count; i++) {
        struct course *course = &world->courses[i];
        if (strcmp(course->now.model, action->model) == 0) {
            course->is_gone = course->is_gone || course->now.version == action->version;
            course->is_anew = false;
        }
    }
}

static void wake(struct world *world, const char *name)
{
    for (struct place_node *node = world->nodes; node < world->nodes + world->nodes_count; node++) {
        node->sleep = strcmp(node->name, name) == 0 ? PLACE_AWAKE : node->sleep;
    }
}

/* Which of several models of one priority was used last, only the leader knows. */
static void give_way(struct world *world, const struct place_action *action)
{
    const bool rests = action->kind == PLACE_REST;
    forecast_warn(world->out, "%s would %s preempted by %s", action->model, rests ? "be" : "have a replica",
                  action->reason);
    if (rests) {
        find_version(world, action->model, action->version)->replicas = 0;
    }
}

static void act(struct world *world, const struct place_action *action)
{
    struct course *course = map_get(&world->by_name, bytes_of_text(action->replica));
    if (action->kind == PLACE_PUT || action->kind == PLACE_PEND) {
        put(world, course, action);
    } else if (action->kind == PLACE_PROMOTE) {
        find_version(world, action->model, action->version)->on_trial = false;
    } else if (action->kind == PLACE_WAKE) {
        wake(world, action->nodes[0]);
    } else if (action->kind == PLACE_YIELD || action->kind == PLACE_REST) {
        give_way(world, action);
    } else if (action->kind == PLACE_WITHDRAW) {
        withdraw(world, action);
    } else {
        CHECK(course != NULL);
        const bool served = course->is_anew && course->now.serves && !course->now.is_retired && !course->now.leaving;
        course->now.is_retired |= action->kind == PLACE_RETIRE;
        course->now.leaving |= action->kind == PLACE_LEAVE;
        course->is_gone = action->kind == PLACE_REMOVE;
        course->due = action->kind == PLACE_LEAVE ? world->round + END_ROUNDS : course->due;
        if (served && !is_served(world, action->model, NULL)) {
            forecast_warn(
                world->out,
                "%s will not serve until its new replica has loaded: no node has room for that beside the last old one",
                action->model);
            world->out->interrupts = true;
        }
    }
}

static int compare_names(const void *left, const void *right)
{
    return strcmp(((const struct place_replica *)left)->name, ((const struct place_replica *)right)->name);
}

/* Goes to the next round in which something can happen. False: there is none. */
static bool pass_time(struct world *world, bool has_acted)
{
    size_t next = has_acted ? world->round + 1 : SIZE_MAX;
    for (const struct course *course = world->courses; course < world->courses + world->courses_count; course++) {
        next = course->due > world->round ? MIN_OF(next, course->due) : next;
    }
    for (struct course *course = world->courses; course < world->courses + world->courses_count; course++) {
        *(course->now.leaving ? &course->now.ended : &course->now.serves) |= course->due == next;
    }
    world->round = next != SIZE_MAX ? next : world->round;
    return next != SIZE_MAX;
}

static struct place_input look(struct world *world)
{
    struct place_replica *replicas = world->replicas;
    struct place_input input = {.nodes = world->nodes,
                                .nodes_count = world->nodes_count,
                                .models = world->models,
                                .models_count = world->models_count,
                                .replicas = replicas,
                                .knows_nodes = true,
                                .replicas_max = capacity_fleet(world->level).replicas,
                                .stages_max = capacity_fleet(world->level).stages};
    for (size_t i = 0; i < world->courses_count; i++) {
        if (!world->courses[i].is_gone) {
            replicas[input.replicas_count++] = world->courses[i].now;
        }
    }
    qsort(replicas, input.replicas_count, sizeof(*replicas), compare_names); /* as the leader has them */
    forecast_tenants_look(world->tenants, &input, world->models);
    return input;
}

/* `lacks_spare`: what place_bears_loss says in the end. */
static void run_ahead(struct world *world, char lacks_spare[PLACE_REASON_MAX + 1])
{
    struct place_action *actions = mem_new_array(struct place_action, ACTIONS_MAX);
    bool goes_on = true;
    for (size_t step = 0; step < STEPS_MAX && goes_on; step++) {
        const struct place_input input = look(world);
        for (struct place_model *model = world->models; model < world->models + world->models_count; model++) {
            model->is_unused = model->is_former && !is_served(world, model->name, &model->version);
        }
        const size_t count = place_step(&input, actions, ACTIONS_MAX);
        for (size_t i = 0; i < count; i++) {
            act(world, &actions[i]);
        }
        goes_on = pass_time(world, count > 0);
        (void)(!goes_on && place_bears_loss(&input, lacks_spare));
    }
    mem_free(actions);
}

static void refuse_if_pending(struct world *world, const struct place_model *model)
{
    const struct place_replica *pending = NULL;
    uint32_t count = 0;
    for (const struct course *course = world->courses; course < world->courses + world->courses_count; course++) {
        if (!course->is_gone && course->now.nodes_count == 0 && course->now.version == model->version &&
            strcmp(course->now.model, model->name) == 0) {
            pending = &course->now;
            count++;
        }
    }
    if (pending != NULL) {
        forecast_warn(
            world->out,
            "the rollout of %s has no room: it needs %u new replica%s beside the old ones, and %u would fit; %s: %s",
            model->name, model->replicas, model->replicas == 1 ? "" : "s", model->replicas - count,
            count < model->replicas ? "end the canary at a smaller share, or add a node" : "add a node, or free memory",
            pending->reason);
        world->out->refused = model->name;
        world->out->refusal = world->out->warnings[world->out->warnings_count - 1];
    }
}

/* Runs ahead to where the rollouts' gates have passed, if there are any. */
static void run_rollouts(struct world *world, const struct proto_fleet *state, const struct forecast_wish *wish)
{
    struct place_model *const end = world->models + world->models_count, *model = world->models;
    while (model < end && !model->is_compared) {
        model++;
    }
    if (model < end) {
        run_ahead(world, (char[PLACE_REASON_MAX + 1]){0});
    }
    for (; model < end; model++) {
        if (model->is_compared && !model->is_former) {
            struct proto_view_model record = *find_model(wish->models, wish->models_count, bytes_of_text(model->name));
            refuse_if_pending(world, model);
            settings_copy_state(&record, find_model(state->models, state->models_count, record.name));
            model->replicas = (uint32_t)record.replicas;
        }
        model->is_compared = false;
    }
}

/* ---- what comes of it -------------------------------------------------------------------------------------------- */

static uint64_t stage_bytes(const struct world *world, const struct place_replica *replica)
{
    const struct place_model *found = find_version(world, replica->model, replica->version);
    const uint64_t stages = found != NULL ? MAX_OF(found->stages, 1u) : 1;
    return found != NULL ? (found->memory_bytes + stages - 1) / stages : 0;
}

/* Adds up what each node's replicas take, by the models that there are. */
static void add_memory(const struct world *world, struct forecast *out, bool is_after)
{
    struct map nodes;
    map_init(&nodes, MAX_OF(out->nodes_count, (size_t)1));
    for (size_t i = 0; i < out->nodes_count; i++) {
        CHECK(map_put(&nodes, bytes_of_text(out->nodes[i].name), &out->nodes[i]) == STATUS_OK);
    }
    for (size_t i = 0; i < world->courses_count; i++) {
        const struct place_replica *replica = &world->courses[i].now;
        for (uint32_t stage = 0; !world->courses[i].is_gone && stage < replica->nodes_count; stage++) {
            struct forecast_node *node = map_get(&nodes, bytes_of_text(replica->nodes[stage]));
            if (node != NULL) {
                *(is_after ? &node->after_bytes : &node->before_bytes) += stage_bytes(world, replica);
            }
        }
    }
    map_free(&nodes);
}

/* What the replica's nodes lack of its model's files. */
static uint64_t fetch_bytes(const struct world *world, const struct place_replica *replica)
{
    uint64_t sum = 0;
    size_t i = 0;
    while (i < world->cargoes_count &&
           (world->cargoes[i].version != replica->version || strcmp(world->cargoes[i].model, replica->model) != 0)) {
        i++;
    }
    for (size_t node = 0; i < world->cargoes_count && node < world->nodes_count; node++) {
        uint32_t stage = 0;
        while (stage < replica->nodes_count && strcmp(replica->nodes[stage], world->nodes[node].name) != 0) {
            stage++;
        }
        const bool lacks = stage < replica->nodes_count && world->cargoes[i].on[node] != PLACE_FILES_THERE;
        sum += lacks ? world->cargoes[i].bytes : 0;
    }
    return sum;
}

static int compare_replicas(const void *left, const void *right)
{
    const struct forecast_replica *a = left, *b = right;
    return strcmp(a->name, b->name);
}

/* A replica of the next version has another name, but people think of it as the old one, restarted or moved. */
static void merge_successors(struct world *world, bool in_same_place)
{
    for (struct course *old = world->courses; old < world->courses + world->courses_count; old++) {
        for (struct course *next = old; old->is_gone && old->is_anew && next < world->courses + world->courses_count;
             next++) {
            if (!next->is_gone && next->before[0] == '\0' && next->now.version == UINT64_MAX &&
                next->now.nodes_count > 0 && !next->is_anew && strcmp(next->now.model, old->now.model) == 0 &&
                (!in_same_place || strcmp(old->before, join(world->arena, &next->now)) == 0)) {
                struct course *namesake = map_get(&world->by_name, bytes_of_text(old->now.name));
                namesake->now.name = namesake != old ? next->now.name : namesake->now.name;
                next->now.name = old->now.name;
                old->now = next->now;
                old->is_gone = false;
                next->is_gone = true;
            }
        }
    }
}

static void warn_of_pending(const struct world *world, const struct proto_fleet *state,
                            const struct proto_view_model *after)
{
    const struct proto_view_model *before = find_model(state->models, state->models_count, after->name);
    const struct place_replica *pending = NULL;
    size_t count = 0;
    if (before != NULL && (settings_effects(before, after) & ~(unsigned)SETTING_ROUTING) == 0) {
        return;
    }
    for (const struct course *course = world->courses; course < world->courses + world->courses_count; course++) {
        if (!course->is_gone && course->now.nodes_count == 0 &&
            bytes_equal(bytes_of_text(course->now.model), after->name)) {
            pending = &course->now;
            count++;
        }
    }
    if (pending != NULL) {
        forecast_warn(world->out, "%zu replica%s of %s would not fit: %s", count, count == 1 ? "" : "s", pending->model,
                      pending->reason);
    }
}

static void tell(const struct world *world, struct forecast *out)
{
    out->replicas = room(world->arena, world->courses_count, sizeof(*out->replicas));
    for (size_t i = 0; i < world->courses_count; i++) {
        const struct course *course = &world->courses[i];
        const bool is_gone = course->is_gone, ran = course->before[0] != '\0';
        struct forecast_replica row = {.name = course->now.name,
                                       .before = course->before,
                                       .after = is_gone ? "" : join(world->arena, &course->now),
                                       .reason = is_gone ? "" : course->now.reason,
                                       .fetch_bytes = is_gone ? 0 : fetch_bytes(world, &course->now)};
        const bool runs = row.after[0] != '\0', is_same = strcmp(row.before, row.after) == 0;
        row.fate = is_gone    ? FORECAST_STOPS
                   : !runs    ? FORECAST_WAITS
                   : !ran     ? FORECAST_STARTS
                   : !is_same ? FORECAST_MOVES
                              : FORECAST_RESTARTS;
        const bool restarts =
            course->is_anew && !is_gone && !find_version(world, course->now.model, course->now.version)->is_former;
        if ((is_gone && ran) || (!is_gone && (!runs || !is_same || restarts))) {
            out->replicas[out->replicas_count++] = row;
        }
    }
    qsort(out->replicas, out->replicas_count, sizeof(*out->replicas), compare_replicas);
}

void forecast_make(const struct proto_fleet *state, const struct forecast_disks *disks,
                   const struct forecast_wish *wish, struct forecast *out)
{
    *out = (struct forecast){0};
    arena_init(&out->arena, ARENA_BYTES);
    buf_init(&out->cuts_off, ARENA_BYTES);
    struct world world = {
        .out = out, .arena = &out->arena, .disks = disks, .courses = mem_new_array(struct course, RECORDS_MAX)};
    world.level = state->level;
    const size_t versions_max = state->models_count + state->formers_count + wish->models_count;
    world.models = room(world.arena, versions_max, sizeof(*world.models));
    world.cargoes = room(world.arena, versions_max, sizeof(*world.cargoes));
    map_init(&world.by_name, RECORDS_MAX);
    world.replicas = mem_new_array(struct place_replica, RECORDS_MAX);
    world.tenants = forecast_tenants_open(state, disks, wish);
    take_nodes(&world, state->nodes, state->nodes_count);
    out->nodes = room(&out->arena, world.nodes_count, sizeof(*out->nodes));
    for (size_t i = 0; i < world.nodes_count; i++) {
        out->nodes[out->nodes_count++] =
            (struct forecast_node){.name = world.nodes[i].name, .memory_bytes = world.nodes[i].memory_bytes};
    }
    take_replicas(&world, state);
    take_models(&world, state->models, state->models_count, false);
    take_models(&world, state->formers, state->formers_count, true);
    add_memory(&world, out, false);
    (void)look(&world);
    world.nodes_count = world.models_count = world.cargoes_count = 0;
    take_nodes(&world, wish->nodes, state->nodes_count);
    take_models(&world, state->formers, state->formers_count, true);
    for (size_t i = 0; i < wish->models_count; i++) {
        take_wish(&world, state, &wish->models[i], bytes_equal(wish->models[i].name, wish->renewed));
    }
    qsort(world.models, world.models_count, sizeof(*world.models), compare_models);
    char lacks_spare[PLACE_REASON_MAX + 1] = "";
    run_rollouts(&world, state, wish);
    run_ahead(&world, lacks_spare);
    out->lacks_spare = copy(world.arena, bytes_of_text(lacks_spare));
    add_memory(&world, out, true);
    for (size_t i = 0; i < wish->models_count; i++) {
        warn_of_pending(&world, state, &wish->models[i]);
    }
    merge_successors(&world, true);
    merge_successors(&world, false);
    tell(&world, out);
    forecast_tenants_close(world.tenants, out);
    allowed_fleet_free(&world.allowed);
    mem_free(world.replicas);
    map_free(&world.by_name);
    mem_free(world.courses);
}
