/* coordinator/control/control.c: see control.h. One step looks at the nodes (who came, changed, went), then at the replicas'
 * reported states, then at placement; each part appends commands until the list is full, the next step goes on. */
#include "coordinator/control/control.h"

#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "coordinator/control/control_demand.h"
#include "coordinator/control/control_power.h"
#include "coordinator/control/control_reachable.h"
#include "coordinator/control/control_rest.h"
#include "coordinator/control/control_schedule.h"
#include "coordinator/control/control_speeds.h"
#include "coordinator/control/control_verdicts.h"
#include "coordinator/control/control_warm.h"
#include "coordinator/state/fsm_table.h"
#include "proto/servers.h"
#include "worker/kinds/kind.h"

enum { TWIN_AFTER_US = 3000000, TWIN_SILENT_US = 5000000, MANY_REPLICAS = 256, LOOK_AGAIN_US = 5000000 };
enum { DOUBT_US = 300000000, TIDY_EVERY_US = 10000000 };

void control_init(struct control *control, const struct health_config *health)
{
    *control = (struct control){.health = *health};
}

static void forget_nodes(struct control *control)
{
    for (size_t i = 0; i < control->nodes.count; i++) {
        mem_free(FSM_AT(control->nodes, control_node, i)->engines);
        mem_free(FSM_AT(control->nodes, control_node, i)->checks);
        mem_free(FSM_AT(control->nodes, control_node, i)->warm_servers);
        control_adapters_free(&FSM_AT(control->nodes, control_node, i)->adapters);
    }
    fsm_table_free(&control->nodes);
}

void control_forget_node(struct control *control, const char *name)
{
    struct control_node *node = fsm_table_find(&control->nodes, name);
    if (node != NULL) {
        mem_free(node->engines);
        mem_free(node->checks);
        mem_free(node->warm_servers);
        control_adapters_free(&node->adapters);
        fsm_table_remove(&control->nodes, name);
    }
}

void control_forget_router(struct control *control, const char *name)
{
    struct control_router *router = fsm_table_find(&control->routers, name);
    if (router != NULL) {
        mem_free(router->versions);
        mem_free(router->rollouts);
        mem_free(router->unreached);
        tally_free(&router->tally);
        control_rest_forget_router(control, name);
        fsm_table_remove(&control->routers, name);
    }
}

void control_free(struct control *control)
{
    control_lead(control, false, 0);
    while (control->routers.count > 0) {
        control_forget_router(control, FSM_AT(control->routers, control_router, 0)->name);
    }
    fsm_table_free(&control->routers);
    ARRAY_FREE(&control->quarantine);
    ARRAY_FREE(&control->demands);
}

void control_lead(struct control *control, bool leading, uint64_t now_us)
{
    forget_nodes(control);
    fsm_table_free(&control->chains);
    fsm_table_free(&control->retries);
    control->leading = leading;
    control->leading_since_us = now_us;
    control->frozen = false;
    control->silent = 0;
    control->doubt_until_us = 0;
    fsm_table_free(&control->sightings);
    fsm_table_free(&control->crashes);
    fsm_table_free(&control->findings);
    fsm_table_free(&control->warming);
    fsm_table_free(&control->trials);
    fsm_table_free(&control->recoveries);
    fsm_table_free(&control->waits);
    fsm_table_free(&control->powers);
    fsm_table_free(&control->speeds);
    fsm_table_free(&control->zones);
    control_rest_free(control);
    prepaid_free(&control->prepaid);
    signals_free(&control->signals);
    scaling_free(&control->scaling);
    latency_free(&control->latency);
    control->idle_index = control->placed_index = control->needs_index = control->zones_index = 0;
}

void control_slept(struct control *control, uint64_t slept_us)
{
    control->leading_since_us += slept_us;
    for (size_t i = 0; i < control->nodes.count; i++) {
        FSM_AT(control->nodes, control_node, i)->heard_us += slept_us;
    }
    for (size_t i = 0; i < control->routers.count; i++) {
        FSM_AT(control->routers, control_router, i)->heard_us += slept_us;
    }
}

static void take_engine(struct control_engine *engine, const struct proto_engine_report *report)
{
    FSM_SET(engine->replica, report->replica);
    FSM_SET(engine->endpoint, report->endpoint);
    FSM_SET(engine->reason, report->reason);
    FSM_SET(engine->link, report->link);
    FSM_SET(engine->kernels, report->kernels);
    FSM_SET(engine->fabric, report->fabric);
    FSM_SET(engine->pull_trouble, report->pull_trouble);
    engine->abilities = report->abilities;
    engine->lacks = report->lacks;
    FSM_SET(engine->listed_name, report->listed_name);
    engine->warm_tokens = report->warm_tokens;
    engine->host_tokens = report->host_tokens;
    engine->slots = report->slots;
    engine->prices = report->prices;
    engine->work = report->work;
    engine->work_s = report->work_s;
    engine->pulled_tokens = report->pulled_tokens;
    FSM_SET(engine->files_from, report->files_from);
    engine->fault = (enum proto_engine_fault)report->fault;
    engine->stage = report->stage;
    engine->epoch = report->epoch;
    engine->incarnation = report->incarnation;
    engine->state = (enum proto_engine_phase)report->state;
    engine->class_id = report->class_id;
    engine->context_tokens = report->context_tokens;
    engine->pool_tokens = report->pool_tokens;
    engine->running = report->running;
    engine->waiting = report->waiting;
    engine->blocks_total = report->blocks_total;
    engine->blocks_used = report->blocks_used;
    engine->tokens_per_s = report->tokens_per_s;
    engine->needs_bytes = report->needs_bytes;
    engine->shared_bytes = report->shared_bytes;
    engine->lacks_room = report->lacks_room;
    engine->files_step = (enum proto_files_step)report->files_step;
    engine->files_done = report->files_done;
    engine->files_bytes = report->files_bytes;
    engine->lacks_files = report->lacks_files;
    engine->devices = report->devices;
    engine->failed_starts = report->failed_starts;
    engine->exits = report->exits;
    FSM_SET(engine->last_exit, report->last_exit);
    engine->loading_s = report->loading_s;
    engine->loaded_ms = report->loaded_ms;
    engine->weights_id = report->weights_id;
    engine->has_orphans = report->has_orphans;
    engine->was_warm = report->was_warm;
}

/* Whether the models' numbers have to be looked at again. */
static bool needs_differ(const struct control_node *node, const struct proto_heartbeat *heartbeat)
{
    bool differ = node->engines_count != MIN_OF(heartbeat->engines_count, (size_t)CONTROL_ENGINES_MAX);
    for (size_t i = 0; !differ && i < node->engines_count; i++) {
        const struct control_engine *engine = &node->engines[i];
        const struct proto_engine_report *report = &heartbeat->engines[i];
        differ = engine->epoch != report->epoch || engine->needs_bytes != report->needs_bytes ||
                 engine->shared_bytes != report->shared_bytes || engine->lacks_room != report->lacks_room;
    }
    return differ;
}

static void take_lists(struct control_lists *to, struct bytes from)
{
    to->bytes = from.length;
    if (from.length > 0) {
        memcpy(to->ids, from.data, from.length);
    }
}

/* True: the node has other kinds or another policy, or may dial other servers, than before. */
static bool take_kinds(struct control_node *node, const struct proto_inventory *inventory)
{
    const size_t count = MIN_OF(servers_count(inventory), (size_t)PLACE_KINDS_MAX);
    bool differ = node->kinds_count != count || !bytes_equal(bytes_of_text(node->dials), inventory->dials);
    differ = differ || !bytes_is(inventory->policy, node->policy);
    FSM_SET(node->policy, inventory->policy);
    FSM_SET(node->dials, inventory->dials);
    for (size_t i = 0; i < count; i++) {
        differ = differ || !bytes_equal(bytes_of_text(node->kinds[i].name), servers_at(inventory, i)->name);
        const bool is_too_old =
            kind_is_too_old(servers_at(inventory, i)->name, servers_at(inventory, i)->version, NULL);
        differ = differ || is_too_old != node->kinds[i].is_too_old;
        node->kinds[i].is_too_old = is_too_old;
        FSM_SET(node->kinds[i].name, servers_at(inventory, i)->name);
        FSM_SET(node->kinds[i].version, servers_at(inventory, i)->version);
    }
    node->kinds_count = count;
    return differ;
}

/* True: they have changed. */
static bool take_shm_and_nvlink(struct control_node *node, const struct proto_inventory *inventory)
{
    const bool seeks = inventory->seeks_devices || inventory->driver_fault.length > 0;
    const bool differ = node->shm_bytes != inventory->shm_bytes || node->seeks_nvlink != seeks ||
                        !bytes_is(inventory->nvlink, node->nvlink);
    node->shm_bytes = inventory->shm_bytes;
    node->seeks_nvlink = seeks;
    FSM_SET(node->nvlink, inventory->nvlink);
    return differ;
}

static void take_inventory(struct control_node *node, const struct proto_inventory *inventory)
{
    node->cores = inventory->cores;
    node->memory_bytes = inventory->memory_bytes;
    node->memory_free_bytes = inventory->memory_free_bytes;
    FSM_SET(node->cpu, inventory->cpu);
    FSM_SET(node->cpu_path, inventory->cpu_path);
    FSM_SET(node->version, inventory->version);
    node->fitness = (enum proto_fitness)inventory->fitness;
    control_take_devices(node, inventory);
    node->clock_known = inventory->clock_known;
    node->clock_offset_s = inventory->clock_offset_s;
    node->models_free_bytes = inventory->models_free_bytes;
    take_lists(&node->models, inventory->models);
    take_lists(&node->models_missing, inventory->models_missing);
    if (inventory->checks_count == 0) {
        return; /* not told this time */
    }
    node->checks_count = inventory->checks_count;
    mem_free(node->checks);
    node->checks = mem_alloc_array(node->checks_count, sizeof(*node->checks));
    for (size_t i = 0; i < node->checks_count; i++) {
        struct control_check *check = &node->checks[i];
        const struct proto_check *from = &inventory->checks[i];
        check->level = from->level;
        FSM_SET(check->name, from->name);
        FSM_SET(check->found, from->found);
        FSM_SET(check->advice, from->advice);
    }
}

/* An agent's last words may come after its successor's first ones; what comes seconds later is of an agent that lives. Whether
 * the other one does, too, shows when it speaks again: a clock may have been set back between two lives. */
static void note_older(struct control_node *node, const struct proto_heartbeat *heartbeat, uint64_t now_us)
{
    if (heartbeat->incarnation < node->incarnation && now_us - node->begun_us >= TWIN_AFTER_US) {
        node->older_us = now_us;
        FSM_SET(node->twin_host, heartbeat->host);
    }
}

const char *control_twin(const struct control *control, const char *name, uint64_t now_us)
{
    const struct control_node *node = control_node(control, name);
    return node != NULL && node->twin_us != 0 && now_us - node->twin_us < TWIN_SILENT_US ? node->twin_host : NULL;
}

void control_heartbeat(struct control *control, const struct proto_heartbeat *heartbeat, const char *key,
                       uint64_t now_us)
{
    char name[FSM_NAME_MAX + 1];
    if (heartbeat->node.length == 0) {
        return;
    }
    fsm_text_set(name, sizeof(name), heartbeat->node);
    struct control_node *node = fsm_table_put(&control->nodes, name, sizeof(*node));
    bool older = heartbeat->incarnation < node->incarnation ||
                 (heartbeat->incarnation == node->incarnation && heartbeat->sequence <= node->sequence);
    if (node->heard_us != 0 && older && now_us - node->heard_us < control->health.down_after_us) {
        note_older(node, heartbeat, now_us);
        return;
    }
    if (node->incarnation != heartbeat->incarnation) {
        node->begun_us = now_us;
        node->older_us = 0;
    }
    node->twin_us = node->older_us != 0 && now_us - node->older_us < TWIN_SILENT_US ? now_us : node->twin_us;
    node->heard_us = now_us;
    node->sequence = heartbeat->sequence;
    FSM_SET(node->host, heartbeat->host);
    if (heartbeat->engines_key.length == CURVE_KEY_BYTES) {
        crypto_z85_encode(node->key, heartbeat->engines_key.data);
    } else {
        fsm_text_set(node->key, sizeof(node->key), bytes_of_text(key));
    }
    node->incarnation = heartbeat->incarnation;
    take_inventory(node, &heartbeat->inventory);
    control_warm_take(node, heartbeat);
    control_take_adapters(&node->adapters, heartbeat);
    const bool has_other_kinds = take_kinds(node, &heartbeat->inventory);
    if (take_shm_and_nvlink(node, &heartbeat->inventory) ||
        has_other_kinds) { /* placement may decide otherwise in the same state */
        control->placed_index = control->idle_index = 0;
    }
    node->gives_files = heartbeat->giver.link.length > 0;
    node->assign_index = heartbeat->assign_index;
    node->level = heartbeat->level;
    node->stops_in_s = heartbeat->stops_in_s;
    control->needs_index = needs_differ(node, heartbeat) ? 0 : control->needs_index;
    node->engines_count = MIN_OF(heartbeat->engines_count, (size_t)CONTROL_ENGINES_MAX);
    mem_free(node->engines);
    node->engines = mem_alloc_array(node->engines_count, sizeof(*node->engines));
    for (size_t i = 0; i < node->engines_count; i++) {
        take_engine(&node->engines[i], &heartbeat->engines[i]);
    }
}

enum status control_router_report(struct control *control, const struct proto_router_report *report,
                                  uint64_t view_index, uint64_t now_us)
{
    char name[FSM_NAME_MAX + 1];
    if (report->name.length == 0) {
        return STATUS_INVALID;
    }
    fsm_text_set(name, sizeof(name), report->name);
    if (control->routers.count >= CONTROL_ROUTERS_MAX && fsm_table_find(&control->routers, name) == NULL) {
        return STATUS_LIMIT;
    }
    struct control_router *router = fsm_table_put(&control->routers, name, sizeof(*router));
    FSM_SET(router->address, report->address);
    router->requests = report->requests;
    router->level = report->level;
    router->disk = report->disk;
    router->undelivered_s = report->undelivered_s;
    FSM_SET(router->warning, report->warning);
    router->labels = (struct labels){0};
    for (size_t i = 0; i < report->labels_count; i++) {
        (void)labels_set(&router->labels, report->labels[i].name);
    }
    router->view_index = view_index;
    mem_free(router->unreached);
    router->unreached_count = report->unreached_count;
    router->unreached =
        report->unreached_count > 0 ? mem_dup(report->unreached, report->unreached_count * sizeof(uint32_t)) : NULL;
    router->wake_ms = report->wake_ms;
    control_take_findings(control, report, now_us);
    control_take_versions(router, report);
    control_rest_report(control, name, report, now_us);
    control_take_rollouts(router, report);
    control_demand_take(control, report->demands, report->demands_count, now_us);
    for (size_t i = 0; i < report->suspects_count; i++) {
        quarantine_note(&control->quarantine, &report->suspects[i], false, now_us);
    }
    if (report->tells_counts) {
        tally_free(&router->tally);
    }
    for (size_t i = 0; i < report->counts_count; i++) {
        tally_add(&router->tally, report->counts[i], TALLY_CLUSTER_ROWS, now_us);
    }
    router->heard_us = now_us;
    return STATUS_OK;
}

bool control_wants_checks(const struct control *control, const char *name)
{
    const struct control_node *node = control_node(control, name);
    return node != NULL && node->checks_count == 0 &&
           (node->fitness == PROTO_FITNESS_FIT || node->fitness == PROTO_FITNESS_UNFIT);
}

const struct control_node *control_node(const struct control *control, const char *name)
{
    return fsm_table_find(&control->nodes, name);
}

const struct control_engine *control_engine(const struct control *control, const struct fsm_replica *replica,
                                            size_t stage)
{
    const struct control_node *node = control_node(control, replica->stages[stage].node);
    for (size_t i = 0; node != NULL && i < node->engines_count; i++) {
        const struct control_engine *engine = &node->engines[i];
        if (engine->epoch == replica->epoch && engine->stage == stage && strcmp(engine->replica, replica->name) == 0) {
            return engine;
        }
    }
    return NULL;
}

/* NULL when the list is full. */
struct control_command *control_add_command(struct control_commands *commands, enum proto_opcode opcode)
{
    if (commands->count == CONTROL_COMMANDS_MAX) {
        return NULL;
    }
    struct control_command *command = &commands->list[commands->count++];
    *command = (struct control_command){.opcode = opcode};
    return command;
}

/* With the devices that were heard of, or, of one that was not heard, known. */
static void propose_node(struct control_commands *commands, const struct fsm_node *known,
                         const struct control_node *heard, const struct proto_view_node *node)
{
    struct control_command *command = control_add_command(commands, PROTO_CMD_NODE);
    if (command != NULL) {
        command->any.cmd_node.node = *node;
        control_tell_devices(known, heard, command->devices, &command->any.cmd_node.node);
    }
}

/* While it is being examined, what was known holds. */
static bool is_unfit(const struct fsm_node *known, const struct control_node *heard)
{
    return heard->fitness == PROTO_FITNESS_EXAMINING || heard->seeks_devices ? known != NULL && known->unfit
                                                                             : heard->fitness == PROTO_FITNESS_UNFIT;
}

static bool node_differs(const struct fsm_node *known, const struct control_node *heard)
{
    return control_devices_differ(known, heard) || known->state == PROTO_NODE_DOWN ||
           known->incarnation != heard->incarnation || known->cores != heard->cores ||
           known->memory_bytes != heard->memory_bytes || known->unfit != is_unfit(known, heard) ||
           strcmp(known->host, heard->host) != 0 || strcmp(known->key, heard->key) != 0;
}

/* Nodes that were heard and are new, came back or changed. A new one joins when its preflight is over. */
static void step_heard(struct control *control, const struct fsm *fsm, uint64_t now_us,
                       struct control_commands *commands)
{
    size_t room = FSM_NODES_MAX - MIN_OF(fsm->nodes.count, (size_t)FSM_NODES_MAX);
    for (size_t i = 0; i < control->nodes.count; i++) {
        const struct control_node *heard = FSM_AT(control->nodes, control_node, i);
        const struct fsm_node *known = fsm_node(fsm, heard->name);
        const bool is_heard = now_us - MIN_OF(heard->heard_us, now_us) < control->health.suspect_after_us;
        bool joins =
            known == NULL && is_heard && heard->fitness != PROTO_FITNESS_EXAMINING && !heard->seeks_devices && room > 0;
        room -= joins;
        if (joins || (known != NULL && heard->health == HEALTH_UP && control_is_awake(control, known) &&
                      node_differs(known, heard))) {
            const struct proto_view_node node = {
                .name = bytes_of_text(heard->name),
                .state = known != NULL && known->drained ? PROTO_NODE_DRAINING : PROTO_NODE_UP,
                .host = bytes_of_text(heard->host),
                .key = bytes_of_text(heard->key),
                .cores = heard->cores,
                .memory_bytes = heard->memory_bytes,
                .incarnation = heard->incarnation,
                .unfit = is_unfit(known, heard),
            };
            propose_node(commands, known, heard, &node);
        }
    }
}

/* A node that an operator has taken out may come and go as it likes. */
static void note_return(struct control_node *heard, const struct fsm_node *known, uint64_t now_us)
{
    if (heard->was_down && known->state != PROTO_NODE_DOWN) {
        health_returned(&heard->flaps, now_us);
    }
    heard->was_down =
        known->state == PROTO_NODE_DOWN && known->wish == PROTO_WISH_OPEN && known->sleep == PROTO_SLEEP_NONE;
}

enum control_pause control_pause(const struct control *control)
{
    if (control->frozen &&
        (control->stepped_us < control->frozen_us + CONTROL_UNREACHABLE_US || !control_has_witnesses(control))) {
        return PAUSE_ALL;
    }
    return control->frozen || control->doubt_until_us != 0 ? PAUSE_STOPS : PAUSE_NONE;
}

/* When many nodes are silent, the fault may be the leader's. Then a node is down only if routers can't use it either. */
static void judge_in_doubt(struct control *control, const struct fsm *fsm, struct health_node *nodes, uint64_t now_us)
{
    const bool has_witnesses = control_has_witnesses(control);
    size_t missing = 0;
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const struct fsm_node *known = FSM_AT(fsm->nodes, fsm_node, i);
        missing += nodes[i].state != HEALTH_UP && known->sleep == PROTO_SLEEP_NONE;
        if (!nodes[i].logged_down && nodes[i].state != HEALTH_UP) {
            const uint64_t due_us = MAX_OF(nodes[i].heard_us, control->leading_since_us) +
                                    MAX_OF(control->health.down_after_us, (uint64_t)CONTROL_UNREACHABLE_US);
            const bool is_down = has_witnesses && now_us >= due_us && !control_node_serves(control, fsm, known->name);
            nodes[i].state = is_down ? HEALTH_DOWN : HEALTH_SUSPECT;
            control->doubt_until_us = is_down && control->frozen ? now_us + DOUBT_US : control->doubt_until_us;
        }
    }
    if (control->doubt_until_us != 0 && (missing < 2 || now_us >= control->doubt_until_us)) {
        control->doubt_until_us = control->placed_index = 0;
    }
}

/* Checks the health of every node in the log, and marks a silent one as down, once. A resting node is exempt. A node that
 * has drained before exiting is marked as down too, but does not count towards the detection of a partition. */
static void step_health(struct control *control, const struct fsm *fsm, uint64_t now_us,
                        struct control_commands *commands)
{
    size_t count = fsm->nodes.count;
    struct health_node *nodes = mem_new_array(struct health_node, count);
    for (size_t i = 0; i < count; i++) {
        const struct fsm_node *known = FSM_AT(fsm->nodes, fsm_node, i);
        const struct control_node *heard = control_node(control, known->name);
        nodes[i].heard_us = heard != NULL ? heard->heard_us : 0;
        nodes[i].logged_down = known->state == PROTO_NODE_DOWN || known->wish == PROTO_WISH_RESTING ||
                               (known->stopping && fsm_node_is_empty(fsm, known->name));
    }
    struct health_verdict verdict = health_judge(&control->health, nodes, count, control->leading_since_us, now_us);
    if (control_pause(control) != PAUSE_NONE && verdict.silent != control->silent) {
        control->placed_index = 0;
    }
    control->frozen_us = control->frozen ? control->frozen_us : now_us;
    control->frozen = verdict.frozen;
    control->silent = verdict.silent;
    if (control_pause(control) != PAUSE_NONE) {
        judge_in_doubt(control, fsm, nodes, now_us);
    }
    for (size_t i = 0; i < count; i++) {
        const struct fsm_node *known = FSM_AT(fsm->nodes, fsm_node, i);
        struct control_node *heard = fsm_table_find(&control->nodes, known->name);
        if (heard != NULL) {
            heard->health = nodes[i].state;
            note_return(heard, known, now_us);
        }
        if (known->state != PROTO_NODE_DOWN && known->wish != PROTO_WISH_RESTING && nodes[i].state == HEALTH_DOWN) {
            const struct proto_view_node node = {
                .name = bytes_of_text(known->name),
                .state = PROTO_NODE_DOWN,
                .host = bytes_of_text(known->host),
                .key = bytes_of_text(known->key),
                .cores = known->cores,
                .memory_bytes = known->memory_bytes,
                .incarnation = known->incarnation,
                .unfit = known->unfit,
            };
            propose_node(commands, known, NULL, &node);
        }
    }
    mem_free(nodes);
}

static enum proto_replica_state replica_state_of(enum proto_engine_phase state)
{
    switch (state) {
    case PROTO_ENGINE_READY:
        return PROTO_REPLICA_READY;
    case PROTO_ENGINE_DRAINING:
        return PROTO_REPLICA_DRAINING;
    case PROTO_ENGINE_STOPPED:
    case PROTO_ENGINE_FAILED:
        return PROTO_REPLICA_FAILED;
    case PROTO_ENGINE_STARTING:
    case PROTO_ENGINE_LOADING:
        return PROTO_REPLICA_PLACED;
    }
    UNREACHABLE();
}

/* What the agents' reports come to for a whole replica. */
struct finding {
    enum proto_replica_state state;
    const struct control_engine *head;                           /* whose endpoint and numbers count */
    const struct control_engine *stages[FSM_REPLICA_STAGES_MAX]; /* NULL: nothing is known, as it was */
    const char *reason;
};

static const struct control_engine nothing_runs = {.state = PROTO_ENGINE_STARTING};

/* What is known of one stage; NULL: nobody who could know has spoken. */
static const struct control_engine *find_stage(const struct control *control, const struct fsm_replica *replica,
                                               size_t stage)
{
    const struct control_node *node = control_node(control, replica->stages[stage].node);
    const struct control_engine *engine = control_engine(control, replica, stage);
    if (engine == NULL && node != NULL && node->assign_index >= replica->epoch) {
        return &nothing_runs; /* the agent knows of it and runs nothing yet */
    }
    return engine;
}

static bool has_failed(const struct control_engine *engine)
{
    return engine != NULL && replica_state_of(engine->state) == PROTO_REPLICA_FAILED;
}

/* Why a chain failed. Stages end by each other's end, and who followed may report first: the reason of one that was
 * lost by itself wins (it may still be being ended), even over one that is shown already; else the first one's stays.
 */
static const char *find_reason(const struct fsm_replica *replica, const struct finding *finding)
{
    const struct control_engine *best = NULL;
    bool shown = replica->state == PROTO_REPLICA_FAILED && replica->stages_count > 1;
    for (size_t i = 0; i < replica->stages_count; i++) {
        const struct control_engine *engine = finding->stages[i];
        if (engine == NULL || (engine->fault != PROTO_FAULT_OWN && !has_failed(engine))) {
            continue;
        }
        if (shown && engine->fault == PROTO_FAULT_OWN && strcmp(engine->reason, replica->reason) == 0) {
            return replica->reason;
        }
        best = best == NULL || engine->fault > best->fault ? engine : best;
    }
    return best != NULL && (!shown || best->fault == PROTO_FAULT_OWN) ? best->reason : replica->reason;
}

/* False: no conclusion. */
static bool find_out(const struct control *control, const struct fsm_replica *replica, struct finding *finding)
{
    bool all_known = true, all_ready = true;
    bool failed = false, drains = false;
    *finding = (struct finding){.reason = ""};
    for (size_t i = 0; i < replica->stages_count; i++) {
        const struct control_engine *engine = find_stage(control, replica, i);
        finding->stages[i] = engine;
        all_known = all_known && engine != NULL;
        all_ready = all_ready && engine != NULL && engine->state == PROTO_ENGINE_READY;
        failed = failed || has_failed(engine);
        drains = drains || (engine != NULL && engine->state == PROTO_ENGINE_DRAINING);
    }
    finding->head = finding->stages[0] != NULL ? finding->stages[0] : &nothing_runs;
    if (failed) {
        finding->state = PROTO_REPLICA_FAILED;
        finding->reason = find_reason(replica, finding);
        return true;
    }
    finding->state = replica_state_of(finding->head->state);
    if (finding->state == PROTO_REPLICA_READY && !all_ready) { /* a chain drains when any of its stages has to go */
        finding->state = drains ? PROTO_REPLICA_DRAINING : PROTO_REPLICA_PLACED;
    }
    finding->reason = finding->head->reason;
    if (replica->stages_count > 1 && finding->reason[0] == '\0' && finding->state == PROTO_REPLICA_PLACED) {
        finding->reason = replica->reason; /* why it starts anew, until it is ready */
    }
    return all_known;
}

static bool replica_differs(const struct fsm_replica *known, const struct finding *finding)
{
    const struct control_engine *head = finding->head;
    for (size_t i = 0; i < known->stages_count; i++) {
        const struct control_engine *engine = finding->stages[i];
        if (engine != NULL &&
            (engine->incarnation != known->stages[i].incarnation || strcmp(engine->link, known->stages[i].link) != 0)) {
            return true;
        }
    }
    return known->state != finding->state || known->class_id != head->class_id ||
           known->context_tokens != head->context_tokens || known->pool_tokens != head->pool_tokens ||
           known->incarnation != head->incarnation || strcmp(known->endpoint, head->endpoint) != 0 ||
           strcmp(known->reason, finding->reason) != 0;
}

static void step_replicas(struct control *control, const struct fsm *fsm, struct control_commands *commands)
{
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *known = FSM_AT(fsm->replicas, fsm_replica, i);
        struct finding finding;
        if (!control_nodes_are_there(fsm, known) || !find_out(control, known, &finding)) {
            continue;
        }
        const struct bytes listed_name = bytes_of_text(finding.head->listed_name);
        const bool has_new_name = fsm_wants_listed_name(fsm, known, listed_name);
        if (!has_new_name && !replica_differs(known, &finding)) {
            continue;
        }
        if (known->leaving && finding.state != PROTO_REPLICA_DRAINING) {
            continue; /* it won't be anything else any more */
        }
        struct control_command *command = control_add_command(commands, PROTO_CMD_REPLICA_STATE);
        if (command == NULL) {
            return;
        }
        for (size_t stage = 0; stage < known->stages_count; stage++) {
            const struct control_engine *engine = finding.stages[stage];
            command->stages[stage] = (struct proto_view_stage){
                .link = bytes_of_text(engine != NULL ? engine->link : known->stages[stage].link),
                .incarnation = engine != NULL ? engine->incarnation : known->stages[stage].incarnation};
        }
        command->any.cmd_replica_state = (struct proto_cmd_replica_state){
            .replica = bytes_of_text(known->name),
            .epoch = known->epoch,
            .state = finding.state,
            .endpoint = bytes_of_text(finding.head->endpoint),
            .class_id = finding.head->class_id,
            .context_tokens = finding.head->context_tokens,
            .pool_tokens = finding.head->pool_tokens,
            .reason = bytes_of_text(finding.reason),
            .incarnation = finding.head->incarnation,
            .stages = command->stages,
            .stages_count = known->stages_count,
            .listed_name = has_new_name ? listed_name : (struct bytes){0},
        };
    }
}

/* A node that takes too long to start anew is judged like all others from then on; one that never stopped goes on. */
static void step_rests(const struct control *control, const struct fsm *fsm, struct control_commands *commands)
{
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const struct fsm_node *node = FSM_AT(fsm->nodes, fsm_node, i);
        struct control_command *command = NULL;
        if (node->wish == PROTO_WISH_RESTING && control->time_s >= node->drain_end_s &&
            (command = control_add_command(commands, PROTO_CMD_NODE_WISH)) != NULL) {
            command->any.cmd_node_wish =
                (struct proto_cmd_node_wish){.name = bytes_of_text(node->name), .wish = PROTO_WISH_OPEN};
        }
    }
}

/* Removes the items whose names `known` no longer has. */
static void forget_gone(struct fsm_table *table, const struct fsm_table *known)
{
    for (size_t i = table->count; i-- > 0;) {
        if (fsm_table_find(known, table->items[i]) == NULL) {
            fsm_table_remove(table, table->items[i]);
        }
    }
}

void control_step(struct control *control, const struct fsm *fsm, uint64_t now_us, struct control_commands *commands)
{
    commands->count = 0;
    commands->scratch = NULL;
    if (!control->leading) {
        return;
    }
    if (now_us / TIDY_EVERY_US != control->stepped_us / TIDY_EVERY_US) {
        forget_gone(&control->warming, &fsm->replicas);
        forget_gone(&control->trials, &fsm->models);
    }
    control->stepped_us = now_us;
    control_schedule_step(control, fsm);
    control_demand_step(control, fsm, now_us);
    control_step_hosts(control, fsm);
    control_step_reachable(control, fsm, now_us);
    step_health(control, fsm, now_us, commands);
    const bool is_paused = control_pause(control) == PAUSE_ALL;
    /* Nothing is placed on a node that is about to be down, nor by numbers that are about to change. */
    const bool nodes_go = commands->count > 0, numbers_change = control_step_memory(control, fsm, commands);
    struct control_restless restless = {.moves = mem_new_array(bool, fsm->replicas.count)};
    control_step_power(control, fsm, now_us, commands);
    step_heard(control, fsm, now_us, commands);
    step_rests(control, fsm, commands);
    control_step_stops(control, fsm, commands);
    control_step_exits(control, fsm, commands);
    step_replicas(control, fsm, commands);
    control_step_verdicts(control, fsm, commands);
    control_step_formers(control, fsm, now_us, commands);
    control_speeds_step(control, fsm);
    control_step_rollouts(control, fsm, now_us, commands);
    control_step_adapters(control, fsm, commands);
    control_step_rest(control, fsm, now_us, &restless, commands);
    control_step_retries(control, fsm, commands);
    control_step_chains(control, fsm, now_us, commands, &restless);
    if (!is_paused && !nodes_go && !numbers_change) {
        control_step_placement(control, fsm, now_us, &restless, commands);
    }
    scaling_step(control, fsm, now_us, commands);
    control_step_quality(control, fsm, now_us, commands);
    control->idle_index = commands->count == 0 && !is_paused && !restless.any_waits ? fsm->index : 0;
    mem_free(restless.moves);
}

bool control_has_seen(const struct control *control, const struct fsm *fsm, uint64_t index)
{
    const bool may_wait =
        fsm->replicas.count > MANY_REPLICAS && control->stepped_us < control->placed_us + LOOK_AGAIN_US;
    return index != 0 && (index == fsm->index || (may_wait && index >= fsm->view_index));
}

bool control_is_settled(const struct control *control, const struct fsm *fsm)
{
    return control->leading && fsm->index != 0 && control->idle_index == fsm->index &&
           control_knows_nodes(control, fsm);
}

bool control_knows_nodes(const struct control *control, const struct fsm *fsm)
{
    bool knows = true;
    for (size_t i = 0; knows && i < fsm->nodes.count; i++) {
        const struct fsm_node *node = FSM_AT(fsm->nodes, fsm_node, i);
        knows = node->state == PROTO_NODE_DOWN || node->wish == PROTO_WISH_RESTING ||
                control_node(control, node->name) != NULL;
    }
    for (size_t i = 0; knows && i < control->nodes.count; i++) {
        const struct control_node *heard = FSM_AT(control->nodes, control_node, i);
        knows = heard->fitness != PROTO_FITNESS_EXAMINING && !heard->seeks_devices;
    }
    return knows;
}

void control_commands_free(struct control_commands *commands)
{
    mem_free(commands->scratch);
    commands->scratch = NULL;
    commands->count = 0;
}
