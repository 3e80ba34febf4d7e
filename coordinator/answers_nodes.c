/* coordinator/answers_nodes.c: nodes: their rows of STATUS, with why one gets no replicas, and NODES. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "coordinator/answers_rows.h"
#include "coordinator/control/control_demand.h"
#include "coordinator/control/control_power.h"
#include "coordinator/control/control_reachable.h"
#include "coordinator/control/control_verdicts.h"
#include "proto/servers.h"
#include "proto/settings.h"
#include "worker/kinds/kind.h"

enum { TWIN_TEXT_BYTES = 300, WHY_BYTES = 300, CHECK_FAILED = 2 };

/* What operators want of a node that is up. */
static const char *rest_of(const struct fsm *fsm, const struct fsm_node *node)
{
    if (node->wish == PROTO_WISH_DRAINING && !fsm_node_is_empty(fsm, node->name)) {
        return "draining";
    }
    return node->wish == PROTO_WISH_DRAINING ? "drained" : node->wish == PROTO_WISH_RESTING ? "resting" : "cordoned";
}

static const char *node_state(const struct fsm *fsm, const struct fsm_node *node, const struct control *control,
                              uint64_t now_us)
{
    static const char *const names[] = {"up", "suspect", "down", "draining"}; /* nothing sends 1 */
    if (node->sleep != PROTO_SLEEP_NONE) {
        return control_is_queued(control, node) ? "queued" : control_sleep_name(node);
    }
    if (node->stopping && node->state == PROTO_NODE_DOWN) {
        return "stopped";
    }
    bool new_leader = now_us - control->leading_since_us < control->health.suspect_after_us;
    const struct control_node *heard = control_node(control, node->name);
    bool silent = heard != NULL ? heard->health == HEALTH_SUSPECT : !new_leader;
    if (node->state != PROTO_NODE_DOWN && silent && node->wish != PROTO_WISH_RESTING) {
        return "suspect";
    }
    if (node->state == PROTO_NODE_UP && control_twin(control, node->name, now_us) != NULL) {
        return "twice";
    }
    if (node->state == PROTO_NODE_UP && node->wish != PROTO_WISH_OPEN) {
        return rest_of(fsm, node);
    }
    return node->state == PROTO_NODE_UP && node->unfit ? "unfit" : names[node->state];
}

/* The first check that failed, with what to do. */
static struct bytes why_unfit(const struct control_node *heard, struct arena *arena)
{
    if (heard != NULL && heard->driver_fault[0] != '\0') {
        return bytes_of_text(heard->driver_fault);
    }
    for (size_t i = 0; heard != NULL && i < heard->checks_count; i++) {
        const struct control_check *check = &heard->checks[i];
        char *text = check->level == CHECK_FAILED ? answers_room(arena, 1, sizeof(*check)) : NULL;
        if (text != NULL) {
            snprintf(text, sizeof(*check), "%s: %s; %s", check->name, check->found, check->advice);
            return bytes_of_text(text);
        }
    }
    return bytes_of_text("failed its preflight: see shoal doctor");
}

static struct bytes why_twice(const char *host, struct arena *arena)
{
    char *text = answers_room(arena, 1, TWIN_TEXT_BYTES);
    if (text != NULL) {
        snprintf(text, TWIN_TEXT_BYTES,
                 "a machine at %s reports with the same key: a clone? Remove its key file there, and join it again",
                 host);
    }
    return bytes_of_text(text != NULL ? text : "");
}

static struct bytes why_held(const struct control_node *heard, uint64_t held_us, struct arena *arena)
{
    char *text = answers_room(arena, 1, WHY_BYTES);
    if (text != NULL) {
        snprintf(text, WHY_BYTES, "flapping, down %u times recently: held out of new placements for another %llu s",
                 heard->flaps.returns, (unsigned long long)((held_us + 999999) / 1000000));
    }
    return bytes_of_text(text != NULL ? text : "");
}

/* What a node's silence pauses, or the evidence against it. NULL: neither. */
static const char *why_distrusted(const struct control *control, const struct control_node *heard, struct bytes state)
{
    static const char *const pauses[] = {[PAUSE_STOPS] =
                                             "many nodes fell silent at once, so replicas start only in free room: "
                                             "preemption is paused, and so are changes that must stop a replica first",
                                         [PAUSE_ALL] = "many nodes are silent, so placement is paused until routers "
                                                       "confirm the loss, or `shoal node remove --dead` does"};
    static const char unreachable[] =
        "routers could not reach an engine here, so new replicas prefer other nodes; check its firewall and --host";
    static const char *const faults[] = {
        [PLACE_FAILS_STARTS] =
            "a replica failed to start here but started elsewhere, so new replicas prefer other nodes",
        [PLACE_SICK] = "a replica was sick here, so new replicas prefer other nodes",
        [PLACE_CRASHES] = "an engine kept crashing here, so new replicas prefer other nodes",
        [PLACE_WAS_UNREACHABLE] = unreachable,
        [PLACE_UNREACHABLE] = unreachable};
    return bytes_is(state, "suspect") || bytes_is(state, "down") ? pauses[control_pause(control)]
           : heard != NULL && control->nodes.count > 1           ? faults[heard->fault]
                                                                 : NULL;
}

static void add_old_server(struct proto_status_row *row, const struct fsm *fsm, const struct control_node *heard,
                           struct arena *arena)
{
    for (size_t i = 0; heard != NULL && i < heard->kinds_count; i++) {
        const struct control_kind *kind = &heard->kinds[i];
        for (size_t j = 0; kind->is_too_old && j < fsm->models.count; j++) {
            const struct proto_view_model *spec = FSM_AT(fsm->models, fsm_model, j)->spec;
            char server[SETTING_SERVER_BYTES];
            const struct bytes engine = bytes_of_text(settings_server(spec->engine, spec->engine_build, server));
            struct error *error = bytes_is(engine, kind->name) ? answers_room(arena, 1, sizeof(*error)) : NULL;
            if (error != NULL && kind_is_too_old(engine, bytes_of_text(kind->version), error)) {
                answers_add_reason(row, bytes_of_text(error->text), arena);
                return;
            }
        }
    }
}

void answers_add_nodes(struct proto_status *status, const struct fsm *fsm, const struct control *control,
                       uint64_t now_us, struct arena *arena)
{
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const struct fsm_node *node = FSM_AT(fsm->nodes, fsm_node, i);
        struct proto_status_row *row =
            answers_add_row(status, "node", node->name, node->host, node_state(fsm, node, control, now_us));
        const struct control_node *heard = control_node(control, node->name);
        const char *twin = control_twin(control, node->name, now_us);
        if (twin != NULL) {
            answers_add_reason(row, why_twice(twin, arena), arena);
        }
        if (node->unfit) {
            answers_add_reason(row, why_unfit(heard, arena), arena);
        }
        const uint64_t held_us = node->state != PROTO_NODE_DOWN ? control_held_us(control, node->name, now_us) : 0;
        if (held_us > 0) {
            answers_add_reason(row, why_held(heard, held_us, arena), arena);
        }
        char power[CONTROL_POWER_REASON_BYTES];
        const bool is_powered = node->power == PROTO_POWER_AUTO || node->sleep != PROTO_SLEEP_NONE;
        if (is_powered && control_power_warns(control, fsm, node, power)) {
            answers_add_reason(row, bytes_of_text(power), arena);
        }
        answers_add_reason(row, control_gpu_trouble(node, heard, arena), arena);
        add_old_server(row, fsm, heard, arena);
        const char *distrust = why_distrusted(control, heard, row->state);
        if (distrust != NULL && row->reason.length == 0) { /* any of the others explains it */
            row->reason = bytes_of_text(distrust);
        }
    }
}

static struct proto_inventory inventory_of(const struct fsm_node *node, const struct control_node *heard,
                                           bool has_checks, struct arena *arena)
{
    struct proto_inventory inventory = {.cores = heard->cores,
                                        .memory_bytes = heard->memory_bytes,
                                        .memory_free_bytes = heard->memory_free_bytes,
                                        .cpu = bytes_of_text(heard->cpu),
                                        .cpu_path = bytes_of_text(heard->cpu_path),
                                        .version = bytes_of_text(heard->version),
                                        .fitness = heard->fitness,
                                        .driver_fault = bytes_of_text(heard->driver_fault),
                                        .clock_known = heard->clock_known,
                                        .clock_offset_s = heard->clock_offset_s,
                                        .models_free_bytes = heard->models_free_bytes,
                                        .shm_bytes = heard->shm_bytes,
                                        .nvlink = bytes_of_text(heard->nvlink),
                                        .dials = bytes_of_text(heard->dials),
                                        .policy = bytes_of_text(heard->policy),
                                        .models = bytes_of(heard->models.ids, heard->models.bytes),
                                        .models_missing =
                                            bytes_of(heard->models_missing.ids, heard->models_missing.bytes)};
    inventory.devices = answers_room(arena, heard->devices_count, sizeof(*inventory.devices));
    for (size_t i = 0; inventory.devices != NULL && i < heard->devices_count; i++) {
        inventory.devices[inventory.devices_count++] = fsm_device_told(&heard->devices[i]);
        inventory.devices[i].cordon = node->devices[i].cordon;
    }
    inventory.device_loads = answers_room(arena, heard->loads_count, sizeof(*inventory.device_loads));
    for (size_t i = 0; inventory.device_loads != NULL && heard->health == HEALTH_UP && i < heard->loads_count; i++) {
        inventory.device_loads[inventory.device_loads_count++] = heard->loads[i];
    }
    inventory.kinds = answers_room(arena, heard->kinds_count, sizeof(*inventory.kinds));
    for (size_t i = 0; inventory.kinds != NULL && i < heard->kinds_count; i++) {
        servers_add(&inventory, heard->kinds[i].name, heard->kinds[i].version);
    }
    inventory.checks = has_checks ? answers_room(arena, heard->checks_count, sizeof(*inventory.checks)) : NULL;
    for (size_t i = 0; inventory.checks != NULL && i < heard->checks_count; i++) {
        const struct control_check *check = &heard->checks[i];
        if (check->level != 0 && strcmp(check->name, "gpu") == 0 && heard->devices[0].uuid[0] != '\0') {
            continue; /* as of the agent's start; gpu_trouble is up to date */
        }
        inventory.checks[inventory.checks_count++] = (struct proto_check){.level = check->level,
                                                                          .name = bytes_of_text(check->name),
                                                                          .found = bytes_of_text(check->found),
                                                                          .advice = bytes_of_text(check->advice)};
    }
    return inventory;
}

static int compare_names(const void *left, const void *right)
{
    const struct proto_node_report *a = left, *b = right;
    return bytes_compare(a->name, b->name);
}

/* Of each node; one that has several stages of a replica has it once. */
static void count_replicas(const struct fsm *fsm, struct proto_nodes *answer)
{
    for (size_t i = 0; i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        for (size_t stage = 0; stage < replica->stages_count; stage++) {
            const struct proto_node_report sought = {.name = bytes_of_text(replica->stages[stage].node)};
            struct proto_node_report *node =
                bsearch(&sought, answer->nodes, answer->nodes_count, sizeof(*answer->nodes), compare_names);
            bool is_first = node != NULL;
            for (size_t other = 0; other < stage && is_first; other++) {
                is_first = strcmp(replica->stages[other].node, replica->stages[stage].node) != 0;
            }
            if (is_first) {
                node->replicas++;
            }
            if (node != NULL && !replica->leaving) {
                node->devices_used |= replica->stages[stage].devices;
            }
        }
    }
    for (size_t i = 0; i < answer->nodes_count; i++) { /* a shared one counts once */
        answer->nodes[i].devices_used = (uint64_t)__builtin_popcountll(answer->nodes[i].devices_used);
    }
}

static enum status tell_nodes(const struct fsm *fsm, const struct control *control, bool has_checks, uint64_t request,
                              uint64_t now_us, struct buf *out, struct error *error)
{
    struct proto_nodes answer = {.has_power_program = control->has_power_program, .request = request};
    struct arena arena;
    arena_init(&arena, ANSWER_ARENA_BYTES);
    answer.nodes = mem_new_array(struct proto_node_report, MAX_OF(fsm->nodes.count, (size_t)1));
    answer.nodes_count = fsm->nodes.count;
    for (size_t i = 0; i < fsm->nodes.count; i++) {
        const struct fsm_node *node = FSM_AT(fsm->nodes, fsm_node, i);
        const struct control_node *heard = control_node(control, node->name);
        answer.nodes[i] = (struct proto_node_report){.name = bytes_of_text(node->name),
                                                     .host = bytes_of_text(node->host),
                                                     .state = bytes_of_text(node_state(fsm, node, control, now_us)),
                                                     .price_hour = node->price_hour,
                                                     .copies = node->copies,
                                                     .gpu_trouble = control_gpu_trouble(node, heard, &arena),
                                                     .power = node->power};
        answer.nodes[i].labels = answers_labels(&node->labels, &arena, &answer.nodes[i].labels_count);
        if (heard != NULL) {
            answer.nodes[i].inventory = inventory_of(node, heard, has_checks, &arena);
            answer.nodes[i].engines = heard->engines_count;
        }
    }
    count_replicas(fsm, &answer);
    if (has_checks) {
        control_tell_demands(control, fsm, &arena, &answer);
    }
    enum status status = proto_encode(out, PROTO_NODES, &answer, error);
    arena_free(&arena);
    mem_free(answer.nodes);
    return status;
}

enum status answer_nodes(const struct fsm *fsm, const struct control *control, uint64_t request, uint64_t now_us,
                         struct buf *out, struct error *error)
{
    return tell_nodes(fsm, control, true, request, now_us, out, error);
}

enum status answer_nodes_briefly(const struct fsm *fsm, const struct control *control, uint64_t request,
                                 uint64_t now_us, struct buf *out, struct error *error)
{
    return tell_nodes(fsm, control, false, request, now_us, out, error);
}
