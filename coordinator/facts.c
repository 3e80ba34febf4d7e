/* facts: see facts.h. */
#include "coordinator/facts.h"

#include <math.h>
#include <string.h>

#include "base/check.h"
#include "base/input/money.h"
#include "base/mem.h"
#include "coordinator/control/control_demand.h"
#include "coordinator/control/control_power.h"
#include "coordinator/control/control_reachable.h"
#include "coordinator/control/control_rest.h"
#include "coordinator/state/fsm_table.h"
#include "proto/settings.h"
#include "sched/placement/place.h"

enum { BUDGETS_MAX = 256 };

static const char *state_of(const struct fsm_node *node)
{
    return node->sleep != PROTO_SLEEP_NONE                                           ? control_sleep_name(node)
           : node->state == PROTO_NODE_DOWN && !node->stopping                       ? "down"
           : node->state == PROTO_NODE_DRAINING || node->wish == PROTO_WISH_DRAINING ? "draining"
           : node->wish == PROTO_WISH_CORDONED                                       ? "cordoned"
           : node->wish == PROTO_WISH_RESTING                                        ? "resting"
                                                                                     : "up";
}

static void count_nodes(const struct fsm *fsm, struct metrics *out)
{
    static const char *const states[] = {"up", "down", "draining", "cordoned", "resting", "asleep", "waking", "stuck"};
    for (size_t i = 0; i < COUNT_OF(states); i++) {
        struct metric *count = metrics_gauge(out, "shoal_nodes", "nodes known to the cluster", "state", states[i]);
        for (size_t j = 0; j < fsm->nodes.count; j++) {
            metric_add(count, strcmp(state_of(FSM_AT(fsm->nodes, fsm_node, j)), states[i]) == 0);
        }
    }
}

static void tell_gpus(const struct fsm *fsm, struct metrics *out)
{
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const struct fsm_node *node = FSM_AT(fsm->nodes, fsm_node, i);
        for (const struct fsm_device *gpu = node->devices; gpu < node->devices + node->devices_count; gpu++) {
            const char *state = gpu->cordon == PROTO_CORDON_OPERATOR ? "cordoned"
                                : gpu->fault[0] != '\0'              ? "unhealthy"
                                                                     : "held";
            const struct metrics_label labels[] = {{"node", node->name}, {"state", state}};
            if (gpu->fault[0] != '\0' || gpu->cordon != PROTO_CORDON_NONE) {
                metric_add(metrics_series(out, METRIC_GAUGE, "shoal_node_gpus_out",
                                          "GPUs that are out of service: unhealthy, held or cordoned", labels, 2),
                           1);
            }
        }
    }
}

/* Alerts need these to tell what is off on purpose from what is broken. */
static void tell_idle(const struct fsm *fsm, struct metrics *out)
{
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const struct fsm_node *node = FSM_AT(fsm->nodes, fsm_node, i);
        const struct metrics_label labels[] = {{"node", node->name}, {"state", control_sleep_name(node)}};
        if (node->sleep != PROTO_SLEEP_NONE) {
            metric_set(metrics_series(out, METRIC_GAUGE, "shoal_node_sleep",
                                      "1 for a node that the leader has powered off: asleep, waking or stuck", labels,
                                      2),
                       1);
        }
    }
    for (size_t i = 0; i < fsm->models.count; i++) {
        const struct fsm_model *model = FSM_AT(fsm->models, fsm_model, i);
        const struct metrics_label labels[] = {
            {"model", model->name}, {"state", model->spec->rest == PROTO_REST_RESTING ? "resting" : "waking"}};
        if (model->spec->rest != PROTO_REST_AWAKE) {
            metric_set(metrics_series(out, METRIC_GAUGE, "shoal_model_rest",
                                      "1 for a model that is scaled to zero: resting or waking", labels, 2),
                       1);
        }
    }
}

/* What nodes cost, where operators have said it. */
static void tell_prices(const struct fsm *fsm, struct metrics *out)
{
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const struct fsm_node *node = FSM_AT(fsm->nodes, fsm_node, i);
        if (node->price_hour != 0) {
            metric_set(metrics_gauge(out, "shoal_node_hour_price",
                                     "hourly price of the node, in the currency of the prices", "node", node->name),
                       (double)node->price_hour / MONEY_UNIT);
        }
    }
}

enum { STATE_UNREACHABLE = PROTO_REPLICA_LOST + 1, STATE_SICK };

static struct metric *replicas(struct metrics *out, const char *model, unsigned state)
{
    static const char *const names[] = {"pending", "starting", "ready",       "draining",
                                        "failed",  "lost",     "unreachable", "sick"};
    const struct metrics_label labels[] = {{"model", model}, {"state", names[state]}};
    return metrics_series(out, METRIC_GAUGE, "shoal_replicas",
                          "replicas per model, by state; pending: no node fits, failed: the engine can't start", labels,
                          2);
}

static void tell_verdict(struct metrics *out, const struct fsm_replica *replica)
{
    struct buf gpus;
    buf_init(&gpus, PLACE_REASON_MAX);
    if (replica->stages[0].devices != 0) {
        control_name_devices(replica->stages[0].devices, &gpus);
    }
    const struct metrics_label labels[] = {{"model", replica->model},
                                           {"replica", replica->name},
                                           {"node", fsm_replica_node(replica)},
                                           {"gpus", buf_text(&gpus)},
                                           {"cause", sickness_rules[replica->verdict.sickness].name},
                                           {"evidence", replica->verdict.evidence}};
    metric_set(metrics_series(out, METRIC_GAUGE, "shoal_replica_sick", "1 while the replica has a verdict", labels,
                              COUNT_OF(labels)),
               1);
    buf_free(&gpus);
}

static void tell_demotion(struct metrics *out, const char *model, const char *alias)
{
    const struct metrics_label labels[] = {{"model", model}, {"alias", alias}};
    metric_set(
        metrics_series(out, METRIC_GAUGE, "shoal_model_demoted",
                       "1 while the model keeps 1% of its weight in the alias, because it is worse than the others",
                       labels, 2),
        1);
}

static void tell_spending(const struct fsm *fsm, struct metrics *out)
{
    for (size_t i = 0, told = 0; i < fsm->windows.count && told < BUDGETS_MAX; i++) {
        const struct fsm_window *window = FSM_AT(fsm->windows, fsm_window, i);
        const struct fsm_budget *budget = fsm_budget(fsm, bytes_of_text(window->owner), window->kind);
        if (budget != NULL && budget->limit > 0 && window->window == purse_window(window->kind, fsm->hour)) {
            const struct metrics_label labels[] = {{"owner", window->owner}, {"budget", purse_kind_name(window->kind)}};
            metric_set(metrics_series(out, METRIC_GAUGE, "shoal_budget_used_ratio",
                                      "share of the budget that is spent in its current window, for up to 256 budgets",
                                      labels, 2),
                       (double)window->spent / (double)budget->limit);
            told++;
        }
    }
}

/* Budgets that have reached a mark in their present window: few, or many tenants would be many series. */
static void tell_budgets(const struct fsm *fsm, struct metrics *out)
{
    size_t told = 0;
    for (size_t i = 0; i < fsm->windows.count && told < BUDGETS_MAX; i++) {
        const struct fsm_window *window = FSM_AT(fsm->windows, fsm_window, i);
        if (window->marks == 0 || window->window != purse_window(window->kind, fsm->hour) ||
            fsm_budget(fsm, bytes_of_text(window->owner), window->kind) == NULL) {
            continue;
        }
        const struct metrics_label labels[] = {{"owner", window->owner}, {"budget", purse_kind_name(window->kind)}};
        unsigned mark = PURSE_MARKS - 1;
        while ((window->marks >> mark & 1) == 0) {
            mark--;
        }
        metric_set(
            metrics_series(
                out, METRIC_GAUGE, "shoal_budget_percent",
                "highest alert threshold (50, 80 or 100 percent) that the budget has reached in its current window",
                labels, 2),
            purse_mark_percent(mark));
        told++;
    }
}

/* A failure is shown until the model's next change. Its reason is a label, so that an alert can give the counts. */
static void tell_rollouts(const struct fsm *fsm, struct metrics *out)
{
    for (size_t i = 0; i < fsm->rollouts.count; i++) {
        const struct fsm_rollout *rollout = FSM_AT(fsm->rollouts, fsm_rollout, i);
        const struct proto_view_model *model = fsm_model(fsm, rollout->name)->spec;
        const struct rollout_step *step = rollout_step(&rollout->state);
        const struct fsm_result *result = &rollout->results[rollout->state.at];
        const struct metrics_label labels[] = {{"model", rollout->name},
                                               {"phase", rollout_phase_name(step->phase)},
                                               {"signal", result->signal},
                                               {"reason", result->detail}};
        if (rollout_is_judging(&rollout->state)) {
            metric_set(metrics_series(out, METRIC_GAUGE, "shoal_rollout_share",
                                      "share of new requests that the new version answers during a rollout", labels, 2),
                       step->phase == ROLLOUT_CANARY ? (double)step->share / ROLLOUT_SHARE_ALL : 0);
        } else if (step->outcome == ROLLOUT_FAILED && model->changed_index == model->withdrawn_index) {
            metric_set(metrics_series(out, METRIC_GAUGE, "shoal_rollout_failed",
                                      "1 if the model's last change failed a gate and was rolled back", labels, 4),
                       1);
        }
    }
}

static void tell_tables(const struct fsm *fsm, struct metrics *out)
{
    struct proto_table_fill tables[FSM_FILLS_MAX];
    for (size_t i = 0, count = fsm_fills(fsm, tables); i < count; i++) {
        metric_set(metrics_gauge(out, "shoal_state_table_fill_ratio",
                                 "how full a table of the replicated state is, from 0 to 1", "table",
                                 (const char *)tables[i].name.data),
                   (double)tables[i].used / (double)tables[i].capacity);
    }
}

static void tell_tokens(const struct fsm *fsm, struct metrics *out)
{
    for (size_t i = 0; i < fsm->tokens.count; i++) {
        const struct fsm_token *token = FSM_AT(fsm->tokens, fsm_token, i);
        if (fsm_token_is_in_use(token)) {
            metric_set(metrics_gauge(out, "shoal_join_token_expires_seconds",
                                     "when a reusable join token that is in use expires, in seconds since 1970",
                                     "token", token->name),
                       (double)token->expires_s);
        }
    }
}

void facts_of_cluster(const struct fsm *fsm, const struct control *control, struct metrics *out)
{
    count_nodes(fsm, out);
    tell_gpus(fsm, out);
    for (size_t i = 0; i < fsm->models.count; i++) {
        const struct fsm_model *model = FSM_AT(fsm->models, fsm_model, i);
        for (size_t j = 0; j < model->spec->demoted_count; j++) {
            tell_demotion(out, model->name, (const char *)model->spec->demoted[j].name.data);
        }
        if (!settings_are_of_adapter(model->spec)) {
            metric_set(metrics_gauge(out, "shoal_replicas_wanted", "desired number of replicas", "model", model->name),
                       (double)settings_replicas_wanted(model->spec));
            (void)replicas(out, model->name, PROTO_REPLICA_READY); /* 0 is what one wants to know of */
        }
    }
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        const bool is_unreachable = control_sight_of(control, replica) == SIGHT_UNREACHABLE;
        const bool is_sick =
            replica->state == PROTO_REPLICA_READY && sickness_rules[replica->verdict.sickness].state != NULL;
        const unsigned state = is_sick ? STATE_SICK : (unsigned)replica->state;
        metric_add(replicas(out, replica->model, is_unreachable ? STATE_UNREACHABLE : state), 1);
        if (replica->verdict.sickness != SICKNESS_NONE) {
            tell_verdict(out, replica);
        }
    }
    tell_rollouts(fsm, out);
    tell_idle(fsm, out);
    tell_prices(fsm, out);
    tell_budgets(fsm, out);
    tell_spending(fsm, out);
    tell_tables(fsm, out);
    tell_tokens(fsm, out);
}

/* What one stage of the model takes of the largest node that may run it: with everything else that runs there, and where
 * only its own replicas do. A whole node if there is none. */
static void share_of_node(const struct fsm *fsm, const struct fsm_model *model, double *packed, double *alone)
{
    const struct proto_view_model *spec = model->spec;
    const double bytes = (double)settings_memory_bytes(spec) / (double)settings_stages(spec);
    *packed = *alone = 1;
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const struct fsm_node *node = FSM_AT(fsm->nodes, fsm_node, i);
        const bool has_devices = node->devices_count > 0;
        const uint64_t sharers =
            spec->gpu_memory_mib > 0 ? (place_share(node->devices[0].memory_bytes) >> 20) / spec->gpu_memory_mib : 1;
        const double its =
            has_devices ? (double)settings_ranks(spec) / (double)(node->devices_count * MAX_OF(sharers, (uint64_t)1))
                        : bytes / fmax((double)place_share(node->memory_bytes), 1);
        const double copies = node->copies > 0 ? (double)node->copies : has_devices ? HUGE_VAL : 1;
        if (labels_have(&node->labels, &model->on) && its <= 1) {
            const double fit = its > 0 ? floor(1 / its + 1e-9) : HUGE_VAL;
            *packed = fmin(*packed, 1 / fit);
            *alone = fmin(*alone, 1 / fmin(fit, copies));
        }
    }
}

/* An autoscaler that has just removed the node would otherwise add one for the time of the drain. */
static bool is_replaced(const struct fsm *fsm, const struct fsm_replica *replica, size_t stage)
{
    const struct fsm_node *node = fsm_node(fsm, replica->stages[stage].node);
    bool is = replica->leaving;
    for (size_t i = 0; node != NULL && node->stopping && i < fsm->replicas.count && !is; i++) {
        const struct fsm_replica *other = FSM_AT(fsm->replicas, fsm_replica, i);
        is = other->stages_count > 0 && strcmp(other->instead_of, replica->name) == 0;
    }
    return node != NULL && node->stopping && is;
}

/* Nodes that run something, and as many more as the replicas without a node would fill. */
static double nodes_needed(const struct fsm *fsm)
{
    bool *is_used = mem_new_array(bool, fsm->nodes.count + 1);
    size_t *homeless = mem_new_array(size_t, fsm->models.count + 1);
    double used = 0, packed_sum = 0, alone_most = 0;
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        const bool has_place = replica->stages_count > 0 && replica->state != PROTO_REPLICA_LOST;
        homeless[fsm_table_bound(&fsm->models, replica->model)] += !has_place && !replica->leaving;
        for (size_t stage = 0; has_place && stage < replica->stages_count; stage++) {
            bool *its = &is_used[fsm_table_bound(&fsm->nodes, replica->stages[stage].node)];
            const bool counts = !*its && !is_replaced(fsm, replica, stage);
            used += counts;
            *its = *its || counts;
        }
    }
    for (size_t i = 0; i < fsm->models.count; i++) {
        const struct fsm_model *model = FSM_AT(fsm->models, fsm_model, i);
        const double stages = (double)(homeless[i] * settings_stages(model->spec));
        double packed, alone;
        if (stages > 0) {
            share_of_node(fsm, model, &packed, &alone);
            packed_sum += stages * packed;
            alone_most = fmax(alone_most, stages * alone);
        }
    }
    mem_free(is_used);
    mem_free(homeless);
    return used + ceil(fmax(packed_sum, alone_most) - 1e-9);
}

void facts_of_scaling(const struct fsm *fsm, const struct scaling *scaling, struct metrics *out)
{
    for (size_t i = 0; i < fsm->models.count; i++) {
        const struct fsm_model *model = FSM_AT(fsm->models, fsm_model, i);
        if (settings_are_of_adapter(model->spec)) {
            continue;
        }
        metric_set(metrics_gauge(out, "shoal_replicas_needed",
                                 "replicas that the model's load asks for, before any limit; only on the leader",
                                 "model", model->name),
                   (double)scaling_needed(scaling, model));
    }
    metric_set(
        metrics_gauge(out, "shoal_nodes_needed",
                      "nodes that run replicas, plus those that replicas without a node would fill; only on the leader",
                      NULL, NULL),
        nodes_needed(fsm));
}

void facts_of_tenants(const struct fsm *fsm, const struct control *control, struct metrics *out)
{
    struct proto_status status = {0};
    struct arena arena;
    arena_init(&arena, PROTO_FRAME_BYTES_MAX);
    control_tell_restings(control, fsm, control->stepped_us, &arena, &status);
    for (size_t i = 0; i < status.restings_count; i++) {
        if (status.restings[i].is_background) {
            metric_set(metrics_gauge(out, "shoal_model_background",
                                     "1 for a waking model that only batches wait for; only on the leader", "model",
                                     (const char *)status.restings[i].model.data),
                       1);
        }
    }
    control_tell_unserved(control, fsm, &arena, &status);
    for (size_t i = 0; i < status.unserved_count; i++) {
        const struct proto_unserved *one = &status.unserved[i];
        const struct metrics_label labels[] = {{"tenant", (const char *)one->tenant.data},
                                               {"within", (const char *)one->within.data},
                                               {"model", one->model.length > 0 ? (const char *)one->model.data : ""}};
        if (!one->is_idle) {
            metric_set(
                metrics_series(out, METRIC_GAUGE, "shoal_tenant_unserved",
                               "1 for a confined tenant that nothing in its region can serve; only on the leader",
                               labels, 3),
                1);
        }
    }
    arena_free(&arena);
}
