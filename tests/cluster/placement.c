/* placement: see oracles.h. Where the manual leaves the cluster a choice, the answer is no. */
#include <string.h>

#include "base/check.h"
#include "proto/schedule.h"
#include "proto/settings.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/verdict.h"

enum { MOVE_S = 60, STARTS_PER_MINUTE_MAX = 100, CRASHES_MAX = 6 };

bool placement_answers_to(const struct fsm_model *model, const char *name)
{
    return strcmp(model->name, name) == 0 ||
           settings_names_have(model->spec->aliases, model->spec->aliases_count, bytes_of_text(name));
}

bool placement_runs_on(const char *name, const char *model)
{
    CLUSTER_EACH (fsm_model, named, cluster_state()->models) {
        if (placement_answers_to(named, name) && strcmp(fsm_host(cluster_state(), named->name), model) == 0) {
            return true;
        }
    }
    return false;
}

/* The windows of scripts last all week. */
struct proto_view_model placement_as_scheduled(struct proto_view_model spec)
{
    struct schedule schedule;
    if (schedule_read(spec.schedule, &schedule) == NULL) {
        spec.replicas_min = schedule.windows[0].range.least;
        spec.replicas_max = schedule.windows[0].range.most;
    }
    return spec;
}

/* By docs/guides/scale/scaling.md. Neither may be changing, except for the other's rollout. */
static bool gives_way(const struct fsm_model *other, const struct fsm_model *model)
{
    const bool has_rollout = fsm_rollout_of_trial(cluster_state(), other->spec) != NULL;
    CLUSTER_EACH (fsm_model, former, cluster_state()->formers) {
        const char *host = fsm_host(cluster_state(), (const char *)former->spec->name.data);
        if (strcmp(host, model->name) == 0 ||
            (strcmp(host, other->name) == 0 && !(has_rollout && former->spec->version == other->spec->fallback))) {
            return false;
        }
    }
    return settings_may_rest(other->spec) && placement_as_scheduled(*other->spec).replicas_min == 0 &&
           (!settings_may_rest(model->spec) || other->spec->priority < model->spec->priority);
}

/* The model was preempted for this replica, which has no working node until that room is free. */
static bool waits_for_room_of(const struct fsm_replica *replica, const struct fsm_model *model)
{
    return bytes_is(model->spec->gave_way_to, replica->model) && settings_may_rest(model->spec) &&
           (replica->stages_count == 0 || !faults_is_fit(cluster_machine(fsm_replica_node(replica))));
}

static uint64_t bad_gpus(const struct fsm_node *node)
{
    const struct os_host *host = cluster_process(node->name)->host;
    uint64_t bad = host->sick_gpus | host->broken_gpus;
    for (size_t i = 0; i < node->devices_count; i++) {
        bad |= (uint64_t)(node->devices[i].cordon != PROTO_CORDON_NONE) << i;
    }
    return bad;
}

/* A good one that only `model` uses (NULL: nobody), or the node needs none. */
static bool has_gpu(const struct fsm_node *node, const struct fsm_model *model)
{
    uint64_t taken = bad_gpus(node);
    CLUSTER_EACH (fsm_replica, replica, cluster_state()->replicas) {
        const bool is_own = model != NULL && !model->spec->on_trial && strcmp(replica->model, model->name) == 0;
        taken |= fsm_replica_is_on(replica, node->name) && !is_own ? replica->stages[0].devices : 0;
    }
    return node->devices_count == 0 || (!node->unfit && (size_t)__builtin_popcountll(taken) < node->devices_count);
}

static bool has_room(const struct fsm_node *node, const struct fsm_model *model, enum placement kind)
{
    const struct fsm *state = cluster_state();
    uint64_t bytes = settings_memory_bytes(model->spec);
    CLUSTER_EACH (fsm_model, former, state->formers) { /* that version may be the one for clients */
        bytes = bytes_equal(former->spec->name, model->spec->name) ? MAX_OF(bytes, settings_memory_bytes(former->spec))
                                                                   : bytes;
    }
    CLUSTER_EACH (fsm_replica, replica, state->replicas) {
        const struct fsm_model *other = fsm_model(state, replica->model), *version = fsm_replica_model(state, replica);
        if (other != model && other != NULL && (other->spec->keeps_room || waits_for_room_of(replica, model))) {
            return false;
        }
        const bool leaves = other == NULL || (other == model && !model->spec->on_trial) ||
                            (kind == PLACEMENT_BY_RIGHT && other != model && gives_way(other, model));
        bytes += fsm_replica_is_on(replica, node->name) && !leaves ? settings_memory_bytes(version->spec) : 0;
    }
    return bytes <= node->memory_bytes / 8 * 7 && has_gpu(node, model);
}

/* A fixed number that came with a version on trial is that version's alone. */
static uint64_t most_replicas_for_clients(const struct fsm_model *model)
{
    const struct proto_view_model *spec = model->spec;
    const struct fsm_model *old = spec->on_trial ? fsm_version(cluster_state(), model->name, spec->fallback) : NULL;
    return old != NULL && spec->replicas_max == 0 ? old->spec->replicas : settings_replicas_max(spec);
}

/* Clients of another region have used it, and it may have only one replica. Their claim ends when it rests. */
static bool is_contested(const struct fsm_model *model, const char *within)
{
    bool is_wanted = oracles_is_used_outside(model->name, within);
    for (size_t i = 0; i < clients.all.count; i++) {
        const struct client *client = clients.all.items[i];
        const char *other = client->tenant->within;
        const bool has_left = settings_may_rest(model->spec) && model->spec->idle_s != 0 &&
                              !oracles_has_answered(model->name, 2 * model->spec->idle_s * OS_SECOND) &&
                              client->every_us == 0 && cluster_state()->formers.count == 0;
        is_wanted |= !has_left && other[0] != '\0' && strcmp(other, within) != 0 &&
                     placement_runs_on(client->model, model->name);
    }
    return is_wanted && within[0] != '\0' && most_replicas_for_clients(model) < 2;
}

bool placement_is_for_clients(const struct fsm_replica *replica, const struct fsm_model *model)
{
    return strcmp(replica->model, model->name) == 0 && !replica->leaving && replica->retired_index == 0 &&
           model->spec->rest == PROTO_REST_AWAKE &&
           !(model->spec->on_trial && replica->version == model->spec->version);
}

/* It will serve if its trial passes, even on a cordoned node. */
bool placement_is_on_trial(const struct fsm_replica *replica, const struct fsm_model *model)
{
    return strcmp(replica->model, model->name) == 0 && replica->state == PROTO_REPLICA_READY && !replica->leaving &&
           model->spec->on_trial && replica->version == model->spec->version;
}

static bool has_place(const struct fsm_model *model, const char *within, enum placement kind)
{
    CLUSTER_EACH (fsm_node, node, cluster_state()->nodes) {
        if (!labels_allow(&node->labels, within) ||
            (!faults_is_fit(cluster_machine(node->name)) && kind != PLACEMENT_PERMITTED)) {
            continue;
        }
        CLUSTER_EACH (fsm_replica, replica, cluster_state()->replicas) {
            const bool will_be_ready = kind == PLACEMENT_PERMITTED && replica->state == PROTO_REPLICA_PLACED;
            if (fsm_replica_is_on(replica, node->name) && (replica->state == PROTO_REPLICA_READY || will_be_ready) &&
                (placement_is_for_clients(replica, model) ||
                 (kind == PLACEMENT_PERMITTED && placement_is_on_trial(replica, model))) &&
                (kind != PLACEMENT_PERMITTED || node->wish <= PROTO_WISH_CORDONED)) {
                return true;
            }
        }
        if (kind != PLACEMENT_SERVING && node->wish == PROTO_WISH_OPEN && labels_have(&node->labels, &model->on) &&
            (kind == PLACEMENT_PERMITTED || (!is_contested(model, within) && has_room(node, model, kind)))) {
            return true;
        }
    }
    return false;
}

bool placement_is_visible(const struct fsm_model *model, const char *tenant)
{
    const struct proto_view_model *spec = model->spec;
    const struct fsm_model *host = fsm_model(cluster_state(), fsm_host(cluster_state(), model->name));
    if (spec->tenant.length > 0) {
        return bytes_is(spec->tenant, tenant);
    }
    spec = spec->tenants_count == 0 && host != NULL ? host->spec : spec;
    bool is_listed = spec->tenants_count == 0;
    for (size_t i = 0; i < spec->tenants_count; i++) {
        is_listed |= bytes_is(spec->tenants[i].name, tenant);
    }
    return is_listed;
}

/* A model that never ran may have files that can't. An alias may lead to any of its models. */
bool placement_exists(const char *tenant, const char *model, enum placement kind)
{
    const struct fsm *state = cluster_state();
    const struct fsm_tenant *who = fsm_tenant(state, tenant);
    bool is_known = false;
    CLUSTER_EACH (fsm_model, named, state->models) {
        if (who != NULL && placement_answers_to(named, model)) {
            const struct fsm_model *host = fsm_model(state, fsm_host(state, named->name));
            const bool is_hidden = !placement_is_visible(named, tenant);
            if (host == NULL || is_hidden || !oracles_has_served(named->name) ||
                !has_place(host, fsm_tenant_within(who), kind)) {
                return false;
            }
            is_known = true;
        }
    }
    return is_known;
}

static void check_shares(const struct fsm_replica *replica, const struct fsm_node *node)
{
    const uint64_t whole = node->devices[0].memory_bytes;
    uint64_t bytes = 0;
    CLUSTER_EACH (fsm_replica, other, cluster_state()->replicas) {
        const struct fsm_model *version = fsm_replica_model(cluster_state(), other);
        if (version != NULL && !other->leaving && fsm_replica_is_on(other, node->name) &&
            other->stages[0].devices == replica->stages[0].devices) {
            bytes += version->spec->gpu_memory_mib > 0 ? version->spec->gpu_memory_mib << 20 : whole;
        }
    }
    PROMISE("gpus", bytes <= whole, "the GPU of %s on %s is overbooked", replica->name, node->name);
}

/* Its own node has a good GPU and the memory for a second one, and no rule keeps that off. */
static bool could_move(const struct fsm_replica *replica, const struct fsm_node *node)
{
    const struct fsm_model *model = fsm_replica_model(cluster_state(), replica);
    uint64_t bytes = 0;
    CLUSTER_EACH (fsm_replica, other, cluster_state()->replicas) {
        const struct fsm_model *version = fsm_replica_model(cluster_state(), other);
        if (version == NULL || version->spec->keeps_room) {
            return false;
        }
        bytes += fsm_replica_is_on(other, node->name) ? settings_memory_bytes(version->spec) << (other == replica) : 0;
    }
    return faults_is_fit(cluster_machine(node->name)) && node->state == PROTO_NODE_UP &&
           node->wish == PROTO_WISH_OPEN && node->copies == 0 && has_gpu(node, NULL) &&
           labels_have(&node->labels, &model->on) && bytes <= node->memory_bytes / 8 * 7;
}

void oracles_check_gpus(void)
{
    static uint64_t stuck_epoch, since_us;
    const struct fsm_replica *stuck = NULL;
    CLUSTER_EACH (fsm_replica, replica, cluster_state()->replicas) {
        const struct fsm_node *node = fsm_node(cluster_state(), fsm_replica_node(replica));
        if (node != NULL && replica->stages[0].devices != 0) {
            check_shares(replica, node);
            stuck = (bad_gpus(node) & replica->stages[0].devices) != 0 && could_move(replica, node) ? replica : stuck;
        }
    }
    if (stuck == NULL || stuck->epoch != stuck_epoch || faults_calm_us() < ORACLES_SETTLE_US) {
        stuck_epoch = stuck != NULL ? stuck->epoch : 0;
        since_us = os.now_us;
        return;
    }
    PROMISE("gpus", os.now_us - since_us < MOVE_S * OS_SECOND, "%s stays on a bad GPU of %s, which has a good one",
            stuck->name, fsm_replica_node(stuck));
}

/* Models that take turns or scale start replicas too, but seconds apart. */
void oracles_check_settles(void)
{
    static uint64_t since_us, known_epoch, starts;
    const uint64_t before = known_epoch;
    if (os.now_us - since_us > MIN_OF(MIN_OF(faults_calm_us(), oracles_quiet_us()), 60 * OS_SECOND)) {
        since_us = os.now_us;
        starts = 0;
    }
    CLUSTER_EACH (fsm_replica, replica, cluster_state()->replicas) {
        starts += replica->stages_count > 0 && replica->epoch > before;
        known_epoch = MAX_OF(known_epoch, replica->epoch);
    }
    PROMISE("settles", starts <= STARTS_PER_MINUTE_MAX + cluster_state()->replicas.count,
            "%d replicas were started within a minute, without a fault or a command", (int)starts);
}

/* A node that could take a replica which the model lacks; NULL: it lacks none, or none could. */
static const char *find_unused_room(const struct fsm_model *model)
{
    const struct fsm *state = cluster_state();
    const struct fsm_table replicas = fsm_replicas_of(state, model->name);
    uint64_t count = 0;
    CLUSTER_EACH (fsm_replica, replica, replicas) {
        count += replica->stages_count > 0 && replica->state != PROTO_REPLICA_LOST &&
                 !(cluster_machine(fsm_replica_node(replica))->host.kills_engines && replica->life.exits > CRASHES_MAX);
    }
    CLUSTER_EACH (fsm_node, node, state->nodes) {
        bool is_open = faults_is_fit(cluster_machine(node->name)) && node->wish == PROTO_WISH_OPEN;
        CLUSTER_EACH (fsm_replica, replica, replicas) {
            is_open &= !fsm_replica_is_on(replica, node->name);
        }
        if (count < model->spec->replicas && is_open && labels_have(&node->labels, &model->on) &&
            has_room(node, model, PLACEMENT_FREE)) {
            return node->name;
        }
    }
    return NULL;
}

void oracles_check_fills(void)
{
    const char *status = cluster_shoal("status --all").out;
    const bool is_room_kept = strstr(status, "held out") != NULL || strstr(status, "to give way") != NULL;
    CLUSTER_EACH (fsm_model, model, cluster_state()->models) {
        const struct proto_view_model *spec = model->spec;
        const bool is_steady = !settings_scale(spec) && !spec->on_trial && spec->rest == PROTO_REST_AWAKE;
        const bool is_judged = is_steady && !spec->keeps_room && !is_room_kept && oracles_has_served(model->name);
        const char *node = is_judged ? find_unused_room(model) : NULL;
        PROMISE("fills", node == NULL, "%s lacks a replica, and %s has room for it:\n%s", model->name, node, status);
    }
}
