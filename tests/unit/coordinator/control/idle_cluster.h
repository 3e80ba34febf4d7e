/* idle_cluster: little_cluster with a router and a power program, for the tests of resting models and sleeping nodes.
 *
 * The router is a model of router/admission/router_wake: it holds requests while its view, which is up to 200 ms old, says that their
 * model is not awake. An admitted request needs a ready replica until it is over; otherwise it has failed. */
#ifndef SHOAL_TESTS_UNIT_COORDINATOR_CONTROL_IDLE_CLUSTER_H
#define SHOAL_TESTS_UNIT_COORDINATOR_CONTROL_IDLE_CLUSTER_H

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "coordinator/control/control_power.h"
#include "coordinator/control/control_rest.h"
#include "tests/unit/coordinator/commands.h"
#include "tests/unit/coordinator/control/little_cluster.h"

#define SECOND UINT64_C(1000000)

enum { IDLE_S = 20, POWER_IDLE_S = 10, POWER_TIMEOUT_S = 40, BOOT_S = 5, SHUTDOWN_S = 2, VIEW_STEPS = 4 };

struct idle_model {
    char name[2];
    bool is_awake; /* by the router's view */
    bool is_batch; /* its requests are lines of one */
    uint64_t held, open, came, failed;
    uint64_t held_us, longest_wait_us, open_until_us;
    uint64_t request_us; /* how long one runs */
    uint64_t wakes;
    struct proto_wake told;
    bool is_told;
};

struct idle_machine {
    unsigned ons, offs;     /* runs of the program */
    uint64_t on_us, off_us; /* when it will have booted, or shut down; 0: it is doing neither */
    bool is_dead, ignores_off, is_queued, drains;
    const char *failure; /* of the program */
};

static struct little_cluster cluster;
static struct {
    struct idle_model models[LITTLE_MODELS];
    size_t models_count;
    struct idle_machine machines[LITTLE_NODES];
    uint64_t view_index, steps;
    uint64_t wake_ms; /* that the router reports */
    bool has_no_router;
} idle;

static inline void configure(void)
{
    cluster.control.has_power_program = true;
    cluster.control.power = (struct power_config){POWER_IDLE_S * SECOND, POWER_TIMEOUT_S * SECOND};
}

/* Each node has room for 9000 bytes. */
static inline void open_cluster(size_t nodes)
{
    memset(&idle, 0, sizeof(idle));
    little_cluster_open(&cluster, nodes);
    cluster.is_idle = true;
    configure();
    little_cluster_run(&cluster, SECOND);
}

static inline void elect(void)
{
    little_cluster_new_leader(&cluster);
    configure();
}

static inline const struct proto_view_model *spec_of(const struct idle_model *model)
{
    return fsm_model(&cluster.fsm, model->name)->spec;
}

/* Named a, b, c … Without a size it scales from 0 to 1. */
static inline struct idle_model *add_model(struct proto_view_model spec)
{
    struct idle_model *model = &idle.models[idle.models_count];
    *model = (struct idle_model){.name = {(char)('a' + idle.models_count++)}, .request_us = SECOND / 2};
    spec.name = bytes_of_text(model->name);
    spec.path = BYTES_LITERAL("/models/x.gguf");
    spec.replicas_max = spec.replicas == 0 && spec.replicas_max == 0 ? 1 : spec.replicas_max;
    spec.idle_s = spec.idle_s != 0 ? spec.idle_s : IDLE_S;
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &(struct proto_cmd_model_put){.model = spec}), STATUS_OK);
    return model;
}

static inline size_t count_replicas(const struct idle_model *model, enum proto_replica_state state)
{
    size_t count = 0;
    for (size_t i = 0; i < cluster.fsm.replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(cluster.fsm.replicas, fsm_replica, i);
        count += strcmp(replica->model, model->name) == 0 && replica->state == state && !replica->leaving;
    }
    return count;
}

static inline size_t ready(const struct idle_model *model)
{
    return count_replicas(model, PROTO_REPLICA_READY);
}

static inline void request(struct idle_model *model)
{
    model->held_us = model->held++ == 0 ? cluster.now_us : model->held_us;
}

static inline void step_requests(struct idle_model *model)
{
    model->open = cluster.now_us < model->open_until_us ? model->open : 0;
    if (model->held > 0 && model->is_awake && ready(model) > 0) {
        model->longest_wait_us = MAX_OF(model->longest_wait_us, cluster.now_us - model->held_us);
        model->open_until_us = cluster.now_us + model->request_us;
        model->open += model->held;
        model->came += model->held;
        model->held = 0;
    }
    if (ready(model) == 0) {
        model->failed += model->open;
        model->open = 0;
    }
}

static inline void report(void)
{
    struct proto_model_traffic traffic[LITTLE_MODELS];
    for (size_t i = 0; i < idle.models_count; i++) {
        struct idle_model *model = &idle.models[i];
        traffic[i] = (struct proto_model_traffic){.model = bytes_of_text(model->name),
                                                  .came = model->came,
                                                  .open = model->open + (model->is_awake ? model->held : 0)};
        if (model->is_batch) {
            traffic[i].lines = model->came;
            traffic[i].lines_open = traffic[i].open;
        }
        if (model->held > 0 && !model->is_awake) {
            model->told = (struct proto_wake){.model = traffic[i].model, .is_background = model->is_batch};
            model->is_told = control_wake(&cluster.control, &model->told, 1, cluster.now_us) == 1;
        }
        model->wakes += !model->is_awake && spec_of(model)->rest == PROTO_REST_AWAKE;
        model->is_awake = spec_of(model)->rest == PROTO_REST_AWAKE;
    }
    const struct proto_router_report report = {.name = BYTES_LITERAL("r1"),
                                               .level = PROTO_LEVEL,
                                               .wake_ms = idle.wake_ms,
                                               .traffic = traffic,
                                               .traffic_count = idle.models_count};
    assert_int_equal(control_router_report(&cluster.control, &report, idle.view_index, cluster.now_us), STATUS_OK);
    idle.view_index = cluster.fsm.view_index;
}

/* As a real one, a machine that is still shutting down ignores "on". */
static inline void run_program(struct control_power *power)
{
    const size_t node = (size_t)(power->name[1] - '1');
    struct idle_machine *machine = &idle.machines[node];
    const enum power_switch run = power->verdict.run;
    machine->ons += run == POWER_ON;
    machine->offs += run == POWER_OFF;
    power_started(&power->clocks, run, cluster.now_us);
    control_power_ended(&cluster.control, power->name, run, machine->failure, cluster.now_us);
    if (run == POWER_ON && machine->is_queued) {
        control_power_queued(&cluster.control, power->name, cluster.now_us);
        return;
    }
    if (run == POWER_OFF && machine->drains) {
        cluster.nodes[node].stops_in_s = 300;
    }
    if (machine->failure == NULL && run == POWER_OFF && !machine->ignores_off && machine->off_us == 0) {
        machine->off_us = cluster.now_us + SHUTDOWN_S * SECOND;
    }
    if (machine->failure == NULL && run == POWER_ON && !cluster.nodes[node].up && !machine->is_dead &&
        machine->on_us == 0) {
        machine->on_us = cluster.now_us + BOOT_S * SECOND;
    }
}

static inline void step_machines(void)
{
    for (size_t i = 0; i < cluster.control.powers.count; i++) {
        if (FSM_AT(cluster.control.powers, control_power, i)->verdict.run != POWER_KEEP) {
            run_program(FSM_AT(cluster.control.powers, control_power, i));
        }
    }
    for (size_t i = 0; i < LITTLE_NODES; i++) {
        struct idle_machine *machine = &idle.machines[i];
        if (machine->off_us != 0 && cluster.now_us >= machine->off_us) {
            assert_true(fsm_node_is_empty(&cluster.fsm, cluster.nodes[i].name));
            little_cluster_kill_node(&cluster, i);
            machine->off_us = 0;
        }
        if (machine->on_us != 0 && cluster.now_us >= machine->on_us) {
            little_cluster_start_node(&cluster, i);
            machine->on_us = 0;
        }
    }
}

static inline void pass(uint64_t us)
{
    for (const uint64_t end_us = cluster.now_us + us; cluster.now_us < end_us;) {
        little_cluster_run(&cluster, LITTLE_STEP_US);
        step_machines();
        if (++idle.steps % VIEW_STEPS == 0 && !idle.has_no_router) {
            report();
        }
        for (size_t i = 0; i < idle.models_count; i++) {
            step_requests(&idle.models[i]);
        }
    }
}

/* One request, until it has been admitted. */
static inline void serve(struct idle_model *model, uint64_t within_us)
{
    const uint64_t end_us = cluster.now_us + within_us;
    for (request(model); model->held > 0; pass(LITTLE_STEP_US)) {
        assert_true(cluster.now_us < end_us);
    }
}

static inline void scale(const struct idle_model *model, uint64_t replicas)
{
    const struct proto_cmd_model_scale command = {
        .name = bytes_of_text(model->name), .expected_index = spec_of(model)->changed_index, .replicas = replicas};
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_SCALE, &command), STATUS_OK);
}

#endif
