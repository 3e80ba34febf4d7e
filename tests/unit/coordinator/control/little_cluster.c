/* tests/unit/coordinator/control/little_cluster.c: see little_cluster.h. */
#include "tests/unit/coordinator/control/little_cluster.h"

#include <stdio.h>
#include <string.h>

#include "base/arena.h"
#include "base/check.h"
#include "base/crypto.h"
#include "proto/levels.h"
#include "tests/unit/coordinator/commands.h"

static const struct health_config health = {.suspect_after_us = 500000, .down_after_us = 3000000};

static struct little_node *asked_node; /* whose processes `alive` looks at */

static struct little_process *process_of(struct little_node *node, int pid)
{
    for (size_t i = 0; i < LITTLE_PROCESSES; i++) {
        if (pid != 0 && node->processes[i].pid == pid) {
            return &node->processes[i];
        }
    }
    return NULL;
}

static bool alive(int pid, uint64_t start_ticks)
{
    return start_ticks == (uint64_t)pid && process_of(asked_node, pid) != NULL;
}

static void open_agent(struct little_cluster *cluster, struct little_node *node)
{
    struct agent_config config = {.host = "127.0.0.1",
                                  .incarnation = cluster->now_us + 1,
                                  .cores = 2,
                                  .silent_after_us = 5000000,
                                  .start_grace_us = 30000000,
                                  .stop_grace_us = 5000000,
                                  .settled_after_us = 3000000,
                                  .backoff_first_us = 250000,
                                  .backoff_max_us = 30000000};
    struct error error;
    snprintf(config.node, sizeof(config.node), "%s", node->name);
    agent_init(&node->agent, &config);
    asked_node = node;
    node->agent_since_us = cluster->now_us;
    if (node->disk.length > 0) {
        assert_int_equal(agent_load(&node->agent, buf_bytes(&node->disk), cluster->now_us, alive, &error), STATUS_OK);
    }
}

static void start_process(struct little_cluster *cluster, struct little_node *node, struct agent_engine *engine,
                          struct agent_actions *actions)
{
    struct little_process *process = node->processes;
    while (process->pid != 0) {
        /* never two of one stage on a node */
        assert_false(strcmp(process->replica, engine->running.replica) == 0 && process->stage == engine->running.stage);
        process++;
    }
    assert_true(process < node->processes + LITTLE_PROCESSES);
    *process = (struct little_process){.pid = cluster->next_pid++,
                                       .stage = engine->running.stage,
                                       .stages = engine->running.stages,
                                       .epoch = engine->running.epoch,
                                       .started_us = cluster->now_us};
    cluster->starts++;
    process->lacks_file = cluster->missing_path != NULL && strcmp(engine->running.path, cluster->missing_path) == 0;
    process->lacks_file |= (engine->running.devices & node->broken_devices) != 0 || node->broken_devices == UINT64_MAX;
    snprintf(process->replica, sizeof(process->replica), "%s", engine->running.replica);
    memcpy(process->token, engine->token, AGENT_TOKEN_BYTES);
    agent_started(&node->agent, engine, process->pid, (uint64_t)process->pid, cluster->now_us, actions);
}

static const struct little_needs *needs_of(const struct little_cluster *cluster, const char *model)
{
    for (size_t i = 0; i < cluster->needs_count; i++) {
        if (strcmp(cluster->needs[i].model, model) == 0) {
            return &cluster->needs[i];
        }
    }
    return NULL;
}

static void reckon(struct little_cluster *cluster, struct little_node *node, struct agent_engine *engine,
                   struct agent_actions *actions)
{
    const struct little_needs *found = needs_of(cluster, engine->job.model);
    agent_reckoned(&node->agent, engine, found != NULL ? &found->needs : NULL, found != NULL ? found->problem : NULL,
                   cluster->now_us, actions);
}

static void supply(const struct little_cluster *cluster, struct little_node *node, struct agent_engine *engine,
                   struct agent_actions *actions)
{
    const struct agent_no_files why = {.problem = "no such file", .another_may_do = true};
    uint8_t *id = node->lacks_files ? node->missing : node->here;
    assert_int_equal(crypto_unhex(id, 16, engine->job.files), STATUS_OK);
    node->any_here = !node->lacks_files;
    node->any_missing = node->lacks_files;
    agent_supplied(&node->agent, engine, node->lacks_files ? NULL : engine->job.path, &why, cluster->now_us, actions);
}

/* What the shell reads of the process table when an engine is ready. */
static void measure(const struct little_cluster *cluster, struct little_node *node)
{
    for (size_t i = 0; i < node->agent.engines_count; i++) {
        struct agent_engine *engine = node->agent.engines[i];
        const struct little_needs *found = needs_of(cluster, engine->running.model);
        if (found != NULL && engine->phase == AGENT_LIVE && engine->ready_us != 0 && !engine->measured) {
            agent_measured(engine, found->taken_bytes);
        }
    }
}

static void perform(struct little_cluster *cluster, struct little_node *node, struct agent_actions *actions)
{
    for (size_t i = 0; i < actions->count; i++) {
        struct agent_action action = actions->list[i];
        struct little_process *process = action.engine != NULL ? process_of(node, action.engine->pid) : NULL;
        if (action.kind == AGENT_PERSIST) {
            buf_clear(&node->disk);
            agent_save(&node->agent, &node->disk);
        } else if (action.kind == AGENT_SUPPLY) {
            supply(cluster, node, action.engine, actions);
        } else if (action.kind == AGENT_RECKON) {
            reckon(cluster, node, action.engine, actions);
        } else if (action.kind == AGENT_START) {
            start_process(cluster, node, action.engine, actions);
        } else if (process != NULL) {
            process->told = true;
        }
    }
    actions->count = 0;
}

static void end_process(struct little_cluster *cluster, struct little_node *node, struct little_process *process)
{
    struct agent_actions actions = {0};
    int pid = process->pid;
    process->pid = 0;
    agent_exited(&node->agent, pid, 0, process->told ? 0 : 9, cluster->now_us, &actions);
    perform(cluster, node, &actions);
}

/* Whether all stages of the process's chain run, as far as the machines are there. */
static bool is_complete(const struct little_cluster *cluster, const struct little_process *process)
{
    uint64_t found = 0;
    for (size_t i = 0; i < LITTLE_NODES; i++) {
        for (size_t j = 0; j < LITTLE_PROCESSES; j++) {
            const struct little_process *other = &cluster->nodes[i].processes[j];
            found += other->pid != 0 && strcmp(other->replica, process->replica) == 0 && other->epoch == process->epoch;
        }
    }
    return found == process->stages;
}

static void processes_act(struct little_cluster *cluster, struct little_node *node)
{
    for (size_t i = 0; i < LITTLE_PROCESSES; i++) {
        struct little_process *process = &node->processes[i];
        if (process->pid == 0) {
            continue;
        }
        if (process->told) {
            end_process(cluster, node, process);
            continue;
        }
        if (process->started_us < node->agent_since_us && cluster->now_us - node->agent_since_us < LITTLE_FIND_US) {
            continue;
        }
        bool ready = cluster->now_us - process->started_us >= LITTLE_READY_AFTER_US + cluster->load_us &&
                     is_complete(cluster, process);
        char link[32] = "";
        if (process->stages > 1) {
            snprintf(link, sizeof(link), "127.0.0.1:%d", process->pid);
        }
        const char *problem = process->followed != NULL ? process->followed
                              : process->lacks_file     ? "no such file"
                                                        : cluster->engine_problem;
        const struct proto_engine_state state = {
            .report = {.replica = bytes_of_text(process->replica),
                       .epoch = process->epoch,
                       .stage = process->stage,
                       .link = bytes_of_text(link),
                       .incarnation = process->started_us,
                       .state = problem != NULL   ? PROTO_ENGINE_FAILED
                                : process->drains ? PROTO_ENGINE_DRAINING
                                : ready           ? PROTO_ENGINE_READY
                                                  : PROTO_ENGINE_LOADING,
                       .fault = process->followed != NULL ? PROTO_FAULT_FOLLOWED : PROTO_FAULT_UNKNOWN,
                       .pid = (uint64_t)process->pid,
                       .endpoint = bytes_of_text(ready ? "tcp://127.0.0.1:1" : ""),
                       .reason = bytes_of_text(problem != NULL ? problem : ""),
                       .blocks_total = 200,
                       .blocks_used = 50,
                       .running = cluster->is_idle ? 0 : 3,
                       .waiting = cluster->is_idle ? 0 : 1},
            .session_token = bytes_of(process->token, AGENT_TOKEN_BYTES)};
        assert_int_equal(agent_report(&node->agent, &state, cluster->now_us), STATUS_OK);
    }
}

/* What the coordinator's shell does with a heartbeat, over the wire's bytes. */
static void heartbeat(struct little_cluster *cluster, struct little_node *node)
{
    struct proto_engine_report reports[AGENT_ENGINES_MAX];
    struct proto_heartbeat message;
    struct agent_actions actions = {0};
    agent_heartbeat(&node->agent, reports, &message);
    message.inventory.cores = 2;
    struct proto_engine_kind kind = {.name = bytes_of_text(node->kind != NULL ? node->kind : "")};
    message.inventory.kinds = &kind;
    message.inventory.kinds_count = node->kind != NULL;
    message.inventory.dials = bytes_of_text(node->dials != NULL ? node->dials : "");
    message.inventory.fitness = node->fitness;
    message.inventory.memory_bytes = node->memory_bytes;
    message.inventory.models_free_bytes = 1 << 30;
    message.inventory.models = bytes_of(node->here, node->any_here ? sizeof(node->here) : 0);
    message.inventory.models_missing = bytes_of(node->missing, node->any_missing ? sizeof(node->missing) : 0);
    message.stops_in_s = node->stops_in_s;
    if (node->amend != NULL) {
        node->amend(&message);
    }
    control_heartbeat(&cluster->control, &message, "key", cluster->now_us);
    if (fsm_assign_is_current(&cluster->fsm, node->name, message.assign_incarnation, message.assign_index)) {
        return;
    }
    struct buf frame;
    struct arena arena;
    struct error error;
    struct proto_message answer;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    arena_init(&arena, 1 << 20);
    assert_int_equal(answer_assign(&cluster->fsm, NULL, node->name, &frame, &error), STATUS_OK);
    assert_int_equal(proto_decode(buf_bytes(&frame), &arena, &answer, &error), STATUS_OK);
    assert_int_equal(agent_assign(&node->agent, &answer.any.assign, cluster->now_us, &actions), STATUS_OK);
    perform(cluster, node, &actions);
    arena_free(&arena);
    buf_free(&frame);
}

static void step_control(struct little_cluster *cluster)
{
    static struct control_commands commands;
    static struct buf frames[CONTROL_COMMANDS_MAX];
    cluster->control.time_s = cluster->now_us / 1000000;
    control_step(&cluster->control, &cluster->fsm, cluster->now_us, &commands);
    size_t count = commands.count;
    for (size_t i = 0; i < count; i++) { /* all are encoded before any changes the state that they point into */
        struct error error;
        buf_init(&frames[i], 1 << 16);
        assert_int_equal(proto_encode(&frames[i], commands.list[i].opcode, &commands.list[i].any, &error), STATUS_OK);
    }
    control_commands_free(&commands);
    for (size_t i = 0; i < count; i++) {
        cluster->commands++;
        cluster->refused += apply_frame(&cluster->fsm, buf_bytes(&frames[i])) != STATUS_OK;
        buf_free(&frames[i]);
    }
}

static void step(struct little_cluster *cluster)
{
    cluster->now_us += LITTLE_STEP_US;
    for (size_t i = 0; i < LITTLE_NODES; i++) {
        struct little_node *node = &cluster->nodes[i];
        if (!node->up) {
            continue;
        }
        struct agent_actions actions = {0};
        node->agent.config.machine_nodes = LITTLE_NODES;
        node->agent.config.memory_bytes = cluster->needs_count > 0 ? node->memory_bytes : 0;
        processes_act(cluster, node);
        measure(cluster, node);
        agent_tick(&node->agent, cluster->now_us, &actions);
        perform(cluster, node, &actions);
        if (!node->cut && (cluster->now_us / LITTLE_STEP_US) % 2 == 0) {
            heartbeat(cluster, node);
        }
    }
    step_control(cluster);
}

void little_cluster_run(struct little_cluster *cluster, uint64_t duration_us)
{
    for (uint64_t end_us = cluster->now_us + duration_us; cluster->now_us < end_us;) {
        step(cluster);
    }
}

void little_cluster_await(struct little_cluster *cluster, const char *replica, enum proto_replica_state state,
                          uint64_t duration_us)
{
    for (uint64_t end_us = cluster->now_us + duration_us; cluster->now_us < end_us;) {
        const struct fsm_replica *found = fsm_replica(&cluster->fsm, replica);
        if (found != NULL && found->state == state) {
            return;
        }
        step(cluster);
    }
    fail_msg("%s does not get into state %d", replica, (int)state);
}

void little_cluster_open(struct little_cluster *cluster, size_t nodes)
{
    memset(cluster, 0, sizeof(*cluster));
    cluster->now_us = 1000000;
    cluster->next_pid = 100;
    fsm_init(&cluster->fsm);
    cluster->fsm.level = PROTO_LEVEL;
    control_init(&cluster->control, &health);
    control_lead(&cluster->control, true, cluster->now_us);
    for (size_t i = 0; i < LITTLE_NODES; i++) {
        snprintf(cluster->nodes[i].name, sizeof(cluster->nodes[i].name), "n%zu", i + 1);
        buf_init(&cluster->nodes[i].disk, 1 << 20);
        cluster->nodes[i].memory_bytes = 10000;
        if (i < nodes) {
            little_cluster_join(cluster, i);
        }
    }
}

void little_cluster_close(struct little_cluster *cluster)
{
    for (size_t i = 0; i < LITTLE_NODES; i++) {
        if (cluster->nodes[i].up) {
            agent_free(&cluster->nodes[i].agent);
        }
        buf_free(&cluster->nodes[i].disk);
    }
    control_free(&cluster->control);
    fsm_free(&cluster->fsm);
}

void little_cluster_chain(struct little_cluster *cluster, const char *name, uint64_t replicas, uint64_t memory_bytes,
                          uint64_t stages)
{
    const struct proto_cmd_model_put command = {.model = {.name = bytes_of_text(name),
                                                          .path = BYTES_LITERAL("/models/x.gguf"),
                                                          .replicas = replicas,
                                                          .memory_bytes = memory_bytes,
                                                          .stages = stages,
                                                          .kv_type = BYTES_LITERAL("f16")}};
    assert_int_equal(apply(&cluster->fsm, PROTO_CMD_MODEL_PUT, &command), STATUS_OK);
}

void little_cluster_model(struct little_cluster *cluster, const char *name, uint64_t replicas, uint64_t memory_bytes)
{
    little_cluster_chain(cluster, name, replicas, memory_bytes, 0);
}

void little_cluster_remove_model(struct little_cluster *cluster, const char *name)
{
    const struct proto_cmd_model_remove command = {.name = bytes_of_text(name)};
    assert_int_equal(apply(&cluster->fsm, PROTO_CMD_MODEL_REMOVE, &command), STATUS_OK);
}

void little_cluster_join(struct little_cluster *cluster, size_t node)
{
    cluster->nodes[node].exists = true;
    little_cluster_start_node(cluster, node);
}

void little_cluster_kill_node(struct little_cluster *cluster, size_t node)
{
    struct little_node *dead = &cluster->nodes[node];
    dead->up = dead->cut = false;
    dead->stops_in_s = 0;
    agent_free(&dead->agent);
    memset(dead->processes, 0, sizeof(dead->processes));
}

void little_cluster_start_node(struct little_cluster *cluster, size_t node)
{
    cluster->nodes[node].up = true;
    open_agent(cluster, &cluster->nodes[node]);
}

void little_cluster_restart_agent(struct little_cluster *cluster, size_t node)
{
    agent_free(&cluster->nodes[node].agent);
    open_agent(cluster, &cluster->nodes[node]);
}

void little_cluster_kill_engine(struct little_cluster *cluster, size_t node, const char *replica)
{
    struct little_node *home = &cluster->nodes[node];
    for (size_t i = 0; i < LITTLE_PROCESSES; i++) {
        if (home->processes[i].pid != 0 && strcmp(home->processes[i].replica, replica) == 0) {
            end_process(cluster, home, &home->processes[i]);
        }
    }
}

void little_cluster_kill_stage(struct little_cluster *cluster, const char *replica, uint64_t stage)
{
    for (size_t i = 0; i < LITTLE_NODES; i++) {
        for (size_t j = 0; j < LITTLE_PROCESSES; j++) {
            struct little_process *process = &cluster->nodes[i].processes[j];
            if (process->pid != 0 && process->stage == stage && strcmp(process->replica, replica) == 0) {
                end_process(cluster, &cluster->nodes[i], process);
            }
        }
    }
}

static struct little_process *stage_of(struct little_cluster *cluster, const char *replica, uint64_t stage)
{
    for (size_t i = 0; i < LITTLE_NODES; i++) {
        for (size_t j = 0; j < LITTLE_PROCESSES; j++) {
            struct little_process *process = &cluster->nodes[i].processes[j];
            if (process->pid != 0 && process->stage == stage && strcmp(process->replica, replica) == 0) {
                return process;
            }
        }
    }
    UNREACHABLE();
}

void little_cluster_fail_stage(struct little_cluster *cluster, const char *replica, uint64_t stage, const char *why)
{
    stage_of(cluster, replica, stage)->followed = why;
}

void little_cluster_drain_stage(struct little_cluster *cluster, const char *replica, uint64_t stage)
{
    stage_of(cluster, replica, stage)->drains = true;
}

void little_cluster_new_leader(struct little_cluster *cluster)
{
    control_free(&cluster->control);
    control_init(&cluster->control, &health);
    control_lead(&cluster->control, true, cluster->now_us);
}

size_t little_cluster_processes(const struct little_cluster *cluster, const char *replica)
{
    size_t count = 0;
    for (size_t i = 0; i < LITTLE_NODES; i++) {
        for (size_t j = 0; j < LITTLE_PROCESSES; j++) {
            const struct little_process *process = &cluster->nodes[i].processes[j];
            count += process->pid != 0 && strcmp(process->replica, replica) == 0;
        }
    }
    return count;
}
