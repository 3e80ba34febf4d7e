/* coordinator/events.c: see events.h. docs/guides/operate/logs.md lists the kinds. */
#include "coordinator/events.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/array.h"
#include "base/check.h"
#include "coordinator/control/control_verdicts.h"
#include "coordinator/state/fsm_table.h"
#include "proto/audit.h"
#include "proto/settings.h"

enum { EVENTS_MAX = 256, EVENT_BYTES_MAX = 2048, REASON_MAX = 480, ARENA_BYTES = 1 << 20 };

/* The arguments of a %.*s. */
#define TEXT(text) (int)(text).length, (text).length > 0 ? (const char *)(text).data : ""

struct subject {
    struct bytes model, replica;
    struct proto_name nodes[FSM_REPLICA_STAGES_MAX];
    size_t nodes_count;
};

/* A kind that begins with '!' is a warning. */
static void add(struct events *events, struct subject of, const char *kind, const char *format, ...) PRINTF_LIKE(4, 5);
static void add(struct events *events, struct subject of, const char *kind, const char *format, ...)
{
    if (events->count >= MIN_OF(events->room_bytes / EVENT_BYTES_MAX, (size_t)EVENTS_MAX)) {
        return;
    }
    char *reason = mem_alloc(EVENT_BYTES_MAX);
    va_list args;
    va_start(args, format);
    (void)vsnprintf(reason, REASON_MAX + 1, format, args);
    va_end(args);
    const size_t used = strlen(reason);
    if (events->who != NULL) {
        (void)snprintf(reason + used, EVENT_BYTES_MAX - used, "%sby operator/%s", used > 0 ? ", " : "", events->who);
    }
    *ARRAY_PUSH(events) = (struct proto_event){.wall_s = events->wall_s,
                                               .kind = bytes_of_text(kind + (kind[0] == '!')),
                                               .model = of.model,
                                               .replica = of.replica,
                                               .nodes = mem_dup(of.nodes, sizeof(of.nodes)),
                                               .nodes_count = of.nodes_count,
                                               .reason = audit_cut(bytes_of_text(reason), REASON_MAX),
                                               .is_warning = kind[0] == '!',
                                               .needs_empty = strcmp(kind, "drained") == 0};
}

static const void *find(const struct fsm_table *table, struct bytes text)
{
    char name[FSM_NAME_MAX + 1];
    return fsm_table_find(table, bytes_to_text(name, sizeof(name), text));
}

static struct subject of_model(struct bytes name)
{
    return (struct subject){.model = name};
}

static struct subject of_node(struct bytes name)
{
    return (struct subject){.nodes = {{name}}, .nodes_count = 1};
}

static struct subject of_replica(const struct fsm_replica *replica)
{
    struct subject of = {.model = bytes_of_text(replica->model), .replica = bytes_of_text(replica->name)};
    for (; of.nodes_count < replica->stages_count; of.nodes_count++) {
        of.nodes[of.nodes_count].name = bytes_of_text(replica->stages[of.nodes_count].node);
    }
    return of;
}

/* ---- replicas ---------------------------------------------------------------------------------------------------- */

/* NULL: nothing is wrong with it. */
static const char *why_unwanted(const struct fsm *fsm, const struct fsm_replica *replica)
{
    const struct fsm_model *model = fsm_replica_model(fsm, replica);
    for (size_t i = 0; model != NULL && i < replica->stages_count; i++) {
        const struct fsm_node *node = fsm_node(fsm, replica->stages[i].node);
        if (node == NULL || node->state == PROTO_NODE_DOWN) {
            return "its node is down";
        }
        if (node->wish == PROTO_WISH_DRAINING || !labels_have(&node->labels, &model->on)) {
            return node->wish == PROTO_WISH_DRAINING ? "its node is draining" : "its node lacks the model's labels";
        }
        for (size_t gpu = 0; gpu < node->devices_count; gpu++) {
            if ((replica->stages[i].devices >> gpu & 1) != 0 &&
                (node->devices[gpu].fault[0] != '\0' || node->devices[gpu].cordon == PROTO_CORDON_OPERATOR)) {
                return "its GPU is out of service";
            }
        }
    }
    if (replica->verdict.sickness != SICKNESS_NONE) {
        return replica->verdict.sickness == SICKNESS_DISPUTED ? "its answers are disputed" : "it is sick";
    }
    return replica->restarts                       ? "an operator restarted it"
           : fsm_replica_is_outdated(fsm, replica) ? "another version replaces it"
                                                   : NULL;
}

static void describe_place(struct events *events, const struct proto_cmd_place *command)
{
    const struct fsm_model *model = find(&events->fsm->models, command->model);
    const struct fsm_replica *was = find(&events->fsm->replicas, command->replica);
    const struct fsm_replica *other =
        find(&events->fsm->replicas, was != NULL ? bytes_of_text(was->instead_of) : command->instead_of);
    struct subject of = {command->model, command->replica, {{command->node}}, command->node.length > 0};
    for (size_t i = 1; i < command->stages_count; i++) {
        of.nodes[of.nodes_count++].name = command->stages[i].node;
    }
    if (of.nodes_count == 0) {
        add(events, of, "!pending", "%.*s", TEXT(command->reason));
    } else if (was != NULL && was->stages_count > 0) {
        add(events, of, "placed", "again%s%s", was->reason[0] != '\0' ? ": " : "", was->reason);
    } else if (other != NULL) {
        const char *why = why_unwanted(events->fsm, other);
        add(events, of, "placed", "instead of %s: %s", other->name, why != NULL ? why : "it is moving");
    } else if (model != NULL && model->spec->on_trial && model->spec->version == command->version) {
        add(events, of, "placed", "to try version %" PRIu64, command->version);
    } else if (model != NULL) {
        add(events, of, "placed", "the model wants %" PRIu64 " replica%s", model->spec->replicas,
            model->spec->replicas == 1 ? "" : "s");
    }
}

static void describe_state(struct events *events, const struct proto_cmd_replica_state *command)
{
    const struct fsm_replica *was = find(&events->fsm->replicas, command->replica);
    bool has_crashed = false; /* that is an event of its own */
    uint64_t loaded_ms = 0;
    if (was == NULL) {
        return;
    }
    for (size_t i = 0; i < was->stages_count; i++) {
        const struct control_engine *engine = control_engine(events->control, was, i);
        has_crashed |= engine != NULL && engine->exits > 0 && bytes_is(command->reason, engine->last_exit);
        loaded_ms = engine != NULL ? MAX_OF(loaded_ms, engine->loaded_ms) : loaded_ms;
    }
    const bool turns = was->state != command->state, is_other = was->incarnation != command->incarnation;
    if (command->state == PROTO_REPLICA_READY && was->state == PROTO_REPLICA_LOST && !is_other) {
        add(events, of_replica(was), "started", "its node is back");
    } else if (command->state == PROTO_REPLICA_READY && (turns || is_other)) {
        add(events, of_replica(was), "started", loaded_ms > 0 ? "ready after %.1f s" : "ready",
            (double)loaded_ms / 1000);
    } else if (command->state == PROTO_REPLICA_FAILED && !has_crashed &&
               (turns || !bytes_is(command->reason, was->reason))) {
        add(events, of_replica(was), "!failed", "%.*s", TEXT(command->reason));
    }
}

static void describe_exit(struct events *events, const struct proto_cmd_replica_exit *command)
{
    const struct fsm_replica *was = find(&events->fsm->replicas, command->replica);
    if (was != NULL && command->exits > was->life.exits + 1) {
        add(events, of_replica(was), "!crashed", "%" PRIu64 " times, last: %.*s", command->exits - was->life.exits,
            TEXT(command->reason));
    } else if (was != NULL && command->exits > 0) { /* with the same count, a chain's reason is known better */
        add(events, of_replica(was), command->exits != was->life.exits ? "!crashed" : "!failed", "%.*s",
            TEXT(command->reason));
    }
}

static void describe_verdict(struct events *events, const struct proto_cmd_replica_verdict *command)
{
    const struct fsm_replica *was = find(&events->fsm->replicas, command->replica);
    struct fsm_verdict verdict = {.sickness = (enum sickness)command->sickness};
    char text[PLACE_REASON_MAX + 1];
    if (was == NULL || verdict.sickness == was->verdict.sickness || verdict.sickness >= SICKNESS_COUNT) {
        return;
    }
    FSM_SET(verdict.evidence, command->evidence);
    control_describe_verdict(was, &verdict, text);
    if (verdict.sickness != SICKNESS_NONE) {
        add(events, of_replica(was), "!sick", "%s", text);
    } else if (was->state == PROTO_REPLICA_READY) {
        add(events, of_replica(was), "recovered", "its verdict was: %s", sickness_rules[was->verdict.sickness].name);
    }
}

/* What is wrong with the replica, if anything, and then why placement lets it go now. */
static void describe_end(struct events *events, struct bytes name)
{
    const struct fsm_replica *was = find(&events->fsm->replicas, name);
    if (was != NULL && !was->leaving) {
        const char *fault = why_unwanted(events->fsm, was), *why = events->why != NULL ? events->why : "";
        if (fault == NULL || strcmp(fault, why) == 0) {
            add(events, of_replica(was), "stopped", "%s", why[0] != '\0' ? why : "its engine or its model is gone");
        } else {
            add(events, of_replica(was), "stopped", "%s%s%s", fault, why[0] != '\0' ? "; " : "", why);
        }
    }
}

/* The replica goes, and may have been the last one of a node. */
static void describe_drains(struct events *events, struct bytes name)
{
    const struct fsm_replica *was = find(&events->fsm->replicas, name);
    for (size_t i = 0; was != NULL && i < was->stages_count; i++) {
        const struct fsm_node *node = fsm_node(events->fsm, was->stages[i].node);
        if (node != NULL && node->wish == PROTO_WISH_DRAINING &&
            (i == 0 || strcmp(node->name, was->stages[i - 1].node) != 0)) {
            add(events, of_node(bytes_of_text(node->name)), "drained", "its last replica has left");
        }
    }
}

/* ---- models ------------------------------------------------------------------------------------------------------ */

static void describe_put(struct events *events, const struct proto_cmd_model_put *command)
{
    const struct fsm_model *was = find(&events->fsm->models, command->model.name);
    struct proto_view_model after = command->model;
    struct buf names;
    if (was == NULL) {
        add(events, of_model(after.name), "added", "%s", "");
        return;
    }
    if (!settings_scale(&after) && after.replicas != was->spec->replicas) {
        add(events, of_model(after.name), "scaled", "from %" PRIu64 " to %" PRIu64, was->spec->replicas,
            after.replicas);
    }
    after.replicas = was->spec->replicas;
    after.ranks = MAX_OF(after.ranks, (uint64_t)1);
    after.stages = MAX_OF(after.stages, (uint64_t)1);
    buf_init(&names, REASON_MAX);
    buf_append_text(&names, command->has_new_files || !bytes_equal(after.files, was->spec->files) ? "files" : "");
    for (size_t i = 0; i < settings_count; i++) {
        if (!setting_equal(&settings[i], was->spec, &after)) {
            buf_printf(&names, "%s%s", names.length > 0 ? ", " : "", settings[i].name);
        }
    }
    if (names.length > 0) {
        add(events, of_model(after.name), "changed", "%s", buf_text(&names));
    }
    buf_free(&names);
}

static void describe_rest(struct events *events, const struct proto_cmd_model_rest *command)
{
    const struct fsm_model *was = find(&events->fsm->models, command->name);
    const bool rests = command->rest == PROTO_REST_RESTING,
               turns = was != NULL && rests != (was->spec->rest == PROTO_REST_RESTING);
    if (was != NULL && command->gave_way_to.length > 0 && (rests || !turns) &&
        (turns || !bytes_equal(command->gave_way_to, was->spec->gave_way_to))) {
        add(events, of_model(command->name), "!preempted", "%.*s needs its memory", TEXT(command->gave_way_to));
    } else if (turns) {
        add(events, of_model(command->name), "scaled", "%s%s", rests ? "to 0" : "up from 0",
            events->who != NULL ? ""
            : rests             ? ": it is idle"
                                : ": it is needed again");
    }
}

static void describe_scale(struct events *events, const struct proto_cmd_model_scale *command)
{
    if (command->reason.length > 0) {
        add(events, of_model(command->name), "scaled", "%.*s", TEXT(command->reason));
    }
}

/* ---- nodes ------------------------------------------------------------------------------------------------------- */

static void describe_node(struct events *events, const struct proto_view_node *node)
{
    const struct fsm_node *was = find(&events->fsm->nodes, node->name);
    const struct subject of = of_node(node->name);
    if (was == NULL) {
        add(events, of, "up", "it has joined");
    } else if (node->state == PROTO_NODE_DOWN) {
        add(events, of, was->stopping ? "down" : "!down",
            was->stopping ? "its agent has stopped" : "its heartbeats have stopped");
        for (size_t i = 0; i < events->fsm->replicas.count; i++) {
            const struct fsm_replica *replica = FSM_AT(events->fsm->replicas, fsm_replica, i);
            if (fsm_replica_is_on(replica, was->name)) {
                add(events, of_replica(replica), "!lost", "node %s is down", was->name);
            }
        }
    } else if (was->state == PROTO_NODE_DOWN || was->incarnation != node->incarnation) {
        add(events, of, "up",
            was->incarnation != node->incarnation ? "its agent has restarted" : "it is reporting again");
    }
    if (node->unfit && (was == NULL || !was->unfit)) {
        add(events, of, "!unhealthy", "it failed its preflight: see `shoal doctor`");
    }
    for (size_t i = 0; i < node->devices_count; i++) {
        if (node->devices[i].fault.length > 0 &&
            (was == NULL || !bytes_is(node->devices[i].fault, was->devices[i].fault))) {
            add(events, of, "!unhealthy", "GPU %zu: %.*s", i, TEXT(node->devices[i].fault));
        }
    }
}

static void describe_wish(struct events *events, struct bytes name, uint64_t wish, const char *why)
{
    static const char *const kinds[] = {"uncordoned", "cordoned", "draining", "maintenance"};
    const struct fsm_node *was = find(&events->fsm->nodes, name);
    if (was != NULL && was->wish != wish) {
        const bool is_done = wish == PROTO_WISH_DRAINING && fsm_node_is_empty(events->fsm, was->name);
        add(events, of_node(name), is_done ? "drained" : kinds[wish], "%s", events->who != NULL ? "" : why);
    }
}

/* ---- any command ------------------------------------------------------------------------------------------------- */

static void describe(struct events *events, enum proto_opcode opcode, const union proto_any *any)
{
    static const char *const sleeps[] = {"", "off: it is idle", "on: it is needed",
                                         "on failed: it did not report in time"};
    if (opcode == PROTO_CMD_PLACE) {
        describe_place(events, &any->cmd_place);
        describe_drains(events, any->cmd_place.replica);
    } else if (opcode == PROTO_CMD_REPLICA_STATE) {
        describe_state(events, &any->cmd_replica_state);
    } else if (opcode == PROTO_CMD_REPLICA_EXIT) {
        describe_exit(events, &any->cmd_replica_exit);
    } else if (opcode == PROTO_CMD_REPLICA_VERDICT) {
        describe_verdict(events, &any->cmd_replica_verdict);
    } else if (opcode == PROTO_CMD_REPLICA_READMIT) {
        const struct fsm_replica *was = find(&events->fsm->replicas, any->cmd_replica_readmit.replica);
        add(events, was != NULL ? of_replica(was) : (struct subject){0}, "readmitted", "%s", "");
    } else if (opcode == PROTO_CMD_REPLICA_LEAVE) {
        describe_end(events, any->cmd_replica_leave.replica);
    } else if (opcode == PROTO_CMD_UNPLACE) {
        describe_end(events, any->cmd_unplace.replica);
        describe_drains(events, any->cmd_unplace.replica);
    } else if (opcode == PROTO_CMD_MODEL_PUT) {
        describe_put(events, &any->cmd_model_put);
    } else if (opcode == PROTO_CMD_MODEL_REMOVE) {
        add(events, of_model(any->cmd_model_remove.name), "removed", "%s", "");
    } else if (opcode == PROTO_CMD_MODEL_RESTART) {
        add(events, of_model(any->cmd_model_restart.name), "restarted", "%.*s", TEXT(any->cmd_model_restart.replica));
    } else if (opcode == PROTO_CMD_MODEL_SCALE) {
        describe_scale(events, &any->cmd_model_scale);
    } else if (opcode == PROTO_CMD_MODEL_REST) {
        describe_rest(events, &any->cmd_model_rest);
    } else if (opcode == PROTO_CMD_MODEL_PROMOTE) {
        add(events, of_model(any->cmd_model_promote.name), "promoted", "version %" PRIu64 " replaces the old one",
            any->cmd_model_promote.version);
    } else if (opcode == PROTO_CMD_MODEL_WITHDRAW) {
        add(events, of_model(any->cmd_model_withdraw.name), "!rolled-back", "version %" PRIu64 ": %.*s",
            any->cmd_model_withdraw.version, TEXT(any->cmd_model_withdraw.reason));
    } else if (opcode == PROTO_CMD_NODE) {
        describe_node(events, &any->cmd_node.node);
    } else if (opcode == PROTO_CMD_NODE_WISH) {
        describe_wish(events, any->cmd_node_wish.name, any->cmd_node_wish.wish, "its maintenance has timed out");
    } else if (opcode == PROTO_CMD_NODE_STOP) {
        describe_wish(events, any->cmd_node_stop.name, PROTO_WISH_DRAINING, "its agent is about to exit");
    } else if (opcode == PROTO_CMD_NODE_SLEEP) {
        add(events, of_node(any->cmd_node_sleep.name),
            any->cmd_node_sleep.sleep == PROTO_SLEEP_STUCK ? "!power" : "power", "%s",
            sleeps[any->cmd_node_sleep.sleep]);
    } else if (opcode == PROTO_CMD_QUORUM_BACK) {
        add(events, (struct subject){0}, "!quorum", "the coordinators had no quorum for %" PRIu64 " s",
            any->cmd_quorum_back.lost_s);
    } else if (opcode == PROTO_CMD_NODE_REMOVE) {
        add(events, of_node(any->cmd_node_remove.name), "removed", "%s", "");
    }
}

void events_open(struct events *events, struct bytes command)
{
    struct arena arena;
    struct proto_message message;
    arena_init(&arena, ARENA_BYTES);
    if (proto_decode(command, &arena, &message, NULL) == STATUS_OK) {
        describe(events, message.opcode, &message.any);
        for (size_t i = 0; message.opcode == PROTO_CMD_APPLY && i < message.any.cmd_apply.changes_count; i++) {
            const struct bytes change = message.any.cmd_apply.changes[i].command;
            const unsigned opcode = proto_peek_opcode(change);
            if (opcode == PROTO_CMD_MODEL_PUT || opcode == PROTO_CMD_MODEL_REMOVE ||
                opcode == PROTO_CMD_MODEL_WITHDRAW) {
                events_open(events, change);
            }
        }
    }
    arena_free(&arena);
}

void events_close(struct events *events)
{
    for (size_t i = 0; i < events->count; i++) {
        mem_free(events->items[i].nodes);
        mem_free((void *)events->items[i].reason.data);
    }
    ARRAY_FREE(events);
}
