/* features: see oracles.h. */
#include <string.h>

#include "base/check.h"
#include "coordinator/state/fsm_table.h"
#include "proto/settings.h"
#include "tests/cluster/oracles.h"
#include "tests/cluster/verdict.h"

enum { BACKLOG = 8 /* requests */, GROW_S = 20, SHRINK_AFTER_S = 300, SHRINK_S = 90, REST_S = 30, RECOVER_S = 100 };

/* A model at the last look. */
struct before {
    char name[FSM_NAME_MAX + 1];
    uint64_t replicas;
    uint64_t steady_us; /* since then it has had all its replicas, without a fault, a command or a change */
    uint64_t coped_us;  /* when it last had no backlog */
    bool had_spare;
};

static struct fsm_table models;

static bool is_undisturbed(void)
{
    bool is = faults_calm_us() > ORACLES_SETTLE_US && cluster_state()->formers.count == 0;
    EACH_MACHINE (machine) {
        is &= faults_is_fit(machine);
    }
    return is;
}

static bool has_backlog(const struct fsm_model *model)
{
    size_t waiting = 0;
    CLUSTER_EACH (client_request, request, clients.open) {
        const bool is_plain =
            request->client != NULL && !request->tenant->was_limited && request->tenant->within[0] == '\0';
        waiting += is_plain && request->call.first_us == 0 && strcmp(request->client->model, model->name) == 0;
    }
    return waiting >= BACKLOG;
}

static void check_size(const struct fsm_model *model, struct before *before)
{
    const struct proto_view_model scheduled = placement_as_scheduled(*model->spec);
    const struct proto_view_model *spec = &scheduled;
    const struct fsm_table replicas = fsm_replicas_of(cluster_state(), model->name);
    bool is_steady = is_undisturbed() && settings_scale(spec) && spec->rest == PROTO_REST_AWAKE &&
                     spec->replicas == before->replicas;
    bool has_regions = false;
    CLUSTER_EACH (fsm_replica, replica, replicas) {
        is_steady &= replica->state == PROTO_REPLICA_READY;
    }
    CLUSTER_EACH (tenant, tenant, clients.tenants) {
        has_regions |= tenant->within[0] != '\0';
    }
    before->replicas = spec->replicas;
    before->steady_us = is_steady && oracles_quiet_us() > 0 ? before->steady_us : os.now_us;
    before->coped_us = has_backlog(model) ? MAX_OF(before->coped_us, before->steady_us) : os.now_us;
    PROMISE("scales", spec->replicas == spec->replicas_max || os.now_us - before->coped_us < GROW_S * OS_SECOND,
            "%s has had a backlog for %d s, and does not grow", model->name, GROW_S);
    PROMISE("scales",
            spec->schedule.length == 0 || os.now_us - before->steady_us < GROW_S * OS_SECOND ||
                spec->replicas >= spec->replicas_min,
            "%s has fewer replicas than its schedule asks for", model->name);
    const uint64_t idle_s = MIN_OF(oracles_unused_us(model->name), os.now_us - before->steady_us) / OS_SECOND;
    const uint64_t shrink_s =
        (spec->shrink_after_s != 0 ? spec->shrink_after_s : SHRINK_AFTER_S) + spec->start_ms / 1000 + SHRINK_S;
    PROMISE("scales", idle_s < shrink_s || has_regions || spec->replicas == settings_replicas_floor(spec),
            "%s is idle, and does not shrink", model->name);
    PROMISE("scales",
            idle_s < (spec->idle_s != 0 ? spec->idle_s : SETTING_IDLE_S) + REST_S || !settings_may_rest(spec) ||
                clients.batches.count > 0,
            "%s is idle, and does not scale to zero", model->name);
}

static void check_gates(const struct fsm_model *model)
{
    const struct fsm_rollout *rollout = fsm_rollout(cluster_state(), model->name);
    const bool is_worse = strstr((const char *)model->spec->path.data, SIMULATED_WORSE) != NULL;
    for (size_t i = 0; rollout != NULL && rollout->version == model->spec->version && i <= rollout->state.at; i++) {
        const struct rollout_step *step = &rollout->state.steps[i];
        const bool reads_answers = (step->phase == ROLLOUT_SHADOW && rollout->min_top1[0] != '\0') ||
                                   step->phase == ROLLOUT_CANARY || step->phase == ROLLOUT_GOLDEN;
        PROMISE("gated", step->outcome != ROLLOUT_FAILED || model->spec->on_trial,
                "%s has failed a gate, and was promoted", model->name);
        PROMISE("gated", step->outcome != ROLLOUT_PASSED || !reads_answers || !is_worse,
                "%s gives empty answers, and has passed a gate", model->name);
    }
}

/* Whether a CPU node without a replica of the model has room for one, within that share of its memory. */
static bool has_spare(const struct fsm_model *model, uint64_t eighths)
{
    const struct fsm *state = cluster_state();
    bool has = false;
    CLUSTER_EACH (fsm_node, node, state->nodes) {
        const struct fsm_table replicas = fsm_replicas_on(state, node->name);
        uint64_t bytes = settings_memory_bytes(model->spec);
        CLUSTER_EACH (fsm_replica, replica, replicas) {
            const struct fsm_model *other = fsm_replica_model(state, replica);
            bytes += other == model || other == NULL ? node->memory_bytes
                                                     : !replica->leaving * settings_memory_bytes(other->spec);
        }
        has |= labels_have(&node->labels, &model->on) && bytes <= node->memory_bytes / 8 * eighths;
    }
    return has;
}

/* Moves and other such models may take the room, and so it is judged only without them. */
static void check_spare(const struct fsm_model *model, struct before *before, uint64_t known_index)
{
    bool is_judged = model->spec->keeps_room && model->spec->changed_index <= known_index && is_undisturbed(),
         runs = false;
    const char *newcomer = NULL;
    CLUSTER_EACH (fsm_node, node, cluster_state()->nodes) {
        is_judged &= node->wish == PROTO_WISH_OPEN && node->devices_count + node->copies == 0;
    }
    CLUSTER_EACH (fsm_replica, replica, cluster_state()->replicas) {
        const struct fsm_model *other = is_judged ? fsm_replica_model(cluster_state(), replica) : NULL;
        is_judged &= other != NULL && replica->instead_of[0] == '\0' && (other == model || !other->spec->keeps_room);
        runs |= other == model && replica->state == PROTO_REPLICA_READY && !replica->leaving;
        newcomer = replica->epoch > known_index && replica->stages_count > 0 ? replica->name : newcomer;
    }
    PROMISE("spare", !(is_judged && runs && before->had_spare) || newcomer == NULL || has_spare(model, 8),
            "%s has taken the room that %s needs after the loss of a node", newcomer, model->name);
    before->had_spare = is_judged && runs && has_spare(model, 7);
}

/* Two wrong replicas can outvote a sound one, and one can dispute it. Probes may be lost where the network or the node has another fault. */
static void check_verdict(const struct fsm_replica *replica)
{
    const enum sickness sickness = replica->verdict.sickness;
    if (!sickness_rules[sickness].is_found_by_routers || replica->state != PROTO_REPLICA_READY) {
        return;
    }
    const struct machine *node = cluster_machine(fsm_replica_node(replica));
    const uint64_t cause_us =
        MAX_OF(node->ailed_us, sickness == SICKNESS_FAILING ? MAX_OF(node->struck_us, faults.lossy_us) : 0);
    unsigned ailing = 0;
    EACH_MACHINE (machine) {
        ailing += machine->ailed_us != 0;
    }
    const bool may_be_sound = sickness == SICKNESS_DISPUTED ? ailing > 0 : ailing > 1 && sickness == SICKNESS_WRONG;
    PROMISE("sick", cause_us != 0 || may_be_sound, "%s is sound, and is called %s: %s", replica->name,
            sickness_rules[sickness].name, replica->verdict.evidence);
    PROMISE("sick", !is_undisturbed() || faults_calm_us() < RECOVER_S * OS_SECOND,
            "%s has long recovered, and is still called %s", replica->name, sickness_rules[sickness].name);
}

void features_look(void)
{
    static uint64_t known_index;
    CLUSTER_EACH (fsm_model, model, cluster_state()->models) {
        struct before *before = fsm_table_put(&models, model->name, sizeof(*before));
        check_size(model, before);
        check_gates(model);
        check_spare(model, before, known_index);
    }
    CLUSTER_EACH (fsm_replica, replica, cluster_state()->replicas) {
        check_verdict(replica);
    }
    known_index = cluster_state()->index;
}
