/* worker/shell/shell.c: start, states and end of shoal-engine; what the agent is told. */
#include "worker/shell/shell.h"
#include "sched/input/terms.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/format.h"
#include "base/json/writer.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/metrics/garbage.h"
#include "base/os/blocking.h"
#include "base/recall.h"
#include "worker/engine/threads/timeline.h"
#include "worker/proxy/shell/foreign.h"

enum { PROMPTS_BYTES_MAX = 64 << 20, STEP_MS = 100 };
enum {
    LOAD_MS = 100,
    IDLE_LOAD_MS = 1000, /* as often as the bus would beat anyway */
    IDLE_AFTER_US = 2000000,
    DRAIN_MS = 20,            /* how often a draining engine looks whether its streams have moved */
    DRAIN_US = 4000000,       /* and how long it waits for that: the agent kills it after 5 s */
    PASSED_DRAIN_MS = 120000, /* on top, for passed chats, which can't move */
    STAGE_END_MS = 4500,      /* for the head to end the chain, */
    STAGE_UNREADY_MS = 2000,  /* which serves nobody yet */
    LEND_US = 400000,         /* for who took the streams to come and ask for their blocks */
    SERVER_LEND_US = 2000000, /* likewise, and to get them: a foreign server does not tell when they have */
    STORE_LEND_US = 6000000,  /* on top, for a store that copies each page in Python. The agent allows for it */
    END_FLUSH_MS = 100,       /* the last messages leave within; what doesn't is lost (LINGER 0) */
    QUEUE_MAX = 16384,
    STREAMS_MAX = 1 << 17,
    ROUTERS_MAX = 1024,
    FRAME_MAX = PROTO_FRAME_BYTES_MAX,
};

static const char *const phase_names[] = {"starting", "loading", "ready", "draining", "stopped", "failed"};

static const char *endpoint_of(const struct shell *shell)
{
    return shell->server != NULL ? bus_server_endpoint(shell->server) : "";
}

static void save_job_file(void *context)
{
    struct shell *shell = context;
    struct error error = {0};
    char *path = file_join(shell->options.job, "engine.json");
    if (file_write_atomic(path, buf_bytes(&shell->job_file), 0600, &error) != STATUS_OK)
        LOG_W("engine", "job_file_unwritable", "detail=%s", log_quoted(error.text));
    mem_free(path);
    buf_free(&shell->job_file);
}

/* <job>/engine.json: who runs this job, for the agent's successor and for people. */
static void write_job_file(struct shell *shell)
{
    if (shell->options.job == NULL)
        return;
    shell->disk = shell->disk != NULL ? shell->disk : blocking_open();
    if (shell->streams.count == 0) /* no stream waits meanwhile */
        blocking_finish(shell->disk);
    if (blocking_is_busy(shell->disk))
        return;
    struct buf text;
    buf_init(&text, 64 << 10);
    struct json_writer json = json_writer_of(&text, JSON_SPACED);
    json_begin_object(&json, NULL);
    json_add_integer(&json, "pid", getpid());
    json_add_count(&json, "epoch", (uint64_t)shell->options.epoch);
    json_add_printf(&json, "incarnation", "%" PRIu64, shell->incarnation);
    json_add_text(&json, "state", phase_names[shell->phase]);
    json_break(&json, "\n ");
    json_add_text(&json, "replica", shell->options.replica);
    json_add_text(&json, "endpoint", endpoint_of(shell));
    char key[CURVE_TEXT_BYTES];
    crypto_z85_encode(key, shell->identity.keys.public_key);
    json_add_text(&json, "key", key);
    json_add_text(&json, "reason", shell->reason);
    json_end(&json);
    buf_append_u8(&text, '\n');
    shell->job_file = text;
    (void)blocking_call(shell->disk, save_job_file, shell);
}

/* For the agent, which judges who hangs. */
static size_t report_ranks(struct shell *shell, struct proto_rank_report *out)
{
    struct crew_report ranks[CREW_RANKS_MAX];
    const size_t count =
        shell->runner_over || shell->own == NULL ? 0 : chain_report(&shell->own->chain, ranks, CREW_RANKS_MAX);
    for (size_t i = 0; i < count; i++)
        out[i] = (struct proto_rank_report){.rank = ranks[i].rank,
                                            .pid = (uint64_t)ranks[i].pid,
                                            .step = ranks[i].step,
                                            .layer = ranks[i].layer,
                                            .operation = bytes_of_text(ranks[i].operation),
                                            .since_us = ranks[i].since_us,
                                            .expected_us = ranks[i].expected_us};
    return count;
}

/* Nobody counts the steps of a stage that follows the head: it is looked at with each report. */
static void look_at_stage(struct shell *shell, const struct proto_rank_report *ranks, size_t count)
{
    const uint64_t now_us = loop_now_us(&shell->loop);
    const bool computes = count > 0 && !bytes_equal(ranks[0].operation, BYTES_LITERAL("idle"));
    if (shell->options.stage > 0 && shell->phase >= PROTO_ENGINE_READY && computes)
        shell->done.busy_us += now_us - shell->done.looked_us;
    shell->done.looked_us = now_us;
}

static void send_state(struct shell *shell, const struct proto_engine_state *state)
{
    struct error error = {0};
    buf_clear(&shell->frame);
    if (proto_encode(&shell->frame, PROTO_ENGINE_STATE, state, &error) != STATUS_OK)
        LOG_E("engine", "unencodable", "message=engine_state detail=%s", log_quoted(error.text));
    else if (bus_client_send(shell->agent, buf_bytes(&shell->frame)) != STATUS_OK)
        LOG_D("engine", "report_unsent", "state=%s", phase_names[shell->phase]);
    else
        for (enum garbage_kind kind = 0; kind < GARBAGE_KINDS; kind++)
            shell->garbage_told[kind] += state->garbage[kind];
}

static void write_pull_trouble(struct shell *shell, char trouble[PEERS_TROUBLE_BYTES])
{
    if (shell->peers != NULL) {
        peers_write_trouble(shell->peers, trouble);
    } else if (shell->own != NULL && shell->own->link_failure.status != STATUS_OK) {
        (void)format_into(trouble, PEERS_TROUBLE_BYTES, "it has no link: %s", shell->own->link_failure.text);
    }
}

static struct proxy_abilities findings_of(const struct shell *shell)
{
    if (shell->foreign != NULL && shell->phase == PROTO_ENGINE_READY)
        return foreign_abilities(shell->foreign);
    return (struct proxy_abilities){.warning = shell->info.warning};
}

static void report_state(struct shell *shell)
{
    if (shell->agent == NULL || !bus_client_connected(shell->agent))
        return;
    char link[80];
    struct proto_rank_report ranks[CREW_RANKS_MAX];
    const size_t ranks_count = report_ranks(shell, ranks);
    look_at_stage(shell, ranks, ranks_count);
    struct shell_paths paths;
    shell_look_at_paths(shell, &paths);
    char trouble[PEERS_TROUBLE_BYTES] = "";
    if (shell->phase == PROTO_ENGINE_READY)
        write_pull_trouble(shell, trouble);
    const bool warns = shell->phase == PROTO_ENGINE_READY && shell->reason[0] == '\0';
    const struct proxy_abilities found = findings_of(shell);
    uint32_t garbage[GARBAGE_KINDS];
    for (enum garbage_kind kind = 0; kind < GARBAGE_KINDS; kind++)
        garbage[kind] = (uint32_t)(garbage_total(kind) - shell->garbage_told[kind]);
    const struct proto_engine_state state = {
        .report = {.stage = (uint64_t)shell->options.stage,
                   .ranks = ranks,
                   .ranks_count = ranks_count,
                   .replica = bytes_of_text(shell->options.replica),
                   .epoch = (uint64_t)shell->options.epoch,
                   .incarnation = shell->incarnation,
                   .state = shell->phase,
                   .pid = (uint64_t)getpid(),
                   .endpoint = bytes_of_text(endpoint_of(shell)),
                   .class_id = shell->info.class_id,
                   .weights_id = shell->weights_id,
                   .has_orphans = loop_now_us(&shell->loop) < shell->orphans_until_us,
                   .context_tokens = shell->info.context_tokens,
                   .pool_tokens = shell->info.pool_tokens,
                   .running = shell->load.batch.running,
                   .waiting = shell->load.batch.waiting,
                   .blocks_total = shell->load.batch.blocks_total,
                   .blocks_used = shell->load.batch.blocks_used,
                   .blocks_pinned = shell->load.batch.pins.pinned,
                   .pins_evicted = shell->load.batch.pins.evicted,
                   .pins_displaced = shell->load.batch.pins.displaced,
                   .pins_refused = shell->load.batch.pins.refused,
                   .tier_blocks = shell->tier.blocks,
                   .tier_blocks_used = shell->tier.taken,
                   .tier_blocks_fetched = shell->tier.got,
                   .pulled_tokens = shell_pulled_tokens(shell),
                   .warm_tokens = shell->working.warm_tokens,
                   .host_tokens = shell_host_tokens(shell),
                   .slots = shell->load.slots > 0 ? shell->load.slots : shell->info.slots,
                   .prices = terms_told(&shell->load.record.usual_s),
                   .work = terms_told(&shell->load.record.work),
                   .work_s = shell->load.record.seconds,
                   .listed_name = bytes_of_text(shell->foreign != NULL ? foreign_listed_name(shell->foreign) : ""),
                   .pull_trouble = bytes_of_text(trouble),
                   .tokens_per_s = rate_per_s(&shell->tokens, loop_now_us(&shell->loop)),
                   .busy_us = shell->done.busy_us,
                   .input_tokens = shell->done.input_tokens,
                   .output_tokens = shell->done.output_tokens,
                   .kernels = bytes_of_text(shell->info.cpu_path),
                   .reason = bytes_of_text(warns ? found.warning.text : shell->reason),
                   .abilities = found.has,
                   .lacks = found.lacks,
                   .fault = shell->fault,
                   .step = shell->load.step,
                   .link = bytes_of_text(shell_link(shell, link, sizeof(link)))},
        .session_token = bytes_of(shell->token, shell->has_token ? sizeof(shell->token) : 0),
        .is_asleep = shell->sleep == SHELL_ASLEEP,
        .paths = paths.list,
        .paths_count = paths.count,
        .garbage = garbage,
        .garbage_count = GARBAGE_KINDS};
    send_state(shell, &state);
}

void shell_note_activity(struct shell *shell)
{
    shell->active_us = loop_now_us(&shell->loop);
    if (shell->idle_ms != 0) {
        shell->idle_ms = 0;
        loop_timer_start(&shell->load_timer, LOAD_MS, LOAD_MS);
    }
}

static void enter(struct shell *shell, enum proto_engine_phase phase)
{
    shell_note_activity(shell);
    shell->phase = phase;
    LOG_I("engine", "state", "replica=%s epoch=%" PRIu64 " state=%s endpoint=%s", shell->options.replica,
          (uint64_t)shell->options.epoch, phase_names[phase], endpoint_of(shell));
    write_job_file(shell);
    report_state(shell);
}

static void end_soon(struct shell *shell)
{
    loop_timer_start(&shell->end_timer, END_FLUSH_MS, 0);
}

static void fail(struct shell *shell, const struct error *error)
{
    shell->sleep = SHELL_AWAKE;
    snprintf(shell->reason, sizeof(shell->reason), "%s", error->text);
    shell->fault = shell->own != NULL && chain_followed(&shell->own->chain) ? PROTO_FAULT_FOLLOWED : PROTO_FAULT_OWN;
    LOG_E("engine", "failed", "status=%s detail=%s", status_name(error->status), log_quoted(error->text));
    enter(shell, PROTO_ENGINE_FAILED);
    shell_send_loads(shell);
    end_soon(shell);
}

static void command_runner(struct shell *shell, enum command_kind kind)
{
    if (!shell_order(shell, kind, 0))
        end_soon(shell); /* the engine's thread is stuck: end without it */
}

/* Streams are over: so is the engine's thread. A sleep waits for the ends of those that were just cancelled. */
static void stop_runner(struct shell *shell)
{
    if (shell->sleep == SHELL_TO_SLEEP && shell->streams.count > 0)
        return;
    loop_timer_stop(&shell->drain_timer);
    command_runner(shell, shell->sleep == SHELL_TO_SLEEP ? COMMAND_SLEEP : COMMAND_STOP);
}

/* To routers, it is as if the process had ended. */
static void fall_asleep(struct shell *shell)
{
    void *router;
    if (shell->sleep != SHELL_TO_SLEEP)
        return; /* told to end meanwhile */
    for (size_t at = 0; map_next(&shell->routers, &at, NULL, &router); at = 0)
        shell_router_closed(shell, ((struct shell_router *)router)->channel);
    bus_server_close(shell->server);
    shell->server = NULL;
    working_set_free(&shell->working_set);
    working_set_init(&shell->working_set);
    shell->sleep = SHELL_ASLEEP;
    LOG_I("engine", "asleep", "replica=%s", shell->options.replica);
    report_state(shell);
}

static void wake(struct shell *shell, const struct proto_engine_wake *as)
{
    shell->options.replica = bytes_to_text(shell->woken_replica, sizeof(shell->woken_replica), as->replica);
    shell->options.listen = bytes_to_text(shell->woken_listen, sizeof(shell->woken_listen), as->listen);
    shell->options.epoch = (int64_t)as->epoch;
    shell->incarnation += 2; /* it stays odd */
    shell->done = (struct shell_done){0};
    shell->sleep = SHELL_AWAKE;
    enter(shell, PROTO_ENGINE_LOADING);
    command_runner(shell, COMMAND_WAKE);
}

static uint64_t passed_drain_ms(const struct shell *shell)
{
    return shell->options.pass != NULL && strcmp(shell->options.pass, "chat") == 0 ? PASSED_DRAIN_MS : 0;
}

static uint64_t store_lend_us(const struct shell *shell)
{
    return kind_find(bytes_of_text(shell->options.engine))->store != NULL ? STORE_LEND_US : 0;
}

/* Routers have the streams' blocks copied, then move them; whoever is left after a while is cancelled. */
static void on_drain(struct loop_timer *timer)
{
    struct shell *shell = timer->context;
    const struct pulls *pulls = shell_pulls(shell);
    const uint64_t now_us = loop_now_us(&shell->loop);
    const bool lends = pulls != NULL && pulls_counters(pulls)->lends > 0;
    const bool busy = shell->streams.count > 0 || lends;
    shell->idle_since_us = busy ? now_us : shell->idle_since_us;
    if (!busy && shell->peers != NULL && shell->drain_until_us > 1 &&
        now_us < MIN_OF(shell->idle_since_us + SERVER_LEND_US, shell->drain_begin_us + DRAIN_US) + store_lend_us(shell))
        return;
    if (!busy && now_us - shell->idle_since_us >= (pulls != NULL ? (uint64_t)LEND_US : 0)) {
        stop_runner(shell);
    } else if (shell->drain_until_us != 0 && now_us >= shell->drain_until_us) {
        LOG_I("engine", "drain_over", "streams=%zu lends=%d", shell->streams.count, lends);
        shell->drain_until_us = 0;
        shell_cancel_all(shell);
        stop_runner(shell);
    }
}

/* From now on nothing new; what runs goes on until its router has moved it. */
static void stop(struct shell *shell, const char *why)
{
    const bool was_ready = shell->phase == PROTO_ENGINE_READY;
    if (shell->phase >= PROTO_ENGINE_DRAINING)
        return;
    LOG_I("engine", "stopping", "why=%s streams=%zu", why, shell->streams.count);
    enter(shell, PROTO_ENGINE_DRAINING);
    shell_send_loads(shell);
    if (shell->own != NULL)
        chain_stop(&shell->own->chain); /* it may wait for its stages yet */
    if (shell->options.stage > 0) {     /* the head has the streams, and ends the chain when they have moved */
        if (shell->own != NULL)
            chain_say(&shell->own->chain, (struct bytes){0});
        loop_timer_start(&shell->end_timer, was_ready ? STAGE_END_MS + passed_drain_ms(shell) : STAGE_UNREADY_MS, 0);
        return;
    }
    const struct pulls *pulls = shell_pulls(shell);
    if (shell->streams.count > 0 || (shell->peers != NULL && peers_share(shell->peers) > 0) ||
        (pulls != NULL && pulls_counters(pulls)->lends > 0)) {
        shell->idle_since_us = shell->drain_begin_us = loop_now_us(&shell->loop);
        shell->drain_until_us = shell->idle_since_us + DRAIN_US + 1000 * passed_drain_ms(shell);
        loop_timer_start(&shell->drain_timer, DRAIN_MS, DRAIN_MS);
        return;
    }
    stop_runner(shell);
}

/* Told by who may: a second time means at once. */
static void stop_told(struct shell *shell, const char *why)
{
    if (shell->told_to_stop)
        shell->drain_until_us = MIN_OF(shell->drain_until_us, (uint64_t)1);
    shell->told_to_stop = true;
    const bool is_drained = shell->sleep != SHELL_AWAKE && shell->streams.count == 0;
    shell->sleep = SHELL_AWAKE;
    if (is_drained)
        stop_runner(shell);
    stop(shell, why);
}

static void take_stop(struct shell *shell, const struct proto_engine_stop *told)
{
    if (!told->stays_warm || shell->phase != PROTO_ENGINE_READY) {
        stop_told(shell, "agent");
        return;
    }
    shell->sleep = SHELL_TO_SLEEP;
    stop(shell, "sleep");
}

/* A chain can't go on without any of its stages. */
static void stop_with(struct shell *shell, unsigned stage)
{
    if (shell->phase >= PROTO_ENGINE_DRAINING)
        return;
    snprintf(shell->reason, sizeof(shell->reason), "stage %u was told to stop", stage);
    shell->fault = PROTO_FAULT_FOLLOWED;
    stop(shell, log_quoted(shell->reason));
}

static void on_signal(struct loop_signals *signals, int number)
{
    stop_told(signals->context, number == 15 ? "sigterm" : "sigint");
}

static void on_end(struct loop_timer *timer)
{
    struct shell *shell = timer->context;
    if (shell->options.stage > 0 && !shell->runner_over && !shell->stage_gave_up) { /* the head goes on without us */
        shell->stage_gave_up = true;
        if (shell->own != NULL)
            chain_give_up(&shell->own->chain, "it was told to stop");
        end_soon(shell);
        return;
    }
    loop_stop(&shell->loop);
}

/* The later stages of a pipeline hear no submits, so nothing would wake them. */
static bool may_idle(struct shell *shell)
{
    return (shell->phase == PROTO_ENGINE_READY || shell->sleep == SHELL_ASLEEP) && shell->options.stage == 0 &&
           shell->streams.count == 0 && loop_now_us(&shell->loop) - shell->active_us >= IDLE_AFTER_US &&
           !timeline_is_on();
}

static void on_load_due(struct loop_timer *timer)
{
    struct shell *shell = timer->context;
    shell_drop_late(shell);
    keep_pass(&shell->keep, loop_now_us(&shell->loop));
    shell_weigh_conversations(shell, loop_now_us(&shell->loop));
    shell_end_timeline(shell);
    if (shell->idle_ms == 0 && may_idle(shell)) {
        shell->idle_ms = IDLE_LOAD_MS;
        loop_timer_start(timer, IDLE_LOAD_MS, IDLE_LOAD_MS);
    }
    if (shell->server != NULL)
        shell_send_loads(shell);
    report_state(shell);
}

static void agent_connected(void *context)
{
    report_state(context);
}

static void agent_received(void *context, struct bytes frame)
{
    struct shell *shell = context;
    struct arena arena;
    struct proto_message message;
    struct error error = {0};
    arena_init(&arena, 1 << 20);
    if (proto_decode(frame, &arena, &message, &error) != STATUS_OK)
        GARBAGE_DROP(GARBAGE_FRAME, "engine", "frame_refused", "from=agent detail=%s", log_quoted(error.text));
    else if (message.opcode == PROTO_ENGINE_STOP && message.any.engine_stop.epoch == (uint64_t)shell->options.epoch)
        take_stop(shell, &message.any.engine_stop);
    else if (message.opcode == PROTO_ENGINE_WAKE && shell->sleep == SHELL_ASLEEP)
        wake(shell, &message.any.engine_wake);
    else if (message.opcode == PROTO_ENGINE_PEERS && message.any.engine_peers.epoch == (uint64_t)shell->options.epoch)
        shell_take_peers(shell, &message.any.engine_peers);
    else if (message.opcode == PROTO_ENGINE_GUESTS)
        shell_take_guests(shell, &message.any.engine_guests);
    else if (message.opcode == PROTO_DENIALS)
        shell_take_denials(shell, &message.any.denials.list);
    arena_free(&arena);
}

static void become_ready(struct shell *shell, const struct report *report)
{
    shell->features = report->features;
    shell->lacks = report->lacks;
    shell->info = report->info;
    shell->weights_id = report->desc != NULL ? load_u64le(report->desc->hash) : 0;
    shell->load = report->load;
    shell->tier = report->tier;
    shell->ready_us = loop_now_us(&shell->loop);
    if (shell->phase != PROTO_ENGINE_LOADING)
        return; /* told to stop meanwhile */
    const struct bus_server_config config = {.endpoint = shell->options.listen,
                                             .frame_bytes_max = FRAME_MAX,
                                             .queue_max = QUEUE_MAX,
                                             .context = shell,
                                             .received = shell_router_received,
                                             .closed = shell_router_closed,
                                             .bundles = true};
    struct error error = {0};
    if (shell->options.stage > 0) { /* its routers are the head's */
        LOG_I("engine", "ready", "replica=%s stage=%d class=%016" PRIx64 " cpu=%s weights=%s", shell->options.replica,
              (int)shell->options.stage, shell->info.class_id, shell->info.cpu_path, shell->info.weights);
        enter(shell, PROTO_ENGINE_READY);
        return;
    }
    if (shell->options.stages <= 1)
        shell->link_port = report->link_port;
    if (report->slots > 0 && report->slots != shell->options.streams) /* the rest wait in routers, for any replica */
        credits_init(&shell->credits, (1 + WAITING_SHARE) * report->slots);
    shell->pull_token_s = report->pull_token_s;
    shell->desc = report->desc;
    shell->grammars = report->grammars;
    shell_prepare_binds(shell);
    shell_let_in(shell);
    if (shell_read_siblings(shell, &error) != STATUS_OK ||
        bus_serve(shell->bus, &config, &shell->server, &error) != STATUS_OK) {
        fail(shell, &error);
        return;
    }
    LOG_I("engine", "ready",
          "replica=%s model=%s class=%016" PRIx64 " cpu=%s context_tokens=%" PRIu32 " pool_tokens=%" PRIu64
          " blocks_kept=%" PRIu32 " weights=%s link_port=%u",
          shell->options.replica, shell->model_name, shell->info.class_id, shell->info.cpu_path,
          shell->info.context_tokens, shell->info.pool_tokens, shell->info.blocks_kept, shell->info.weights,
          shell->link_port);
    if (shell->info.context_cut)
        LOG_W("engine", "context_cut", "context_tokens=%u detail=\"the model's full context does not fit in memory\"",
              shell->info.context_tokens);
    enter(shell, PROTO_ENGINE_READY);
}

static void take_report(struct shell *shell, const struct report *report)
{
    switch (report->kind) {
    case REPORT_LISTENING:
        shell->link_port = report->link_port;
        report_state(shell);
        break;
    case REPORT_READY:
        become_ready(shell, report);
        break;
    case REPORT_FAILED:
        shell->runner_over = true;
        fail(shell, &report->error);
        break;
    case REPORT_STEP:
        shell_note_activity(shell);
        shell_take_step(shell, report);
        break;
    case REPORT_LEAVING:
        stop_with(shell, report->stage);
        break;
    case REPORT_REFUSED:
    case REPORT_FAULT:
        shell_take_refusal(shell, report);
        break;
    case REPORT_SNAPSHOT:
        shell_take_snapshot(shell, report);
        break;
    case REPORT_ASLEEP:
        fall_asleep(shell);
        break;
    case REPORT_ENDED:
        shell->runner_over = true;
        enter(shell, PROTO_ENGINE_STOPPED);
        end_soon(shell);
        break;
    }
}

static void on_reports(struct loop_wake *wake)
{
    struct shell *shell = wake->context;
    for (struct report *report; (report = runner_receive(&shell->runner)) != NULL;) {
        take_report(shell, report);
        report_free(report);
    }
}

/* Reads a secret in hex from a file in the job's folder. Tests without an agent have no such file. */
static enum status read_secret(const char *job, const char *name, const char *what, uint8_t out[32], bool *is_there,
                               struct error *error)
{
    if (job == NULL)
        return STATUS_OK;
    char *path = file_join(job, name);
    struct buf text;
    buf_init(&text, 256);
    *is_there = file_exists(path);
    enum status status = *is_there ? file_read(path, 256, &text, error) : STATUS_OK;
    if (*is_there && status == STATUS_OK && crypto_unhex(out, 32, buf_text(&text)) != STATUS_OK)
        status = error_set(error, STATUS_INVALID, "%s is not %s", path, what);
    crypto_wipe(text.data, text.length);
    buf_free(&text);
    mem_free(path);
    return status;
}

static enum status dial_agent(struct shell *shell, struct error *error)
{
    if (shell->options.agent_endpoint == NULL)
        return STATUS_OK;
    struct bus_client_config config = {.endpoint = shell->options.agent_endpoint,
                                       .frame_bytes_max = FRAME_MAX,
                                       .queue_max = 64,
                                       .context = shell,
                                       .received = agent_received,
                                       .connected = agent_connected};
    memcpy(config.server_key, shell->identity.keys.public_key, CURVE_KEY_BYTES); /* one key for all of a node */
    return bus_dial(shell->bus, &config, &shell->agent, error);
}

/* Kept open to the process's end. 0: the pool ends with the process. */
static int open_pool_file(const char *path)
{
    if (path == NULL)
        return 0;
    int file = open(path, O_RDWR | O_CLOEXEC);
    if (file < 0)
        LOG_W("engine", "pool_file_refused", "path=%s detail=%s", log_quoted(path), log_quoted(strerror(errno)));
    return MAX_OF(file, 0);
}

static void start_foreign(struct shell *shell)
{
    shell->peers = shell->options.kv_host_mib > 0 ? mem_new(struct peers) : NULL;
    const struct foreign_config config = {.options = &shell->options,
                                          .phase = &shell->phase,
                                          .kind = shell->kind,
                                          .loop = &shell->loop,
                                          .bus = shell->bus,
                                          .wake = &shell->wake,
                                          .peers = shell->peers};
    shell->foreign = foreign_start(&config, &shell->link_port);
    shell->runner = (struct runner){&foreign_ops, shell->foreign};
}

static void start_own(struct shell *shell)
{
    const struct shell_options *options = &shell->options;
    const struct engine_config config = {.cpu_path = options->cpu,
                                         .never_drafts = !options->speculates,
                                         .adapter_bytes = (uint64_t)options->adapter_mib << 20,
                                         .device = options->device,
                                         .device_bytes = (uint64_t)options->gpu_memory_mib << 20,
                                         .threads = (unsigned)options->threads,
                                         .onnx = shell->onnx.library != NULL ? &shell->onnx : NULL,
                                         .kv_type = (enum decoder_kv_type)options->kv_type,
                                         .attention = (enum decoder_attention)options->attention,
                                         .pool_tokens = (uint64_t)options->pool_tokens,
                                         .context_tokens = (uint32_t)options->context,
                                         .streams_max = (uint32_t)options->streams,
                                         .waiting_max = WAITING_SHARE * (uint32_t)options->streams,
                                         .step_tokens_max = (uint32_t)options->step_tokens,
                                         .step_budget_us =
                                             (uint64_t)(options->step_ms < 0 ? STEP_MS : options->step_ms) * 1000,
                                         .lengthens_steps = options->step_ms < 0,
                                         .pool_file = open_pool_file(options->pool_file)};
    struct chain_config chain = {.crew = {.job = options->job,
                                          .replica = options->replica,
                                          .epoch = (uint64_t)options->epoch,
                                          .ranks = (unsigned)options->ranks,
                                          .stage = (unsigned)options->stage,
                                          .stages = (unsigned)options->stages},
                                 .stage = (unsigned)options->stage,
                                 .stages = (unsigned)options->stages,
                                 .host = options->link_host,
                                 .devices = options->link_devices,
                                 .plain = options->links == LINKS_PLAIN,
                                 .fabric_devices = options->fabric == FABRIC_UCX ? options->fabric_devices : NULL,
                                 .port = (uint16_t)options->link_port,
                                 .has_token = shell->has_session,
                                 .incarnation = shell->incarnation};
    memcpy(chain.token, shell->session, sizeof(chain.token));
    shell->own = mem_new(struct own_runner);
    shell->runner = own_start(shell->own, options, &config, &chain, &shell->wake);
}

static enum status read_files(struct shell *shell, struct error *error)
{
    enum status status = identity_read(shell->options.identity, &shell->identity, error);
    if (status == STATUS_OK)
        status = members_read(shell->options.members, &shell->members, error);
    if (status == STATUS_OK)
        status = read_secret(shell->options.job, "token", "a valid token", shell->token, &shell->has_token, error);
    if (status == STATUS_OK)
        status =
            read_secret(shell->options.job, "session", "a session token", shell->session, &shell->has_session, error);
    return status;
}

/* Another kind is a server with a runner of its own, or a library in our engine. */
static void take_kind(struct shell *shell)
{
    struct shell_options *options = &shell->options;
    const struct kind *kind = kind_find(bytes_of_text(options->engine));
    if (kind == NULL)
        return;
    const int stall_s = (kind->features & KIND_HOSTED) ? FOREIGN_HOSTED_STALL_S_DEFAULT : FOREIGN_STALL_S_DEFAULT;
    options->stall_s = options->stall_s != 0 ? options->stall_s : stall_s;
    if (!(kind->features & KIND_LIBRARY)) {
        shell->kind = kind;
        return;
    }
    shell->onnx =
        (struct onnx_settings){.library = options->engine_program != NULL ? options->engine_program : kind->program,
                               .device = options->device,
                               .arguments = options->engine_args,
                               .stall_us = (uint64_t)options->stall_s * 1000000};
    options->device = options->adapters = NULL;
    options->tier_mib = 0;
}

enum status shell_open(struct shell *shell, const struct shell_options *options, struct error *error)
{
    *shell = (struct shell){.options = *options};
    take_kind(shell);
    if (crypto_init() != STATUS_OK)
        return error_set(error, STATUS_IO, "the cryptography library failed to initialise");
    crypto_random(&shell->incarnation, sizeof(shell->incarnation));
    shell->incarnation |= 1; /* never 0, which means none */
    if (options->model_name != NULL)
        snprintf(shell->model_name, sizeof(shell->model_name), "%s", options->model_name);
    else
        replica_model_name(options->model, shell->model_name, sizeof(shell->model_name));
    buf_init(&shell->frame, FRAME_MAX);
    map_init(&shell->routers, ROUTERS_MAX);
    map_init(&shell->streams, STREAMS_MAX);
    list_init(&shell->held);
    working_set_init(&shell->working_set);
    keep_init(&shell->keep, KEEP_BYTES_MAX);
    shell->prompts = recall_new(PROMPTS_BYTES_MAX);
    credits_init(&shell->credits, (1 + WAITING_SHARE) * (uint32_t)options->streams);
    enum status status = read_files(shell, error);
    if (status == STATUS_OK)
        status = loop_init(&shell->loop, error);
    if (status != STATUS_OK)
        goto forget_files;
    status = bus_open(&shell->loop, &shell->identity.keys, &shell->bus, error);
    if (status != STATUS_OK)
        goto close_loop;
    status = dial_agent(shell, error);
    if (status != STATUS_OK)
        goto close_bus;
    loop_signals_init(&shell->loop, &shell->signals, shell, on_signal);
    service_open(&shell->service, &shell->loop, &options->origin);
    loop_timer_init(&shell->loop, &shell->load_timer, shell, on_load_due);
    loop_timer_init(&shell->loop, &shell->end_timer, shell, on_end);
    loop_timer_init(&shell->loop, &shell->drain_timer, shell, on_drain);
    loop_timer_init(&shell->loop, &shell->gate_timer, shell, gate_on_timer);
    loop_wake_init(&shell->loop, &shell->wake, shell, on_reports);
    loop_timer_start(&shell->load_timer, LOAD_MS, LOAD_MS);
    enter(shell, PROTO_ENGINE_LOADING);
    if (shell->kind != NULL)
        start_foreign(shell);
    else
        start_own(shell);
    return STATUS_OK;

close_bus:
    bus_close(shell->bus);
close_loop:
    loop_close(&shell->loop);
forget_files:
    members_free(&shell->members);
    buf_free(&shell->frame);
    return status;
}

int shell_run(struct shell *shell)
{
    loop_run(&shell->loop);
    return shell->phase == PROTO_ENGINE_STOPPED ? 0 : 1;
}

void shell_close(struct shell *shell)
{
    blocking_close(shell->disk);
    shell_finish_binds(shell);
    if (shell->runner_over || shell->own == NULL) { /* a thread that is stuck ends with the process */
        runner_join(&shell->runner);
        mem_free(shell->own);
        shell->own = NULL;
    }
    loop_timer_close(&shell->load_timer);
    loop_timer_close(&shell->end_timer);
    loop_timer_close(&shell->drain_timer);
    loop_timer_close(&shell->gate_timer);
    loop_wake_close(&shell->wake);
    loop_signals_close(&shell->signals);
    service_close(&shell->service);
    bus_close(shell->bus);
    loop_close(&shell->loop);
    shell_forget_routers(shell);
    working_set_free(&shell->working_set);
    keep_free(&shell->keep);
    recall_free(shell->prompts);
    mem_free(shell->peers);
    members_free(&shell->members);
    buf_free(&shell->frame);
    crypto_wipe(&shell->identity, sizeof(shell->identity));
}
