/* worker/agent/shell/messages.c: what comes over the bus: engines' reports, coordinators' assignments and hints; and
 * the heartbeat that goes out. */
#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/metrics/garbage.h"
#include "proto/proto.h"
#include "worker/agent/shell/shell.h"

enum { MESSAGE_ARENA_BYTES = 16 << 20, ANSWER_TIMEOUT_US = 500000 };

void shell_send_peers(struct shell *shell, const struct shell_engine *engine)
{
    if (engine->channel != 0 && engine->peers.length > 0 &&
        bus_server_send(shell->server, engine->channel, engine->peers) != STATUS_OK) {
        LOG_D("agent", "peers_unsent", "job=%s", engine->name); /* told again when it connects anew */
    }
}

void shell_take_siblings(struct shell *shell, const struct proto_assign *assign)
{
    for (size_t i = 0; i < assign->assignments_count; i++) {
        const struct proto_assignment *from = &assign->assignments[i];
        const struct proto_engine_peers peers = {.epoch = from->epoch,
                                                 .stages = from->peers,
                                                 .stages_count = from->peers_count,
                                                 .siblings = from->siblings,
                                                 .siblings_count = from->siblings_count};
        struct buf frame;
        struct error error;
        const struct agent_engine *known = agent_find(&shell->agent, from->replica, from->stage);
        buf_init(&frame, PROTO_FRAME_BYTES_MAX);
        if (known != NULL && proto_encode(&frame, PROTO_ENGINE_PEERS, &peers, &error) == STATUS_OK) {
            struct shell_engine *engine = shell_engine_of(shell, known->job.name, true);
            mem_free((void *)engine->peers.data);
            engine->peers = bytes_of(mem_dup(frame.data, frame.length), frame.length);
            shell_send_peers(shell, engine);
        }
        buf_free(&frame);
    }
}

/* Engines have no page of metrics: the agent's counts for them. */
static void count_garbage(const struct proto_engine_state *state)
{
    for (enum garbage_kind kind = 0; kind < GARBAGE_KINDS && kind < state->garbage_count; kind++) {
        garbage_add(kind, state->garbage[kind]);
    }
}

static void tell_denials(struct shell *shell, const struct shell_engine *engine)
{
    struct buf frame;
    const struct proto_denials message = {denials_list(&shell->denials)};
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    if (engine->channel != 0 && shell->denials.count > 0 &&
        proto_encode(&frame, PROTO_DENIALS, &message, NULL) == STATUS_OK &&
        bus_server_send(shell->server, engine->channel, buf_bytes(&frame)) != STATUS_OK) {
        LOG_D("agent", "denials_unsent", "job=%s", engine->name); /* sent again when the engine reconnects */
    }
    buf_free(&frame);
}

static void take_denials(struct shell *shell, const struct proto_denial_list *list)
{
    const bool is_news = denials_take(&shell->denials, list);
    for (size_t i = 0; is_news && i < AGENT_ENGINES_MAX; i++) {
        tell_denials(shell, &shell->engines[i]);
    }
}

void shell_engine_received(void *context, const struct bus_peer *peer, struct bytes frame)
{
    struct shell *shell = context;
    struct arena arena;
    struct proto_message message;
    struct error error = {0};
    arena_init(&arena, MESSAGE_ARENA_BYTES);
    enum status status = proto_decode(frame, &arena, &message, &error);
    const enum garbage_kind kind = status == STATUS_OK ? GARBAGE_MESSAGE : GARBAGE_FRAME;
    if (status == STATUS_OK && message.opcode != PROTO_ENGINE_STATE) {
        status =
            error_set(&error, STATUS_INVALID, "unexpected message %s for an agent", proto_opcode_name(message.opcode));
    }
    if (status == STATUS_OK) {
        status = agent_report(&shell->agent, &message.any.engine_state, loop_now_us(&shell->loop));
        if (status == STATUS_OK) {
            const char *name = agent_reporter(&shell->agent, &message.any.engine_state)->job.name;
            struct shell_engine *engine = shell_engine_of(shell, name, true);
            bool is_new = engine->channel != peer->channel;
            engine->channel = peer->channel;
            count_garbage(&message.any.engine_state);
            if (is_new) {
                shell_tell_guests(shell, engine);
                shell_send_peers(shell, engine);
                tell_denials(shell, engine);
            }
        } else {
            (void)error_set(&error, status, "a report from an unknown engine");
        }
    }
    if (status != STATUS_OK) {
        GARBAGE_DROP(kind, "agent", "report_refused", "detail=%s", log_quoted(error.text));
    }
    arena_free(&arena);
}

/* The next heartbeat goes to the next coordinator. */
static void ask_next(struct shell *shell)
{
    shell->leader = (shell->leader + 1) % shell->coordinators_count;
    shell->answered_us = loop_now_us(&shell->loop);
    clock_probe_forget(&shell->clock);
}

static void follow_hint(struct shell *shell, const struct shell_coordinator *from, const struct proto_not_leader *hint)
{
    const bool was_asked = from == shell->coordinators[shell->leader];
    shell_take_directory(shell, &hint->directory); /* `from` may be none any more */
    if (!was_asked || shell->coordinators_count == 0) {
        return; /* an old answer: we have moved on */
    }
    for (size_t i = 0; i < shell->coordinators_count; i++) {
        if (bytes_equal(bytes_of_text(shell->coordinators[i]->one.name), hint->leader)) {
            shell->leader = i;
            clock_probe_forget(&shell->clock);
            return;
        }
    }
    ask_next(shell); /* it knows no leader either */
}

static void end_unwanted(struct shell *shell, const struct proto_view_same *reply, uint64_t now_us)
{
    for (size_t i = 0; i < reply->unwanted_warm_count; i++) {
        struct agent_actions actions = {0};
        agent_warm_end(&shell->agent, reply->unwanted_warm[i], "it was warm, and its model or node has changed", now_us,
                       &actions);
        shell_perform(shell, &actions);
    }
}

void shell_coordinator_received(void *context, struct bytes frame)
{
    struct shell_coordinator *from = context;
    struct shell *shell = from->shell;
    struct arena arena;
    struct proto_message message;
    struct error error = {0};
    arena_init(&arena, MESSAGE_ARENA_BYTES);
    uint64_t now_us = loop_now_us(&shell->loop);
    if (proto_decode(frame, &arena, &message, &error) != STATUS_OK) {
        GARBAGE_DROP(GARBAGE_FRAME, "agent", "frame_refused", "from=%s detail=%s", from->one.name,
                     log_quoted(error.text));
    } else if (message.opcode == PROTO_NOT_LEADER) {
        follow_hint(shell, from, &message.any.not_leader);
    } else if (message.opcode == PROTO_USAGE_TAKEN) {
        hours_taken(&shell->hours, &message.any.usage_taken);
    } else if (message.opcode == PROTO_RELAY_ASK) {
        shell_logs_answer(from, &message.any.relay_ask);
    } else if (message.opcode == PROTO_GIVER) {
        swarm_told(shell->swarm, &message.any.giver);
    } else if (message.opcode == PROTO_FILE_PART) {
        swarm_part(shell->swarm, &message.any.file_part, now_us);
        shell_give_tick(shell); /* the next ones */
    } else if (message.opcode == PROTO_VIEW_SAME) {
        shell->answered_us = now_us;
        shell->heard = true;
        shell_ports_told(shell);
        end_unwanted(shell, &message.any.view_same, now_us);
        take_denials(shell, &message.any.view_same.denials);
        shell->examination.tell |= message.any.view_same.wants_checks;
        if (message.any.view_same.stop != PROTO_STOP_UNKNOWN) {
            shell->drain_heard_us = now_us;
            shell->is_drained = message.any.view_same.stop == PROTO_STOP_DRAINED;
        }
        if (from == shell->coordinators[shell->leader]) {
            clock_probe_answered(&shell->clock, message.any.view_same.sequence, message.any.view_same.wall_us,
                                 clock_wall_us());
        }
    } else if (message.opcode == PROTO_ASSIGN && !shell->stopping) {
        struct agent_actions actions = {0};
        shell->answered_us = now_us;
        shell->heard = true;
        shell_keep_lists(shell, &message.any.assign);
        enum status status = agent_assign(&shell->agent, &message.any.assign, now_us, &actions);
        if (status == STATUS_OK) {
            shell_take_guests(shell, &message.any.assign); /* before engines start, which read them */
            shell_supply_archive(shell, message.any.assign.archived);
            shell_take_adapters(shell, &message.any.assign);
        }
        LOG_I("agent", "assign", "from=%s index=%llu replicas=%zu status=%s", from->one.name,
              (unsigned long long)message.any.assign.index, message.any.assign.assignments_count, status_name(status));
        shell_perform(shell, &actions);
        if (status == STATUS_OK) {
            shell_take_siblings(shell, &message.any.assign);
        }
        shell_take_directory(shell, &message.any.assign.directory);
    }
    arena_free(&arena);
}

/* Nobody answered for a while: the next coordinator may know better. */
static void look_elsewhere(struct shell *shell)
{
    if (loop_now_us(&shell->loop) - shell->answered_us >= ANSWER_TIMEOUT_US) {
        ask_next(shell);
    }
}

void shell_share_memory(const struct shell *shell, struct agent_config *config)
{
    const uint64_t all = shell->inventory.memory_bytes, asked = (uint64_t)shell->options.memory_mib << 20;
    config->memory_bytes = asked > 0 ? asked : all;
    config->machine_nodes = config->memory_bytes > 0 ? all / config->memory_bytes : 1;
}

void shell_send_heartbeat(struct shell *shell)
{
    struct proto_engine_report reports[AGENT_ENGINES_MAX];
    struct proto_warm_server warm[AGENT_ENGINES_MAX];
    struct proto_check checks[EXAM_CHECKS_MAX];
    struct proto_device devices[SHELL_DEVICES_MAX];
    struct proto_device_load loads[SHELL_DEVICES_MAX];
    struct proto_engine_kind kinds[SHELL_KINDS_MAX];
    struct proto_adapter_fault faults[SHELL_ADAPTER_FAULTS_MAX];
    struct proto_adapter_misfit misfits[SHELL_ADAPTER_MISFITS_MAX];
    struct proto_heartbeat heartbeat;
    if (shell->coordinators_count == 0 || shell->stopping) {
        return;
    }
    look_elsewhere(shell);
    inventory_read_memory(&shell->inventory);
    agent_heartbeat(&shell->agent, reports, &heartbeat);
    agent_warm_tell(&shell->agent, warm, &heartbeat);
    shell->agent.memory_free_bytes = shell->inventory.memory_free_bytes;
    shell_share_memory(shell, &shell->agent.config); /* a container's limit may change */
    heartbeat.inventory = (struct proto_inventory){
        .cores = shell->agent.config.cores,
        .memory_bytes = shell->agent.config.memory_bytes,
        .memory_free_bytes = shell->inventory.memory_free_bytes,
        .shm_bytes = shell->inventory.shm_bytes,
        .cpu = bytes_of_text(shell->inventory.cpu),
        .cpu_path = bytes_of_text(shell->inventory.cpu_path),
        .version = bytes_of_text(SHOAL_VERSION),
    };
    shell_examine_tell(shell, checks, &heartbeat.inventory);
    shell_devices_tell(shell, devices, loads, &heartbeat.inventory);
    shell_programs_tell(shell, kinds, &heartbeat.inventory);
    shell_supply_tell(shell, &heartbeat.inventory);
    shell_adapters_tell(shell, faults, &heartbeat);
    shell_fits_tell(shell, misfits, &heartbeat);
    shell_give_tell(shell, &heartbeat.giver);
    heartbeat.engines_key = bytes_of(shell->engines_identity.keys.public_key, CURVE_KEY_BYTES);
    if (shell->drain_end_us != 0) {
        const uint64_t left_us = shell->drain_end_us - MIN_OF(loop_now_us(&shell->loop), shell->drain_end_us);
        heartbeat.stops_in_s = MAX_OF((left_us + 999999) / 1000000, (uint64_t)1);
    }
    heartbeat.denials = denials_place(&shell->denials);
    heartbeat.wall_s = clock_wall_us() / 1000000;
    clock_probe_asked(&shell->clock, heartbeat.sequence, clock_wall_us());
    struct buf frame;
    struct error error;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    if (proto_encode(&frame, PROTO_HEARTBEAT, &heartbeat, &error) != STATUS_OK) {
        LOG_E("agent", "heartbeat_unencodable", "detail=%s", log_quoted(error.text));
    } else if (bus_client_send(shell->coordinators[shell->leader]->client, buf_bytes(&frame)) != STATUS_OK) {
        LOG_D("agent", "heartbeat_unsent", "to=%s", shell->coordinators[shell->leader]->one.name);
        ask_next(shell); /* not connected: it is gone, or not there yet */
    }
    buf_free(&frame);
}

void shell_open_hours(struct shell *shell)
{
    const struct bytes parts[2] = {BYTES_LITERAL("hours of node "), bytes_of_text(shell->identity.name)};
    uint8_t hash[32];
    crypto_blake2b(hash, (struct bytes){0}, parts, COUNT_OF(parts));
    hours_init(&shell->hours, shell->identity.name, hash, loop_now_us(&shell->loop), clock_wall_us());
}

void shell_tell_hours(struct shell *shell)
{
    struct proto_usage_row rows[HOURS_ROWS_MAX];
    struct proto_usage_report report;
    const uint64_t now_us = loop_now_us(&shell->loop);
    hours_look(&shell->hours, &shell->agent, now_us, clock_wall_us());
    if (!shell->heard || !hours_report(&shell->hours, now_us, rows, &report)) {
        return;
    }
    struct buf frame;
    struct error error;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    if (proto_encode(&frame, PROTO_USAGE_REPORT, &report, &error) != STATUS_OK) {
        LOG_E("agent", "hours_unencodable", "detail=%s", log_quoted(error.text));
    } else if (bus_client_send(shell->coordinators[shell->leader]->client, buf_bytes(&frame)) != STATUS_OK) {
        LOG_D("agent", "hours_unsent", "to=%s", shell->coordinators[shell->leader]->one.name); /* told again */
    }
    buf_free(&frame);
}
