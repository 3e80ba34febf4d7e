/* worker/proxy/shell/foreign.c: see foreign.h. Reports are made when the shell asks for one, so everything that came
 * in one turn of the loop goes to a router in one message. */
#include "worker/proxy/shell/foreign.h"

#include <ctype.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/array.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/os/log_queue.h"
#include "grammar/maker.h"
#include "model/passed.h"
#include "model/sample.h"
#include "net/bus/bus_feed.h"
#include "net/child.h"
#include "net/http/http1_pool.h"
#include "net/proc.h"
#include "proto/quotation.h"
#include "proto/settings.h"
#include "worker/kinds/allowed.h"
#include "worker/proxy/last_line.h"
#include "worker/proxy/passed.h"
#include "worker/proxy/proxy.h"
#include "worker/proxy/shell/foreign_launch.h"
#include "worker/proxy/shell/foreign_remote.h"
#include "worker/proxy/sleeper.h"

enum {
    TICK_MS = 50,
    WATCH_DESCENDANTS_TICKS = 20,
    LIST_DESCENDANTS_TICKS = 600, /* and when it has become ready */
    GATHER_MS = 4,
    GATHER_CALLS = 16,
    STOP_GRACE_US = 2000000, /* between SIGTERM and SIGKILL */
    PROBE_EVERY_US = 2000000,
    PROBE_BYTES_MAX = 4 << 20,
    HTTP_BAD_GATEWAY = 502,
    HTTP_GATEWAY_TIMEOUT = 504,
    CALLS_MAX = 1 << 18,
    GRAMMARS_MAX = 32,
    STEP_EVENTS_MAX = 2048, /* a message to a router takes twice as many */
    COMMAND_BYTES_MAX = 4096
};

enum foreign_phase { OPENING, RUNNING, STOPPING, OVER };

struct foreign {
    struct foreign_config config;
    enum foreign_phase phase;
    /* Made on one of libuv's threads. */
    uv_work_t opening;
    bool is_opening;
    struct error open_failure;
    struct model_desc *desc;
    struct target target;
    struct foreign_remote remote; /* with --url */
    /* The server. */
    struct foreign_launch launch;
    struct child *child;        /* NULL with --url */
    struct http1_pooled *probe; /* whether a remote server is still there, with the same model */
    struct buf probe_reply;
    bool is_identified; /* a probe has been answered */
    uint64_t probed_us;
    struct last_line last_line;
    struct map calls; /* by the proxy's number */
    struct http1_pool pool;
    struct http1_pool
        load_pool; /* a busy front end takes seconds to accept a connection, so no stream may take this one */
    struct bus_feed *feed;
    uint64_t kill_at_us;
    uint64_t ticks;
    bool owes_start; /* the child has exited, and the next one is to have no KV transfer */
    struct loop_timer timer, gathering;
    bool is_gathering;
    struct proxy *proxy;            /* NULL in a stage that follows */
    struct grammar_maker *grammars; /* NULL until READY was reported */
    struct sleeper sleeper;
    /* What the shell is still to hear. */
    bool has_news, owes_asleep;
    uint64_t handle_last, stepped_us;
    bool was_busy;
    struct list snapshots; /* commands */
    struct report *last_report;
};

struct call {
    struct foreign *foreign;
    uint64_t number;
    struct http1_pooled *http;
    bool has_begun; /* a part of the answer has come */
    char headers[64], content_type[128];
};

static uint64_t now_us(const struct foreign *foreign)
{
    return loop_now_us(foreign->config.loop);
}

static bool is_attached(const struct foreign *foreign)
{
    return foreign->config.options->url != NULL;
}

static void wake_shell(struct foreign *foreign)
{
    foreign->has_news = true;
    loop_wake_send(foreign->config.wake);
}

static void on_gathered(struct loop_timer *timer)
{
    struct foreign *foreign = timer->context;
    foreign->is_gathering = false;
    wake_shell(foreign);
}

/* A report costs the proxy and the router far more than a token in it. So with many streams, each token but the first waits up to
 * GATHER_MS for those of the others. */
static void wake_shell_for(struct call *call)
{
    struct foreign *foreign = call->foreign;
    if (foreign->calls.count < GATHER_CALLS || !call->has_begun) {
        wake_shell(foreign);
    } else if (!foreign->is_gathering) {
        foreign->is_gathering = true;
        loop_timer_start(&foreign->gathering, GATHER_MS, 0);
    }
    call->has_begun = true;
}

/* A reason in `shoal status` names the server or the stage that it is about. */
static void name_source(const struct foreign *foreign, struct error *error)
{
    const struct shell_options *options = foreign->config.options;
    if (is_attached(foreign)) {
        error_prefix(error, "%s", options->url);
    } else if (options->stages > 1) {
        error_prefix(error, "stage %d at %s", (int)options->stage, options->link_host);
    }
}

/* `error` is NULL where it ends as it was told to. */
static void end(struct foreign *foreign, const struct error *error)
{
    if (foreign->phase == OVER) {
        return;
    }
    foreign->phase = OVER;
    foreign->last_report = report_new(error != NULL ? REPORT_FAILED : REPORT_ENDED);
    if (error != NULL) {
        foreign->last_report->error = *error;
        name_source(foreign, &foreign->last_report->error);
    }
    loop_timer_stop(&foreign->timer);
    if (foreign->child != NULL) {
        child_signal(foreign->child, SIGKILL);
    }
    wake_shell(foreign);
}

static void fail_quoting(struct foreign *foreign, const struct error *error)
{
    const char *line = last_line_text(&foreign->last_line, now_us(foreign));
    struct error quoting;
    (void)error_set(&quoting, error->status, "%s%s%s", error->text, line[0] != '\0' ? "; " QUOTATION_OF_LOG : "", line);
    end(foreign, &quoting);
}

/* ---- the proxy's calls ---- */

/* The proxy waits for a server that doesn't listen yet, as a child takes its time. A remote one is reported instead. */
static void judge_remote(struct foreign *foreign, unsigned status, const struct error *broken)
{
    struct error error = {0};
    if (!is_attached(foreign)) {
        return;
    }
    if (foreign_remote_check_key(&foreign->remote, status, &error) != STATUS_OK) {
        end(foreign, &error);
    } else if (broken != NULL && broken->status == STATUS_UNREACHABLE) {
        end(foreign, broken);
    }
}

static void perform(struct foreign *foreign);

static void on_received(void *context, unsigned status, struct bytes part)
{
    struct call *call = context;
    struct foreign *foreign = call->foreign;
    judge_remote(foreign, status, NULL);
    wake_shell_for(call);
    proxy_received(foreign->proxy, call->number, status, part, now_us(foreign));
    perform(foreign);
}

static void on_ended(void *context, unsigned status, const struct error *error)
{
    const struct call *call = context;
    struct foreign *foreign = call->foreign;
    judge_remote(foreign, status, error);
    wake_shell(foreign);
    proxy_ended(foreign->proxy, call->number, status, error, now_us(foreign));
    perform(foreign);
}

static void open_call(struct foreign *foreign, struct proxy_action *action)
{
    const struct bytes body = buf_bytes(&action->body);
    struct call *call = mem_new(struct call);
    *call = (struct call){.foreign = foreign, .number = action->call};
    if (action->data_rank != PROXY_ANY_RANK) {
        snprintf(call->headers, sizeof(call->headers), "%s: %d\r\n", foreign->target.kind->rank_header,
                 action->data_rank);
    }
    struct http1_pool *pool = action->purpose == PROXY_FOR_LOAD ? &foreign->load_pool : &foreign->pool;
    const struct http1_call_config config = {
        .address = foreign->launch.port != 0 ? "127.0.0.1" : foreign->launch.socket_path,
        .port = foreign->launch.port,
        .bearer = foreign->launch.key,
        .headers = call->headers,
        .path = action->path,
        .body = body,
        .body_buf = &action->body,
        .content_type = passed_content_type(body, call->content_type, sizeof(call->content_type)),
        .keeps_alive = action->purpose != PROXY_FOR_SETUP,
        .context = call,
        .received = on_received,
        .ended = on_ended};
    call->http =
        is_attached(foreign) ? foreign_remote_call(&foreign->remote, pool, &config) : http1_pool_open(pool, &config);
    CHECK(map_put_u64(&foreign->calls, call->number, call) == STATUS_OK); /* it holds more than there are streams */
}

/* After each of the proxy's events. */
static void perform(struct foreign *foreign)
{
    for (struct proxy_action action; foreign->proxy != NULL && proxy_next_action(foreign->proxy, &action);) {
        if (action.kind == PROXY_OPEN) {
            open_call(foreign, &action);
        } else {
            struct call *call = map_remove_u64(&foreign->calls, action.call);
            (action.is_finished ? http1_pool_release : http1_pool_close)(call->http);
            mem_free(call);
        }
        buf_free(&action.body);
    }
}

/* ---- probing a remote server ---- */

static void on_probe_received(void *context, unsigned status, struct bytes part)
{
    struct foreign *foreign = context;
    (void)status;
    buf_append_bytes(&foreign->probe_reply, part);
}

/* Once the server has been identified, any answer will do, except another model's or that of a gateway with nothing behind it. */
static void on_probe_ended(void *context, unsigned status, const struct error *broken)
{
    struct foreign *foreign = context;
    struct error error = {0};
    const bool is_idle = !proxy_is_busy(foreign->proxy);
    if (is_idle) {
        judge_remote(foreign, status, broken);
    }
    if (is_idle && status >= HTTP_BAD_GATEWAY && status <= HTTP_GATEWAY_TIMEOUT) {
        (void)error_set(&error, STATUS_UNREACHABLE, "it answers with status %u", status);
        end(foreign, &error);
    }
    const enum status heard = target_hear_models(&foreign->target, buf_bytes(&foreign->probe_reply), &error);
    if (heard == STATUS_CONFLICT || (heard != STATUS_OK && !foreign->is_identified)) {
        end(foreign, &error);
    }
    foreign->is_identified = true;
    wake_shell(foreign);
    buf_free(&foreign->probe_reply);
    http1_pool_close(foreign->probe);
    foreign->probe = NULL;
}

/* So that no client has to find out that it is gone. While it has streams, the proxy judges by them whether it is alive. */
static void probe_remote(struct foreign *foreign)
{
    const uint64_t passed_us = now_us(foreign) - foreign->probed_us;
    const int64_t stall_s = foreign->config.options->stall_s;
    if ((proxy_is_busy(foreign->proxy) && foreign->probe != NULL) || foreign->proxy->phase != PROXY_SERVING) {
        foreign->probed_us = now_us(foreign);
    } else if (foreign->probe == NULL && (passed_us >= PROBE_EVERY_US || !foreign->is_identified)) {
        buf_init(&foreign->probe_reply, PROBE_BYTES_MAX);
        const struct http1_call_config config = {
            .path = "/v1/models", .context = foreign, .received = on_probe_received, .ended = on_probe_ended};
        foreign->probe = foreign_remote_call(&foreign->remote, &foreign->pool, &config);
        foreign->probed_us = now_us(foreign);
    } else if (foreign->probe != NULL && passed_us >= (uint64_t)stall_s * 1000000) {
        struct error error = {0};
        (void)error_set(&error, STATUS_TIMEOUT, "no answer for %d s", (int)stall_s);
        end(foreign, &error);
    }
}

/* ---- KV events ---- */

static void on_kv_events(void *context, struct bytes batch)
{
    struct foreign *foreign = context;
    if (proxy_hear_events(foreign->proxy, batch) != STATUS_OK) {
        LOG_W("engine", "kv_events_refused", "detail=%s", log_quoted(foreign->proxy->events_fault.text));
    }
    wake_shell(foreign);
}

static void on_kv_events_lost(void *context)
{
    struct foreign *foreign = context;
    LOG_W("engine", "kv_events_lost", "replica=%s", foreign->config.options->replica);
    if (foreign->proxy->mirror != NULL && proxy_has_kv_events(foreign->proxy)) {
        mirror_clear(foreign->proxy->mirror);
    }
    wake_shell(foreign);
}

/* Without them it serves all the same, and the proxy guesses. */
static void follow_kv_events(struct foreign *foreign)
{
    const struct bus_feed_config config = {.endpoint = foreign->launch.events_endpoint,
                                           .replay_endpoint = foreign->launch.replay_endpoint,
                                           .context = foreign,
                                           .received = on_kv_events,
                                           .lost = on_kv_events_lost};
    struct error error = {0};
    if (proxy_has_kv_events(foreign->proxy) && !foreign->target.embeds &&
        bus_feed_open(foreign->config.bus, &config, &foreign->feed, &error) != STATUS_OK) {
        LOG_W("engine", "no_kv_events", "detail=%s", log_quoted(error.text));
        foreign->proxy->events_fault = error;
    }
}

/* ---- the server's process ---- */

static void on_line(void *context, struct bytes line)
{
    struct foreign *foreign = context;
    last_line_hear(&foreign->last_line, line, now_us(foreign));
    struct bytes address;
    struct bytes why;
    if (foreign->config.peers != NULL && foreign->target.kind->read_lost_peer(line, &address, &why)) {
        peers_lose(foreign->config.peers, address, why, now_us(foreign));
    }
    struct buf quoted;
    buf_init(&quoted, LOG_QUEUE_BYTES);
    buf_printf(&quoted, QUOTATION_OF_ENGINE "%.*s\n", foreign->target.kind->name, (int)line.length,
               (const char *)line.data);
    log_queue_write(buf_text(&quoted), quoted.length);
    buf_free(&quoted);
}

/* Only the server knows whether shoal's store fits its version and the model. So one that exits while it loads gets a second start without. */
static bool gives_up_transfer(struct foreign *foreign)
{
    const bool has_store = foreign->target.kind->store != NULL && foreign->launch.transfer.wanted.port != 0;
    const bool is_loading = foreign->proxy != NULL && foreign->proxy->phase == PROXY_ASKING;
    if (!has_store || foreign->phase != RUNNING || !is_loading) {
        return false;
    }
    (void)format_into(foreign->config.peers->why_off, PEERS_TROUBLE_BYTES,
                      "off, since %s did not start with it; " QUOTATION_OF_LOG "%s", foreign->target.kind->name,
                      last_line_text(&foreign->last_line, now_us(foreign)));
    LOG_W("engine", "transfer_off", "detail=%s", log_quoted(foreign->config.peers->why_off));
    return true;
}

static enum status start_child(struct foreign *foreign, struct error *error);

/* Not from the child's own callback, which may not close it. */
static void start_without_transfer(struct foreign *foreign)
{
    struct error error = {0};
    child_close(foreign->child);
    foreign->child = NULL;
    foreign->owes_start = false;
    foreign_launch_free(&foreign->launch);
    foreign->launch = (struct foreign_launch){.lacks_transfer = true};
    foreign->last_line = (struct last_line){0};
    if (start_child(foreign, &error) != STATUS_OK) {
        end(foreign, &error);
    }
}

static void on_exited(void *context, int exit_status, int signal_number)
{
    struct foreign *foreign = context;
    const char *name = foreign->target.kind->name;
    struct error error = {0};
    const struct foreign_config *config = &foreign->config;
    if (foreign->phase == STOPPING || (foreign->proxy == NULL && *config->phase == PROTO_ENGINE_DRAINING)) {
        end(foreign, NULL);
        return;
    }
    if (gives_up_transfer(foreign)) {
        foreign->owes_start = true;
        return;
    }
    if (signal_number != 0) {
        (void)error_set(&error, STATUS_CLOSED, "%s was killed by signal %d (%s)", name, signal_number,
                        strsignal(signal_number));
    } else {
        (void)error_set(&error, STATUS_CLOSED, "%s exited with status %d", name, exit_status);
    }
    if (config->options->device == NULL && *config->phase == PROTO_ENGINE_LOADING &&
        access("/dev/nvidiactl", F_OK) == 0) {
        error_prefix(&error, "this node's GPUs are hidden, as its agent has no --device cuda");
    }
    fail_quoting(foreign, &error);
}

/* SGLang does not notice that a data-parallel rank was killed, as by the kernel when memory runs out. */
static void watch_descendants(struct foreign *foreign)
{
    struct error error = {0};
    if (foreign->ticks++ % LIST_DESCENDANTS_TICKS == 0) {
        child_list_descendants(foreign->child);
    }
    const int signal_number = foreign->ticks % WATCH_DESCENDANTS_TICKS == 0 ? child_find_killed(foreign->child) : 0;
    if (signal_number != 0) {
        (void)error_set(&error, STATUS_CLOSED, "a process of %s was killed by signal %d (%s)",
                        foreign->target.kind->name, signal_number, strsignal(signal_number));
        fail_quoting(foreign, &error);
    }
}

/* Listing the descendants reads a file for each of their threads, so that waits until the server stands still. */
static void watch_compilers(struct foreign *foreign)
{
    const bool is_due = foreign->proxy != NULL && foreign->ticks % WATCH_DESCENDANTS_TICKS == 0;
    if (is_due && proxy_stands_still(foreign->proxy) && child_has_compiled(foreign->child)) {
        proxy_note_compiler(foreign->proxy, now_us(foreign));
    }
}

static void on_tick(struct loop_timer *timer)
{
    struct foreign *foreign = timer->context;
    struct error error = {0};
    http1_pool_tick(&foreign->pool, foreign->phase == STOPPING ? UINT64_MAX : now_us(foreign));
    http1_pool_tick(&foreign->load_pool, foreign->phase == STOPPING ? UINT64_MAX : now_us(foreign));
    if (foreign->phase == STOPPING) {
        child_signal(foreign->child, now_us(foreign) >= foreign->kill_at_us ? SIGKILL : SIGCONT);
    } else if (foreign->owes_start) {
        start_without_transfer(foreign);
    } else if (foreign->child != NULL && proc_state(child_pid(foreign->child)) == 'T') {
        (void)error_set(&error, STATUS_TIMEOUT, "%s was stopped by a signal", foreign->target.kind->name);
        end(foreign, &error);
    } else if (foreign->proxy != NULL && foreign->sleeper.phase != SLEEPER_ASLEEP) {
        proxy_tick(foreign->proxy, now_us(foreign));
        perform(foreign);
        if (is_attached(foreign)) {
            probe_remote(foreign);
        }
        wake_shell(foreign);
    }
    if (foreign->phase == RUNNING && foreign->child != NULL) {
        watch_compilers(foreign);
        watch_descendants(foreign);
    }
}

/* The words are one flag and its values. A flag that nodes don't allow by default may hold a secret, so only its name is logged. */
static void log_flag(const struct kind *kind, const char *const *words, size_t count)
{
    const struct proto_view_model model = {.engine = bytes_of_text(kind->name),
                                           .engine_args = mem_new_array(struct proto_argument, count),
                                           .engine_args_count = count};
    struct buf text;
    buf_init(&text, COMMAND_BYTES_MAX);
    for (size_t i = 0; i < count; i++) {
        model.engine_args[i].name = bytes_of_text(words[i]);
        buf_printf(&text, "%s%s", i > 0 ? " " : "", words[i]);
    }
    const size_t name_length = words[0][0] == '-' ? strcspn(words[0], "= ") : 0;
    if (text.length > name_length && allowed_check(&(struct opts_list){0}, &model, &(struct error){0}) != STATUS_OK) {
        buf_clear(&text);
        buf_printf(&text, "%.*s (redacted)", (int)name_length, words[0]);
    }
    LOG_I("engine", "server_flag", "command=%s",
          log_quoted(buf_text(&text))); /* bug reports hide a field of that name */
    buf_free(&text);
    mem_free(model.engine_args);
}

/* The log cuts a long command line, and the model's own flags come last. So each of them also gets a line. */
static void log_flags(const struct kind *kind, const struct opts_list *words)
{
    for (size_t first = 0, next = 1; next <= words->count; next++) {
        if (next == words->count || (words->items[next][0] == '-' && !isdigit((unsigned char)words->items[next][1]))) {
            log_flag(kind, words->items + first, next - first);
            first = next;
        }
    }
}

static void log_start(const struct foreign *foreign)
{
    struct buf command;
    buf_init(&command, COMMAND_BYTES_MAX);
    for (size_t i = 0; i < foreign->launch.arguments.count; i++) {
        buf_printf(&command, "%s%s", i > 0 ? " " : "", foreign->launch.arguments.list[i]);
    }
    LOG_I("engine", "server_started", "engine=%s server_pid=%d command=%s", foreign->target.kind->name,
          child_pid(foreign->child), log_quoted(buf_text(&command)));
    buf_free(&command);
}

static enum status start_child(struct foreign *foreign, struct error *error)
{
    const struct shell_options *options = foreign->config.options;
    enum status status = foreign_launch_make(&foreign->launch, options, &foreign->target, error);
    const struct child_config child = {.argv = foreign->launch.arguments.list,
                                       .env = foreign->launch.environment.list,
                                       .nice = (int)options->nice,
                                       .folder = foreign->launch.folder,
                                       .context = foreign,
                                       .line = on_line,
                                       .exited = on_exited};
    if (status == STATUS_OK) {
        status = child_start(foreign->config.loop, &child, &foreign->child, error);
    }
    if (status == STATUS_OK) {
        log_start(foreign);
        log_flags(foreign->target.kind, &options->engine_args);
    }
    return status;
}

static void start_proxy(struct foreign *foreign)
{
    const struct shell_options *options = foreign->config.options;
    if (options->served_name != NULL) {
        snprintf(foreign->target.served_name, sizeof(foreign->target.served_name), "%s", options->served_name);
    }
    if (options->listed_name != NULL) {
        snprintf(foreign->target.listed_name, sizeof(foreign->target.listed_name), "%s", options->listed_name);
    }
    foreign->proxy =
        proxy_new(&(struct proxy_config){.target = &foreign->target,
                                         .peers = foreign->config.peers,
                                         .settings_hash = foreign->launch.settings_hash,
                                         .context_tokens = (uint32_t)options->context,
                                         .stall_us = (uint64_t)options->stall_s * 1000000,
                                         .start_limit_us = (uint64_t)options->start_limit_s * 1000000,
                                         .is_attached = is_attached(foreign),
                                         .lacks_events = !kind_words_have(&foreign->launch.arguments, KIND_EVENTS_FLAG),
                                         .data_ranks = (uint32_t)options->data_ranks,
                                         .streams = (uint32_t)options->streams});
    follow_kv_events(foreign);
    foreign->sleeper.proxy = foreign->proxy;
}

/* Once the model is open and all stages are there. */
static void start_if_due(struct foreign *foreign)
{
    const struct shell_options *options = foreign->config.options;
    struct error error = {0};
    if (foreign->phase != OPENING || foreign->is_opening || (options->stages > 1 && foreign->launch.leader_port == 0)) {
        return;
    }
    if (!is_attached(foreign) && start_child(foreign, &error) != STATUS_OK) {
        end(foreign, &error);
        return;
    }
    if (options->stage == 0) {
        start_proxy(foreign);
    }
    foreign->phase = RUNNING;
    loop_timer_start(&foreign->timer, TICK_MS, TICK_MS);
    wake_shell(foreign);
}

/* Of a passed model, only the length of its context is of use here, if its files can be read. */
static enum status open_target(struct foreign *foreign, struct error *error)
{
    const struct shell_options *options = foreign->config.options;
    const struct kind *kind = foreign->config.kind;
    const struct model_options how = {.vocab_only = true, .samples_files = !is_attached(foreign)};
    const struct proto_view_model model = {.engine = bytes_of_text(kind->name),
                                           .pass = bytes_of_text(options->pass != NULL ? options->pass : "")};
    const enum passed_task task = passed_task_named(model_passed_task(options->model, passed_setting(&model)));
    const enum status status = model_open(options->model, &how, &foreign->desc, error);
    if (task == PASSED_NONE && options->pass == NULL) {
        return status == STATUS_OK ? target_open(&foreign->target, kind, foreign->desc, options->shared_cache, error)
                                   : status;
    }
    if (setting_word_position(passed_rows[task].engines, model.engine) < 0) {
        return error_set(error, STATUS_UNSUPPORTED, "the engine %s does not take --pass %s", kind->name,
                         (const char *)model.pass.data);
    }
    if (status != STATUS_OK) {
        foreign->desc = model_passed_blank(options->model);
        model_sample_files(options->model, foreign->desc->hash);
    }
    target_open_passed(&foreign->target, kind, foreign->desc, options->shared_cache, task);
    return STATUS_OK;
}

static void open_model(uv_work_t *work)
{
    struct foreign *foreign = work->data;
    const struct foreign_config *config = &foreign->config;
    struct error error = {0};
    if ((is_attached(foreign) && /* first, so that a try at a server that is down costs nothing */
         foreign_remote_open(&foreign->remote, config->options->url, config->options->key_file, &error) != STATUS_OK) ||
        open_target(foreign, &error) != STATUS_OK) {
        foreign->open_failure = error;
    }
    foreign->target.has_vision = foreign_launch_has_vision(config->options, config->kind);
}

static void on_model_opened(uv_work_t *work, int uv_status)
{
    struct foreign *foreign = work->data;
    CHECK(uv_status == 0); /* nobody cancels work */
    foreign->is_opening = false;
    if (foreign->open_failure.status != STATUS_OK) {
        end(foreign, &foreign->open_failure);
    }
    start_if_due(foreign);
}

static void stop(struct foreign *foreign)
{
    if (foreign->child == NULL || foreign->owes_start) {
        end(foreign, NULL);
    } else if (foreign->phase == RUNNING) {
        foreign->phase = STOPPING;
        foreign->kill_at_us = now_us(foreign) + STOP_GRACE_US;
        child_signal(foreign->child, SIGTERM);
    }
}

/* ---- commands ---- */

static enum status send_command(void *state, struct command *command)
{
    struct foreign *foreign = state;
    wake_shell(foreign);
    switch (command->kind) {
    case COMMAND_SUBMIT:
        foreign->handle_last = MAX_OF(foreign->handle_last, command->handle);
        proxy_submit(foreign->proxy, &command->request, &command->extras, now_us(foreign));
        command->request.binding = NULL;
        command->extras = (struct request_extras){0};
        break;
    case COMMAND_CANCEL:
        proxy_cancel(foreign->proxy, command->handle, now_us(foreign));
        break;
    case COMMAND_FETCH: /* a server pulls only for a request, since it needs the ids */
        break;
    case COMMAND_SNAPSHOT:
        list_push_back(&foreign->snapshots, &command->node);
        return STATUS_OK;
    case COMMAND_SLEEP:
        foreign->owes_asleep = true;
        sleeper_sleep(&foreign->sleeper, now_us(foreign));
        break;
    case COMMAND_WAKE:
        sleeper_wake(&foreign->sleeper, now_us(foreign));
        break;
    case COMMAND_STOP:
        stop(foreign);
        break;
    }
    perform(foreign);
    command_free(command);
    return STATUS_OK;
}

/* ---- reports ---- */

static struct report *report_ready(struct foreign *foreign)
{
    struct report *report = report_new(REPORT_READY);
    static const char *const resumes[] = {"", " resumes=text", " resumes=thoughts", " resumes=thoughts,text"};
    LOG_I("engine", "server_ready", "engine=%s version=%s prefix_cache=%s%s", foreign->target.kind->name,
          foreign->target.facts.version, foreign->target.caches ? "on" : "off",
          resumes[foreign->target.probes.resumes]);
    if (foreign->target.advice != NULL) {
        LOG_W("engine", "server_limited", "detail=%s", log_quoted(foreign->target.advice));
        report->advice = foreign->target.advice;
    }
    foreign->ticks = 0;
    foreign->last_line = (struct last_line){0}; /* it has got over whatever it complained of */
    foreign->grammars = foreign->grammars != NULL ? foreign->grammars : grammar_maker_new(foreign->desc, GRAMMARS_MAX);
    report->info = foreign->proxy->info;
    report->slots = proxy_slots(foreign->proxy);
    report->link_port = foreign->launch.transfer.wanted.port;
    report->features = (target_sees(&foreign->target) ? PROTO_FEATURE_IMAGES : 0) |
                       (foreign->target.task != PASSED_NONE ? PROTO_FEATURE_PASSES | PROTO_FEATURE_BODY_BYTES : 0) |
                       (foreign->target.probes.resumes ? PROTO_FEATURE_RESUMES : 0);
    report->lacks = target_lacks(&foreign->target);
    report->desc = foreign->desc;
    report->grammars = foreign->grammars;
    proxy_load(foreign->proxy, &report->load);
    return report;
}

static void add_result(struct report *report, struct proxy_result *result)
{
    report->pieces[report->events_count] = result->piece;
    result->piece = (struct report_piece){0};
    report->begun_us[report->events_count] = result->begun_us;
    report->image_tokens[report->events_count] = result->image_tokens;
    report->events[report->events_count] = result->event;
    report->events_count += !result->is_of_prompt;
    report->computed_tokens += result->computed_tokens;
    if (result->scores.count > 0) {
        ARRAY_RESERVE(report->scores, report->scores_capacity, report->scores_count + 1);
        report->scores[report->scores_count++] = (struct engine_score){.handle = result->event.handle,
                                                                       .position = result->event.position,
                                                                       .in_prompt = result->is_of_prompt,
                                                                       .scores = result->scores};
    }
    if (result->vector != NULL) {
        report_add_vector(report, result->event.handle, result->vector, result->vector_length);
    }
}

/* The results up to the next failure of a stream, with the load and the changes of the cache. */
static struct report *report_step(struct foreign *foreign)
{
    struct report *report = report_new(REPORT_STEP);
    const size_t count = proxy_results_before_error(foreign->proxy, STEP_EVENTS_MAX);
    report->events = mem_new_array(struct batch_event, count);
    report->begun_us = mem_new_array(uint64_t, count);
    report->image_tokens = mem_new_array(uint32_t, count);
    report->pieces = mem_new_array(struct report_piece, count);
    for (size_t i = 0; i < count; i++) {
        add_result(report, proxy_result(foreign->proxy));
        proxy_result_free(proxy_result(foreign->proxy));
    }
    report->kv_events = mirror_take_changes(foreign->proxy->mirror, &report->kv_events_count);
    report->handle_last = foreign->handle_last;
    proxy_load(foreign->proxy, &report->load);
    report->pull_token_s =
        foreign->config.peers != NULL ? peers_share(foreign->config.peers) * report->load.cost.token_s : 0;
    report->busy_us = foreign->was_busy ? now_us(foreign) - foreign->stepped_us : 0;
    foreign->stepped_us = now_us(foreign);
    foreign->was_busy = report->load.batch.running > 0;
    foreign->has_news = false;
    return report;
}

static struct report *report_error(struct proxy_result *result)
{
    struct report *report = report_new(proxy_is_refusal(result->error) ? REPORT_REFUSED : REPORT_FAULT);
    report->handle = result->event.handle;
    report->error = *result->error;
    proxy_result_free(result);
    return report;
}

static struct report *report_snapshot(struct foreign *foreign, struct command *command)
{
    struct report *report = report_new(REPORT_SNAPSHOT);
    report->handle = command->handle;
    report->hashes = mirror_snapshot(foreign->proxy->mirror, &report->hashes_count);
    list_remove(&command->node);
    command_free(command);
    return report;
}

/* While it serves. A snapshot comes after the changes that it has in it. */
static struct report *next_report(struct foreign *foreign)
{
    struct proxy_result *result = proxy_result(foreign->proxy);
    struct list *snapshot = list_first(&foreign->snapshots);
    if (result != NULL && result->error != NULL) {
        return report_error(result);
    }
    if (result != NULL || foreign->has_news) {
        return report_step(foreign);
    }
    return snapshot != NULL ? report_snapshot(foreign, LIST_ENTRY(snapshot, struct command, node)) : NULL;
}

/* A stage that follows is ready when its server runs: the first stage is not until that one has loaded, too. */
static struct report *report_following(const struct foreign *foreign)
{
    struct report *report = report_new(REPORT_READY);
    report->info.weights = "foreign";
    snprintf(report->info.cpu_path, sizeof(report->info.cpu_path), "%s", foreign->target.kind->name);
    return report;
}

static struct report *receive_report(void *state)
{
    struct foreign *foreign = state;
    if (foreign->phase == RUNNING && foreign->proxy == NULL) {
        return *foreign->config.phase == PROTO_ENGINE_LOADING ? report_following(foreign) : NULL;
    }
    if (foreign->phase == RUNNING && foreign->proxy->phase == PROXY_BROKEN) {
        fail_quoting(foreign, &foreign->proxy->failure);
    }
    if (foreign->phase == RUNNING && foreign->proxy->phase == PROXY_SERVING && foreign->grammars == NULL) {
        return !is_attached(foreign) || foreign->is_identified ? report_ready(foreign) : NULL;
    }
    if (foreign->phase == RUNNING && foreign->sleeper.phase != SLEEPER_AWAKE) {
        sleeper_step(&foreign->sleeper, now_us(foreign));
        perform(foreign);
        if (foreign->sleeper.phase == SLEEPER_BROKEN) {
            fail_quoting(foreign, &foreign->sleeper.failure);
        }
        if (foreign->sleeper.phase == SLEEPER_AWAKE) {
            return report_ready(foreign);
        }
        if (foreign->sleeper.phase == SLEEPER_ASLEEP && foreign->owes_asleep) {
            foreign->owes_asleep = false;
            return report_new(REPORT_ASLEEP);
        }
    }
    const bool serves = foreign->grammars != NULL && foreign->sleeper.phase == SLEEPER_AWAKE;
    struct report *report = serves ? next_report(foreign) : NULL;
    if (report == NULL) {
        report = foreign->last_report;
        foreign->last_report = NULL;
    }
    return report;
}

static void join(void *state)
{
    struct foreign *foreign = state;
    end(foreign, NULL);
    while (foreign->is_opening) {
        (void)uv_run(&foreign->config.loop->uv, UV_RUN_ONCE);
    }
    LIST_FOR_EACH (node, &foreign->snapshots) {
        command_free(LIST_ENTRY(node, struct command, node));
    }
    if (foreign->last_report != NULL) {
        report_free(foreign->last_report);
    }
    if (foreign->probe != NULL) {
        http1_pool_close(foreign->probe);
    }
    buf_free(&foreign->probe_reply);
    sleeper_free(&foreign->sleeper);
    bus_feed_close(foreign->feed);
    if (foreign->proxy != NULL) {
        proxy_stop(foreign->proxy);
        perform(foreign);
        proxy_free(foreign->proxy);
    }
    http1_pool_tick(&foreign->pool, UINT64_MAX);
    http1_pool_tick(&foreign->load_pool, UINT64_MAX);
    foreign_remote_close(&foreign->remote);
    child_close(foreign->child);
    foreign_launch_free(&foreign->launch);
    grammar_maker_free(foreign->grammars);
    target_close(&foreign->target);
    model_close(foreign->desc);
    map_free(&foreign->calls);
    loop_timer_close(&foreign->timer);
    loop_timer_close(&foreign->gathering);
    loop_release(foreign->config.loop, foreign, mem_free);
}

const struct runner_ops foreign_ops = {.send = send_command, .receive = receive_report, .join = join};

struct foreign *foreign_start(const struct foreign_config *config, uint16_t *link_port)
{
    struct foreign *foreign = mem_new(struct foreign);
    *foreign = (struct foreign){.config = *config, .opening = {.data = foreign}, .is_opening = true};
    if (config->peers != NULL) {
        crypto_random(&config->peers->pull, sizeof(config->peers->pull));
    }
    map_init(&foreign->calls, CALLS_MAX);
    http1_pool_init(&foreign->pool, config->loop);
    http1_pool_init(&foreign->load_pool, config->loop);
    list_init(&foreign->snapshots);
    loop_timer_init(config->loop, &foreign->timer, foreign, on_tick);
    loop_timer_init(config->loop, &foreign->gathering, foreign, on_gathered);
    CHECK(uv_queue_work(&config->loop->uv, &foreign->opening, open_model, on_model_opened) == 0);
    if (config->options->stages > 1) {
        struct error error = {0};
        if (foreign_launch_find_leader_port(config->options->link_host, link_port, &error) != STATUS_OK) {
            end(foreign, &error);
        }
    }
    return foreign;
}

void foreign_meet(struct foreign *foreign, const char *host, uint16_t port)
{
    snprintf(foreign->launch.leader_host, sizeof(foreign->launch.leader_host), "%s", host);
    foreign->launch.leader_port = port;
    start_if_due(foreign);
}

void foreign_write_warning(const struct foreign *foreign, struct device_warning *out)
{
    if (foreign->proxy != NULL) {
        proxy_write_warning(foreign->proxy, out);
    }
}

const char *foreign_listed_name(const struct foreign *foreign)
{
    return foreign->is_identified ? foreign->target.listed_name : "";
}
