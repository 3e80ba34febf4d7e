/* world: see world.h. */
#include "tests/cluster/check/world.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"

enum { LOAD_TICKS = 3, SIGHT_TICKS = 3, CRASH_TICKS = 2, PATIENCE_TICKS = 8, STEPS_PER_TICK = 6, ACTIONS_MAX = 32 };
enum { TURN_US = 600000000, TURN_EPOCH = 2, IDLE_MAX = 1 << 18 };
enum news { STILL = 0, TICKING = 1, CHANGED = 2 };

static const char *const node_names[] = {"n1", "n2", "n3"}, *const model_names[] = {"a", "b"};
static const char *const region_labels[] = {"region=eu", "region=us"};
static char reasons[UINT8_MAX][PLACE_REASON_MAX + 1];

static uint8_t intern(const char *reason)
{
    uint8_t i = 1;
    while (reasons[i][0] != '\0' && strcmp(reasons[i], reason) != 0) {
        i++;
        CHECK(i < UINT8_MAX);
    }
    memcpy(reasons[i], reason, strlen(reason));
    return i;
}

static const char *name_of(int model, int number)
{
    static char names[MODELS][2 * REPLICAS_MAX][16];
    if (number > 0 && names[model][number][0] == '\0') {
        snprintf(names[model][number], sizeof(names[0][0]), "%c/%d", 'a' + model, number);
    }
    return names[model][number];
}

int world_stages_on(const struct replica *replica, int node)
{
    return (replica->stages > 0 && replica->nodes[0] == node) + (replica->stages > 1 && replica->nodes[1] == node);
}

bool world_is_unreachable(const struct world *world, const struct replica *replica)
{
    return replica->state == READY && world->nodes[replica->nodes[0]].is_walled && replica->fault_ticks >= SIGHT_TICKS;
}

bool world_is_changing(const struct world *world, int model)
{
    bool is = world->models[model].on_trial;
    EACH_REPLICA (r, world) {
        is |= r->model == model && r->version != world->models[model].version;
    }
    return is;
}

void world_print(const struct world *world)
{
    static const char *const states[] = {"pending", "loading", "ready", "lost"};
    EACH_REPLICA (r, world) {
        printf("      = %s v%d %s", name_of(r->model, r->number), r->version, states[r->state]);
        for (int i = 0; i < r->stages; i++) {
            printf(" %s", node_names[r->nodes[i]]);
        }
        printf("%s%s%s%s%s%s\n", r->leaves ? " leaving" : "", r->is_retired ? " retired" : "",
               world_is_unreachable(world, r) ? " unreachable" : "", r->crashes ? " crashing" : "",
               r->instead_of != 0 ? " for " : "", name_of(r->model, r->instead_of));
    }
}

/* ---- the state machine ------------------------------------------------------------------------------------------- */

static struct replica *find(struct world *world, const char *name)
{
    EACH_REPLICA (r, world) {
        if (strcmp(name_of(r->model, r->number), name) == 0) {
            return r;
        }
    }
    return NULL;
}

static void forget(struct world *world, struct replica *gone)
{
    EACH_REPLICA (r, world) {
        r->instead_of = r->model == gone->model && r->instead_of == gone->number ? gone->instead_of : r->instead_of;
    }
    world->count--;
    memmove(gone, gone + 1, (size_t)(world->replicas + world->count - gone) * sizeof(*gone));
    world->replicas[world->count] = (struct replica){0};
}

void world_switch(struct world *world, int model, uint8_t version)
{
    struct model *of = &world->models[model];
    for (int i = world->count; i-- > 0;) {
        struct replica *r = &world->replicas[i];
        if (r->model == model && r->version == of->version && (of->on_trial ? r->state != READY : r->stages == 0)) {
            forget(world, r);
        }
    }
    of->version = version;
    memset(of->warm, 0, sizeof(of->warm));
}

void world_withdraw(struct world *world, int model)
{
    struct model *of = &world->models[model];
    EACH_REPLICA (r, world) {
        r->is_retired |= r->model == model && r->version == of->version && of->in_rollout;
        r->is_retired &= r->model != model || r->version != of->fallback;
    }
    world_switch(world, model, of->fallback);
    of->on_trial = of->in_rollout = false;
}

static void put(struct world *world, const struct place_action *action, struct replica *at)
{
    const struct replica *before = find(world, action->instead_of);
    struct replica fresh = {.model = (uint8_t)(action->model[0] - 'a'),
                            .number = (uint8_t)strtol(action->replica + 2, NULL, 10),
                            .instead_of = before != NULL ? before->number : 0,
                            .version = (uint8_t)action->version,
                            .state = action->kind == PLACE_PUT ? LOADING : PENDING,
                            .stages = (uint8_t)action->nodes_count,
                            .reason = action->kind == PLACE_PUT ? 0 : intern(action->reason),
                            .has_turn = action->kind == PLACE_PUT};
    for (int i = 0; i < fresh.stages; i++) {
        fresh.nodes[i] = (uint8_t)(action->nodes[i][1] - '1');
        fresh.gpus[i] = (uint8_t)action->devices[i];
        world->models[fresh.model].warm[fresh.nodes[i]] &= (uint8_t)~fresh.gpus[i];
    }
    if (at != NULL) {
        CHECK(at->version == fresh.version);
        fresh.instead_of = at->instead_of;
        fresh.is_retired = at->is_retired;
    } else {
        at = world->replicas + world->count++;
        for (; at > world->replicas && (at[-1].model << 8 | at[-1].number) > (fresh.model << 8 | fresh.number); at--) {
            *at = at[-1];
        }
    }
    *at = fresh;
}

/* False: the state machine would refuse it. */
static bool apply(struct world *world, const struct place_action *action)
{
    struct replica *replica = find(world, action->replica);
    struct model *model = &world->models[action->model[0] - 'a'];
    switch (action->kind) {
    case PLACE_PUT:
    case PLACE_PEND:
        put(world, action, replica);
        return (replica != NULL) == (action->expected_epoch != 0);
    case PLACE_REST:
        model->rest = model->rest == AT_ZERO ? AT_ZERO : FINISHING;
        return true;
    case PLACE_YIELD:
        return true;
    case PLACE_WAKE:
        world->nodes[action->nodes[0][1] - '1'].sleep = PLACE_WAKING;
        return true;
    case PLACE_PROMOTE:
        model->on_trial = false;
        return !model->in_rollout;
    case PLACE_WITHDRAW:
        world_withdraw(world, action->model[0] - 'a');
        return true;
    default:
        break;
    }
    if (replica == NULL || (action->kind == PLACE_RETIRE && replica->version == model->version)) {
        return false;
    }
    if (action->kind == PLACE_LEAVE && model->keeps_warm && replica->version == model->version) {
        model->warm[replica->nodes[0]] |= replica->gpus[0];
    }
    replica->leaves |= action->kind == PLACE_LEAVE;
    replica->is_retired |= action->kind == PLACE_RETIRE;
    if (action->kind == PLACE_REMOVE) {
        forget(world, replica);
    }
    return true;
}

/* ---- the control loop -------------------------------------------------------------------------------------------- */

static struct place_node tell_node(const struct world *world, int index)
{
    static const uint64_t gpu_bytes[] = {(uint64_t)GPU_GIB << 30, (uint64_t)GPU_GIB << 30};
    static struct labels labels[NODES];
    const struct node *node = &world->nodes[index];
    if (labels[index].count == 0) {
        (void)labels_set(&labels[index], bytes_of_text(region_labels[world_region(index)]));
    }
    return (struct place_node){
        .name = node_names[index],
        .usable = !node->is_down && !node->drains,
        .down = node->is_down,
        .drains = node->drains,
        .memory_bytes = (uint64_t)node->gib << 30,
        .labels = &labels[index],
        .device_bytes = gpu_bytes,
        .devices_count = node->gpus,
        .marks = {.out = node->bad_gpus, .warm = world->models[0].warm[index] | world->models[1].warm[index]},
        .fault = node->fault,
        .has_auto_power = node->has_auto_power,
        .sleep = node->sleep};
}

/* False: that version is gone. */
static bool tell_version(const struct world *world, int index, int version, const struct place_rules *rules,
                         struct place_model *out)
{
    const struct model *model = &world->models[index];
    const bool is_current = version == model->version, is_fallback = model->on_trial && version == model->fallback;
    bool exists = is_current || is_fallback, is_used = is_current;
    EACH_REPLICA (r, world) {
        exists |= r->model == index && r->version == version;
        is_used |= r->model == index && r->version == version && r->state == READY && !r->leaves && !r->is_retired;
    }
    *out = (struct place_model){.name = model_names[index],
                                .replicas = is_current && model->in_rollout ? 1 : model->wanted,
                                .memory_bytes = (uint64_t)model->gib[version] * model->stages << 30,
                                .gpu_bytes = model->shares_gpus ? (uint64_t)model->gib[version] << 30 : 0,
                                .stages = model->stages,
                                .keeps_room = is_current && model->keeps_room,
                                .rules = rules->count > 0 ? rules : NULL,
                                .version = (uint64_t)version,
                                .weights = (uint64_t)version,
                                .on_trial = is_current && model->on_trial,
                                .is_waking = is_current && model->on_trial && model->rest == WAKING,
                                .is_compared = model->in_rollout && (is_current || is_fallback),
                                .is_former = !is_current,
                                .is_unused = !is_used};
    if (is_current) {
        out->replicas = model->rest == AT_ZERO ? 0 : out->replicas;
        out->standing = (struct place_standing){.has_range = model->has_range,
                                                .replicas_min = model->minimum,
                                                .priority = model->priority,
                                                .rests = model->rest == FINISHING || model->rest == AT_ZERO,
                                                .stays_us = model->has_turn ? TURN_US : 0,
                                                .turn_us = TURN_US,
                                                .start_us = model->keeps_warm ? TURN_US / 5 : 0,
                                                .switch_us = model->keeps_warm,
                                                .has_unconfined = true,
                                                .newest_epoch = TURN_EPOCH,
                                                .newest_stays_us = TURN_US};
    }
    return exists;
}

static struct place_replica tell_replica(const struct world *world, const struct replica *r)
{
    const struct model *model = &world->models[r->model];
    const bool is_unreachable = world_is_unreachable(world, r);
    const bool has_failed = r->state == LOADING && r->load_ticks == LOAD_TICKS;
    const bool is_hopeless = has_failed || (is_unreachable && r->fault_ticks == PATIENCE_TICKS);
    const bool is_sick = r->crashes && world->nodes[r->nodes[0]].fault >= PLACE_SICK;
    const enum sickness_grade health = is_sick ? SICKNESS_DOUBTED + r->is_broken : SICKNESS_SOUND;
    return (struct place_replica){
        .name = name_of(r->model, r->number),
        .model = model_names[r->model],
        .nodes = {node_names[r->nodes[0]], node_names[r->nodes[1]]},
        .devices = {r->gpus[0], r->gpus[1]},
        .nodes_count = r->stages,
        .reason = reasons[r->reason],
        .instead_of = name_of(r->model, r->instead_of),
        .serves = r->state == READY && r->was_reached && !is_unreachable,
        .may_have_streams = r->state == READY && !is_unreachable,
        .is_lost = r->state == LOST,
        .may_return = r->state == LOST && r->was_reached && !r->is_retired && r->stages == 1,
        .is_starting = r->state == LOADING && !has_failed,
        .is_out = is_unreachable || has_failed,
        .leaving = r->leaves,
        .ended = r->has_ended,
        .retry.is_starting = r->state == LOADING,
        .health = is_unreachable ? SICKNESS_UNREACHED : health,
        .epoch = r->has_turn ? TURN_EPOCH : 1,
        .version = r->version,
        .is_retired = r->is_retired,
        .is_idle = r->is_idle,
        .failure = model->on_trial && r->version == model->version && is_hopeless ? "it failed" : NULL};
}

static size_t plan(const struct world *world, struct place_action *actions)
{
    struct place_node nodes[NODES];
    struct place_model models[MODELS * VERSIONS_MAX];
    struct place_replica replicas[REPLICAS_MAX];
    struct place_rules rules[MODELS] = {0};
    uint64_t warm[MODELS][NODES];
    struct place_input input = {.nodes = nodes,
                                .nodes_count = NODES,
                                .models = models,
                                .models_count = MODELS,
                                .replicas = replicas,
                                .replicas_max = REPLICAS_MAX,
                                .knows_nodes = true};
    for (int i = 0; i < NODES; i++) {
        nodes[i] = tell_node(world, i);
    }
    for (int i = 0; i < MODELS; i++) {
        const struct model *model = &world->models[i];
        for (int j = 0; j < model->regions_count; j++) {
            rules[i].recent |= place_rules_add(&rules[i], region_labels[model->regions[j]], true);
        }
        (void)tell_version(world, i, model->version, &rules[i], &models[i]);
        for (int node = 0; node < NODES; node++) {
            warm[i][node] = model->warm[node];
        }
        models[i].warm = warm[i];
        for (int version = 0; version <= model->newest; version++) {
            input.models_count +=
                version != model->version && tell_version(world, i, version, &rules[i], &models[input.models_count]);
        }
    }
    EACH_REPLICA (r, world) {
        replicas[input.replicas_count++] = tell_replica(world, r);
    }
    return place_step(&input, actions, ACTIONS_MAX);
}

/* Most calls find nothing to do, in a world that differs from an earlier one only in what the planner can't see. */
static size_t plan_unless_idle(const struct world *world, struct place_action *actions)
{
    static uint64_t idle[IDLE_MAX];
    struct world visible = *world;
    EACH_REPLICA (r, &visible) {
        r->fault_ticks = world_is_unreachable(world, r) ? 1 + (r->fault_ticks == PATIENCE_TICKS) : 0;
        r->load_ticks = r->load_ticks == LOAD_TICKS;
    }
    for (int i = 0; i < NODES; i++) {
        visible.nodes[i].is_walled = visible.nodes[i].is_plagued = false;
    }
    const uint64_t hash = hash_xx64(&visible, sizeof(visible), 0);
    const size_t count = idle[hash % IDLE_MAX] == hash ? 0 : plan(world, actions);
    idle[hash % IDLE_MAX] = count == 0 ? hash : idle[hash % IDLE_MAX];
    return count;
}

/* False: the planner had nothing to do. */
static bool step(struct world *world, bool prints)
{
    static const char *const kinds[] = {"put",  "pend", "leave",  "remove",  "yield",
                                        "rest", "wake", "retire", "promote", "withdraw"};
    static struct place_action actions[ACTIONS_MAX];
    const size_t count = plan_unless_idle(world, actions);
    const struct world before = *world;
    bool gave_way[MODELS] = {0};
    for (const struct place_action *action = actions; action < actions + count; action++) {
        if (prints) {
            printf("      %s %s v%d %s%.60s\n", kinds[action->kind],
                   action->replica[0] != '\0' ? action->replica : action->model, (int)action->version, action->nodes[0],
                   action->reason);
        }
        gave_way[action->model[0] - 'a'] |= action->kind == PLACE_YIELD || action->kind == PLACE_REST;
        world->broken |= apply(world, action) ? 0 : 1 << SETTLES;
    }
    world->broken |= (uint8_t)(count > 0 ? invariants_of_step(&before, world, gave_way) : 0);
    return count > 0;
}

/* ---- time -------------------------------------------------------------------------------------------------------- */

static enum news detect_faults(struct world *world, struct replica *r)
{
    struct node *node = &world->nodes[r->nodes[0]];
    const uint8_t blame = world->is_mild ? PLACE_SICK : PLACE_CRASHES;
    if (node->is_walled) {
        node->fault = r->fault_ticks + 1 >= SIGHT_TICKS ? PLACE_UNREACHABLE : node->fault;
        if (r->fault_ticks == PATIENCE_TICKS) {
            return STILL;
        }
        r->fault_ticks++;
        return r->fault_ticks == SIGHT_TICKS || r->fault_ticks == PATIENCE_TICKS ? CHANGED : TICKING;
    }
    if (!r->was_reached || (r->fault_ticks > 0 && !node->is_plagued)) {
        node->fault = node->fault == blame ? blame : PLACE_SOUND;
        r->fault_ticks = 0;
        r->was_reached = true;
        return CHANGED;
    }
    if (!node->is_plagued || r->is_retired || (r->crashes && r->is_broken != world->is_mild && node->fault == blame)) {
        return STILL;
    }
    if (++r->fault_ticks < CRASH_TICKS) {
        return TICKING;
    }
    r->is_broken = r->crashes && !world->is_mild;
    r->crashes = true;
    r->fault_ticks = CRASH_TICKS;
    node->fault = blame;
    return CHANGED;
}

static enum news tick_replica(struct world *world, struct replica *r)
{
    const bool is_down = world->nodes[r->nodes[0]].is_down || world->nodes[r->nodes[r->stages - 1]].is_down;
    if (r->is_idle != r->is_retired || r->has_ended != r->leaves) {
        r->is_idle = r->is_retired;
        r->has_ended = r->leaves;
        r->state = is_down ? LOST : r->state;
        return CHANGED;
    }
    if (is_down != (r->state == LOST)) {
        r->state = is_down ? LOST : LOADING;
        r->was_reached &= is_down;
        r->load_ticks = r->fault_ticks = 0;
        return CHANGED;
    }
    if (r->state == LOADING && r->load_ticks < LOAD_TICKS) {
        if (++r->load_ticks < LOAD_TICKS) {
            return TICKING;
        }
        if (world->models[r->model].is_broken[r->version]) {
            return CHANGED;
        }
        r->state = READY;
        (void)detect_faults(world, r);
        return CHANGED;
    }
    return r->state == READY ? detect_faults(world, r) : STILL;
}

static enum news tick_node(struct world *world, int index)
{
    struct node *node = &world->nodes[index];
    const struct node was = *node;
    bool has_witness = false;
    EACH_REPLICA (r, world) {
        has_witness |= r->nodes[0] == index && world_is_unreachable(world, r);
    }
    node->fault = node->fault == PLACE_UNREACHABLE && !has_witness ? PLACE_WAS_UNREACHABLE : node->fault;
    node->sleep = node->sleep == PLACE_WAKING ? PLACE_AWAKE : node->sleep;
    return node->fault != was.fault || node->sleep != was.sleep ? CHANGED : STILL;
}

static enum news tick_model(struct world *world, int index)
{
    struct model *model = &world->models[index];
    bool runs = false, is_ready = false;
    EACH_REPLICA (r, world) {
        runs |= r->model == index && (r->state == LOADING || r->state == READY);
        is_ready |= r->model == index && r->state == READY && !r->leaves;
    }
    const bool moves_on[] = {[AWAKE] = false, [FINISHING] = true, [AT_ZERO] = !runs, [WAKING] = is_ready};
    model->has_turn |= !is_ready;
    if (!moves_on[model->rest]) {
        return STILL;
    }
    model->rest = model->rest == WAKING ? AWAKE : model->rest + 1;
    return CHANGED;
}

bool world_run(struct world *world, int ticks, bool prints)
{
    bool is_due = true;
    for (int tick = 0; tick < ticks; tick++) {
        unsigned news = STILL;
        EACH_REPLICA (r, world) {
            news |= r->stages > 0 ? tick_replica(world, r) : STILL;
        }
        for (int i = 0; i < NODES; i++) {
            news |= tick_node(world, i);
        }
        for (int i = 0; i < MODELS; i++) {
            news |= tick_model(world, i);
        }
        is_due |= (news & CHANGED) != 0;
        for (int i = 0; i < STEPS_PER_TICK && is_due; i++) {
            is_due = step(world, prints);
            news |= is_due ? CHANGED : STILL;
        }
        if (news == STILL) {
            return true;
        }
    }
    return false;
}
