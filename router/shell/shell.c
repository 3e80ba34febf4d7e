/* shell: start, steps and end of shoal-router. */
#include "router/shell/shell.h"

#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/metrics/process_facts.h"
#include "base/os/host_memory.h"
#include "net/address.h"
#include "proto/capacity.h"
#include "router/shell/outbox.h"

enum {
    TICK_MS = 50,
    LINKS_MAX = 16384,
    TELL_LAST_US = 2000000,
    TELL_ALL_US = 60000000, /* where nobody waits for this process's end */
    SUCCEED_US_MAX = 60000000,
    FACTS_EVERY_US = 1000000
};

/* A write costs more than making a token's event. So what one step has for a client leaves in one. */
static bool may_wait(const struct shell *shell, size_t index)
{
    const struct router_action *action = &shell->actions.items[index], *next = action + 1;
    return index + 1 < shell->actions.count && next->target == action->target &&
           (next->kind == ROUTER_STREAM_DATA || next->kind == ROUTER_STREAM_END);
}

static void perform(struct shell *shell, const struct router_action *action, bool data_may_wait)
{
    struct bytes payload = router_action_payload(&shell->actions, action);
    switch (action->kind) {
    case ROUTER_DIAL:
        links_dial(shell, action->target, (const char *)payload.data, action->key);
        break;
    case ROUTER_HANG_UP:
        links_hang_up(shell, action->target);
        break;
    case ROUTER_SEND:
        links_send(shell, action->target, payload);
        break;
    case ROUTER_LOAD_TEXT:
        words_load(shell->words, action->target, payload);
        break;
    case ROUTER_LOAD_GOLDEN:
        words_load_golden(shell->words, action->target, (const char *)payload.data,
                          strchr((const char *)payload.data, 0) + 1);
        break;
    case ROUTER_PARSE:
    case ROUTER_ENCODE:
    case ROUTER_FORMAT:
    case ROUTER_NEXT_TURN:
    case ROUTER_DROP:
        words_ask(shell->words, action, payload);
        break;
    case ROUTER_TAKE_BODY:
    case ROUTER_TAKE_PIECE:
    case ROUTER_ADD_HEADER:
    case ROUTER_KEEP_HEADERS:
    case ROUTER_DROP_HEADERS:
    case ROUTER_ANSWER:
    case ROUTER_STREAM_BEGIN:
    case ROUTER_STREAM_DATA:
    case ROUTER_STREAM_END:
    case ROUTER_ABORT:
    case ROUTER_STORE:
    case ROUTER_ASK_LEADER:
        outbox_perform(shell->outbox, action, payload, data_may_wait);
        break;
    case ROUTER_SPANS:
        tracer_take(shell->tracer, payload, action->spans);
        break;
    case ROUTER_RECORD:
        recorder_take(shell->recorder, payload);
        break;
    case ROUTER_SAVE_VIEW:
        if (!shell->handover.is_over) { /* its successor may have a newer one */
            keeper_keep(shell->keeper, payload);
        }
        recorder_follow(shell->recorder, router_view(shell->router));
        break;
    }
}

static void perform_all(struct shell *shell)
{
    for (size_t i = 0; i < shell->actions.count; i++) {
        const struct router_action action = shell->actions.items[i]; /* performing may step, and move the list */
        perform(shell, &action, may_wait(shell, i));
    }
    router_actions_clear(&shell->actions);
    shell->performing = shell->defers = false;
    if (!shell->owes_turn && router_wants_turn(shell->router)) {
        shell->owes_turn = true;
        loop_timer_start(&shell->pause, 1, 0); /* with 0 ms, libuv would call back without polling sockets */
    }
}

static void turn_is_over(struct loop_timer *timer)
{
    struct shell *shell = timer->context;
    shell->performing = true;
    outbox_end_turn(shell->outbox);
    perform_all(shell);
    shell->gathers_log = false;
    log_flush();
}

static void pause_is_over(struct loop_timer *timer)
{
    struct shell *shell = timer->context;
    shell->owes_turn = false;
    shell_step(shell, &(struct router_event){.kind = ROUTER_TURN});
}

void shell_step(struct shell *shell, struct router_event *event)
{
    if (shell->is_busy && !shell->gathers_log) {
        shell->gathers_log = true;
        log_gather();
        loop_timer_start(&shell->turn_end, 0, 0);
    }
    event->now_us = loop_now_us(&shell->loop);
    event->wall_s = coordinators_time_s(&shell->asking, event->wall_s, event->now_us);
    router_step(shell->router, event, &shell->actions);
    outbox_note_step(shell->outbox);
    if (shell->performing) {
        return; /* whoever performs comes to what was just appended */
    }
    shell->performing = true;
    if (event->kind == ROUTER_TICK) {
        outbox_tick(shell->outbox);
    }
    shell->defers = shell->is_busy && event->kind == ROUTER_FRAME;
    perform_all(shell);
}

static void stop_taking(struct shell *shell)
{
    shell->stopping = true;
    shell->stopping_since_us = loop_now_us(&shell->loop);
    http_stop_listening(shell->http);
}

/* Started is a router that can serve: it listens from the first, and has a view, be it a kept one. */
static void tell_manager(struct shell *shell)
{
    const size_t open = router_open_requests(shell->router);
    const bool has_view = router_view_index(shell->router) > 0, was_refused = shell->refused;
    char advice[IDENTITY_ADVICE_BYTES];
    shell->refused = links_are_refused(shell);
    if (shell->refused && !was_refused) {
        LOG_W("router", "not_a_member", "detail=%s",
              log_quoted(identity_advice(&shell->identity, MEMBER_ROUTER, advice)));
    }
    if (shell->leaving) {
        service_tell(&shell->service, false, "draining: %zu requests open", open);
    } else if (shell->refused) {
        service_tell(&shell->service, has_view, "%s", identity_advice(&shell->identity, MEMBER_ROUTER, advice));
    } else if (has_view) {
        service_tell(&shell->service, true, "serving %s: %zu requests open", shell->address, open);
    } else {
        service_tell(&shell->service, false, "waiting for the coordinators' view");
    }
}

/* The process may never come back, so its usage waits for a leader. Leases only wait for one that is there. */
static bool may_end(struct shell *shell, uint64_t now_us)
{
    const uint64_t tell_us = shell->succeeded ? TELL_ALL_US : TELL_LAST_US;
    if (!shell->succeeded && now_us - shell->stopping_since_us >= (uint64_t)shell->options.drain_s * 1000000) {
        return true;
    }
    if (!http_is_over(shell->http)) {
        return false;
    }
    const bool has_leader = coordinators_leader(&shell->asking, now_us) != COORDINATORS_NONE;
    if (!shell->succeeded && !shell->is_hurried && !ledger_is_delivered(shell->ledger)) {
        if (!has_leader && !shell->awaits_leader) {
            shell->awaits_leader = true;
            LOG_W("router", "usage_awaits_leader", "drain_s=%lld", (long long)shell->options.drain_s);
        }
        return false;
    }
    shell->idle_since_us = shell->idle_since_us != 0 ? shell->idle_since_us : now_us;
    return router_usage_is_told(shell->router) || now_us - shell->idle_since_us >= tell_us ||
           (!shell->succeeded && !has_leader);
}

static void print_metrics(void *context, struct buf *out)
{
    struct shell *shell = context;
    router_print_metrics(shell->router, loop_now_us(&shell->loop), out);
}

/* What status shows. All interfaces are nowhere that a client could dial: the host's name is, as a rule. */
static void set_address(struct shell *shell)
{
    char name[HOST_NAME_MAX + 1] = "";
    const char *host = shell->host;
    if (shell->options.advertise != NULL) {
        (void)snprintf(shell->address, sizeof(shell->address), "%s", shell->options.advertise);
        return;
    }
    if ((strcmp(host, "0.0.0.0") == 0 || strcmp(host, "::") == 0) && gethostname(name, sizeof(name) - 1) == 0) {
        host = name;
    }
    const bool v6 = strchr(host, ':') != NULL;
    (void)snprintf(shell->address, sizeof(shell->address), "%s://%s%.100s%s:%u",
                   shell->options.tls.certificate != NULL ? "https" : "http", v6 ? "[" : "", host, v6 ? "]" : "",
                   (unsigned)shell->port);
}

static enum status listen_to_clients(struct shell *shell, struct error *error)
{
    const struct scrape_config scrape = {.address = shell->options.metrics,
                                         .state = shell->options.state,
                                         .context = shell,
                                         .print = print_metrics,
                                         .is_refused = &shell->refused};
    const enum status status = http_listen(shell->http, error);
    if (status == STATUS_OK) {
        set_address(shell); /* the port may be the system's choice */
        shell->scrape = scrape_open(&shell->loop, &scrape);
    }
    return status;
}

/* Clients are the predecessor's until this one can serve them as well. */
static void try_to_succeed(struct shell *shell, uint64_t now_us)
{
    const char *lacks = ledger_fault(shell->ledger) != NULL ? ledger_fault(shell->ledger) : router_lacks(shell->router);
    struct error error = {0};
    if (lacks != NULL && now_us - shell->opened_us < SUCCEED_US_MAX) {
        return;
    }
    if (lacks != NULL) {
        (void)error_set(&error, STATUS_TIMEOUT, "%s", lacks);
    }
    if (lacks != NULL || listen_to_clients(shell, &error) != STATUS_OK) {
        LOG_E("router", "start_failed", "detail=%s", log_quoted(error.text));
        shell->failed = true;
        loop_stop(&shell->loop);
        return;
    }
    struct router_event event = {.kind = ROUTER_SERVES};
    shell_step(shell, &event);
    ledger_take_place(shell->ledger);
    handover_serves(&shell->handover);
    LOG_I("router", "succeeds", "after_s=%.1f", (double)(now_us - shell->opened_us) / 1e6);
}

static void note_work(struct shell *shell, uint64_t now_us)
{
    const uint64_t cpu_us = clock_thread_us();
    shell->is_busy = 2 * (cpu_us - shell->tick_cpu_us) > now_us - shell->tick_us;
    shell->is_very_busy = 10 * (cpu_us - shell->tick_cpu_us) > 7 * (now_us - shell->tick_us);
    shell->tick_us = now_us;
    shell->tick_cpu_us = cpu_us;
}

static void tick_due(struct loop_timer *timer)
{
    struct shell *shell = timer->context;
    const uint64_t now_us = loop_now_us(&shell->loop);
    note_work(shell, now_us);
    if (now_us - shell->facts_us >= FACTS_EVERY_US) {
        shell->facts_us = now_us;
        (void)process_facts_disk(shell->options.state, &shell->disk.size_bytes, &shell->disk.free_bytes);
        process_facts(shell->metrics, SHOAL_VERSION, shell->options.state);
    }
    struct router_event event = {.kind = ROUTER_TICK,
                                 .wall_s = clock_wall_us() / 1000000,
                                 .awaits_time = coordinators_await_time(&shell->asking, now_us)};
    const int64_t behind_s = (int64_t)(coordinators_time_s(&shell->asking, event.wall_s, now_us) - event.wall_s);
    event.is_clock_behind = behind_s > 0;
    event.is_journal_stalled = shell->is_journal_stalled = outbox_is_stalled(shell->outbox);
    if (!event.awaits_time) {
        recorder_set_clock(shell->recorder, behind_s);
    }
    shell_step(shell, &event);
    links_ask_coordinators(shell);
    words_tick(shell->words);
    ledger_tick(shell->ledger, now_us);
    metric_set(metrics_gauge(shell->metrics, "shoal_usage_undelivered_seconds",
                             "how long the next batch of usage has waited for the coordinators to count it", NULL,
                             NULL),
               (double)ledger_undelivered_s(shell->ledger, now_us));
    links_tell_archive(shell);
    http_tick(shell->http);
    tell_manager(shell);
    if (handover_is_successor() && !shell->leaving) {
        try_to_succeed(shell, now_us);
    }
    if (shell->leaving && !shell->stopping &&
        now_us - shell->leaving_since_us >= (uint64_t)shell->options.leave_s * 1000000) {
        stop_taking(shell); /* since later than this tick's time: the next one looks whether that is over */
    } else if (shell->stopping && may_end(shell, now_us)) {
        loop_stop(&shell->loop);
    }
}

static void on_stop(struct loop_signals *signals, int number)
{
    struct shell *shell = signals->context;
    /* A service manager tells every process, and those that are left once more when the main one has ended. This comes first,
     * because the loop has just given the signal its default action. */
    if (shell->succeeded) {
        (void)signal(number, SIG_IGN);
    }
    LOG_I("router", "stopping", "signal=%d requests=%zu", number, router_open_requests(shell->router));
    service_stopping(&shell->service);
    if (shell->leaving || shell->options.leave_s == 0) { /* the second signal is in a hurry */
        stop_taking(shell);
    }
    shell->is_hurried = shell->leaving && !shell->succeeded;
    shell->leaving = true;
    if (shell->succeeded) {
        shell->succeeded = false; /* somebody waits */
    }
    shell->leaving_since_us = loop_now_us(&shell->loop);
    struct router_event event = {.kind = ROUTER_ENDS};
    shell_step(shell, &event);
}

static void on_succeeded(void *context)
{
    struct shell *shell = context;
    struct router_event event = {.kind = ROUTER_SUCCEEDED};
    shell->leaving = shell->succeeded = true;
    stop_taking(shell);
    scrape_close(shell->scrape);
    shell->scrape = NULL;
    shell_step(shell, &event);
}

static void on_reload(void *context)
{
    struct shell *shell = context;
    http_reload(shell->http);
}

static enum status read_listen(struct shell *shell, struct error *error)
{
    struct address address;
    const enum status status = address_read("--listen", shell->options.listen, &address, error);
    if (status == STATUS_OK) {
        memcpy(shell->host, address.host, sizeof(shell->host));
        shell->port = address.port;
    }
    return status;
}

enum status shell_read_labels(const struct opts_list *given, struct labels *out, struct error *error)
{
    *out = (struct labels){0};
    if (given->count > LABELS_MAX) {
        return error_set(error, STATUS_INVALID, "--label: a router can have at most %d labels", LABELS_MAX);
    }
    for (size_t i = 0; i < given->count; i++) {
        const struct bytes label = bytes_of_text(given->items[i]);
        const char *fault = labels_fault(label);
        if (fault != NULL || !labels_set(out, label) || out->count == i) {
            return error_set(error, STATUS_INVALID, "--label: '%s' %s", given->items[i],
                             fault != NULL ? fault : "has the key of an earlier one");
        }
    }
    return STATUS_OK;
}

/* The view of an earlier run: enough to serve without any coordinator. A damaged one is not fatal: the next comes. */
static void read_kept_view(struct shell *shell)
{
    char *path = file_join(shell->options.state, "view");
    struct buf frame;
    struct error error;
    buf_init(&frame, VIEW_FILE_BYTES_MAX);
    if (file_exists(path)) {
        if (file_read(path, VIEW_FILE_BYTES_MAX, &frame, &error) == STATUS_OK) {
            struct router_event event = {.kind = ROUTER_VIEW, .frame = buf_bytes(&frame)};
            shell_step(shell, &event);
            links_follow_coordinators(shell, true);
        } else {
            LOG_W("router", "kept_view_unread", "error=%s", log_quoted(error.text));
        }
    }
    buf_free(&frame);
    mem_free(path);
}

static void on_stored(void *context, struct store_job *job)
{
    struct router_event event = {.kind = ROUTER_STORED, .job = job};
    shell_step(context, &event);
}

static void open_store(struct shell *shell)
{
    char *own = file_join(shell->options.state, "batches");
    const struct store_config config = {.folder = shell->options.batches != NULL ? shell->options.batches : own,
                                        .metrics = shell->metrics,
                                        .tenant_bytes_max = (uint64_t)shell->options.batches_mib << 20,
                                        .tenant_responses_bytes_max = (uint64_t)shell->options.responses_mib << 20,
                                        .context = shell,
                                        .done = on_stored};
    shell->store = store_open(&shell->loop, &config);
    mem_free(own);
}

/* The option's value, or else its default. */
static size_t bytes_or(int64_t option_mib, uint64_t default_bytes)
{
    return option_mib > 0 ? (size_t)option_mib << 20 : MAX_OF(default_bytes, (uint64_t)256 << 20);
}

static void open_core(struct shell *shell)
{
    struct host_memory memory;
    host_memory_read("", &memory);
    const uint64_t turns_bytes = MIN_OF((uint64_t)shell->options.turns_mib << 20, memory.total / 4);
    shell->ledger = ledger_open(shell->options.state, (uint64_t)shell->options.usage_mib << 20);
    const struct router_config config = {
        .name = shell->identity.name,
        .version = SHOAL_VERSION,
        .incarnation = clock_wall_us(),
        .labels = shell->labels,
        .metrics = shell->metrics,
        .requests_max = (size_t)shell->options.requests_max,
        .bodies_bytes_max = bytes_or(shell->options.requests_mib_max, memory.total / 16),
        .memory_bytes_max = bytes_or(shell->options.requests_memory_mib, memory.total / 2 - turns_bytes),
        .idle_us = (uint64_t)shell->options.idle_s * 1000000,
        .chains_bytes_max = ((size_t)shell->options.turns_mib << 20) / 6,
        .quiet_from = (size_t)shell->options.quiet_from,
        .index_bytes_max = (size_t)shell->options.prefix_index_mib << 20,
        .tie_seed = hash_xx64(shell->identity.name, strlen(shell->identity.name), 1),
        .hold_us = (uint64_t)shell->options.hold_s * 1000000,
        .wake_us = (uint64_t)shell->options.wake_s * 1000000,
        .keys_stale_us = (uint64_t)shell->options.keys_stale_s * 1000000,
        .kept_bytes_max = (size_t)shell->options.answers_mib << 20,
        .shapes_bytes_max = (size_t)shell->options.traffic_mib << 20,
        .batches_bytes_max = (uint64_t)shell->options.batches_mib << 20,
        .batch_file_bytes_max = (uint64_t)shell->options.batch_file_mib_max << 20,
        .batch_line_bytes_max = (size_t)shell->options.body_mib_max << 20,
        .stores_responses = shell->options.batches_mib > 0,
        .batches_keep_s = (uint64_t)shell->options.batches_keep_s,
        .strict_fields = shell->options.fields == 1,
        .is_successor = handover_is_successor(),
        .is_exposed = address_is_exposed(shell->host),
        .metrics_apart = shell->options.metrics != NULL,
        .traces = shell->tracer != NULL,
        .book = ledger_book(shell->ledger),
    };
    shell->router = router_new(&config);
    router_actions_init(&shell->actions);
    shell->outbox = outbox_open(shell);
    map_init(&shell->links, LINKS_MAX);
    text_pool_init(&shell->texts, ((size_t)shell->options.turns_mib << 20) / 12 * 5);
    shell->words = words_open(shell);
    open_store(shell);
    char *path = file_join(shell->options.state, "view");
    shell->keeper = keeper_open(path);
    shell->recorder = recorder_open(shell->options.state, shell->metrics);
    mem_free(path);
}

static enum status open_tracer(struct shell *shell, struct error *error)
{
    const struct tracer_config config = {.url = shell->options.traces,
                                         .headers = &shell->options.traces_headers,
                                         .name = shell->identity.name,
                                         .version = SHOAL_VERSION,
                                         .metrics = shell->metrics};
    return config.url != NULL ? tracer_open(&config, &shell->tracer, error) : STATUS_OK;
}

enum status shell_open(struct shell *shell, const struct shell_options *options, struct error *error)
{
    shell->options = *options;
    shell->files_max = file_raise_open_max();
    shell->metrics = metrics_new();
    enum status status = crypto_init();
    if (status != STATUS_OK) {
        return error_set(error, status, "libsodium can't be initialised");
    }
    if ((status = read_listen(shell, error)) != STATUS_OK ||
        (status = shell_read_labels(&options->labels, &shell->labels, error)) != STATUS_OK ||
        (status = identity_read(options->identity, &shell->identity, error)) != STATUS_OK ||
        (status = members_read(options->members, &shell->members, error)) != STATUS_OK ||
        (status = members_check_self(&shell->members, &shell->identity, MEMBER_ROUTER, options->members, error)) !=
            STATUS_OK ||
        (status = file_make_dirs(options->state, 0700, error)) != STATUS_OK ||
        (status = loop_init(&shell->loop, error)) != STATUS_OK ||
        (status = bus_open_sized(&shell->loop, &shell->identity.keys, CAPACITY_REPLICAS, &shell->bus, error)) !=
            STATUS_OK ||
        (status = open_tracer(shell, error)) != STATUS_OK ||
        (status = http_open(shell, &shell->http, error)) != STATUS_OK) {
        return status;
    }
    if (!handover_is_successor() && (status = listen_to_clients(shell, error)) != STATUS_OK) {
        return status;
    }
    set_address(shell); /* a successor's, too, before it listens: status is to show no other */
    open_core(shell);
    if ((status = links_dial_coordinators(shell, error)) != STATUS_OK) {
        return status;
    }
    loop_signals_init(&shell->loop, &shell->signals, shell, on_stop);
    service_open(&shell->service, &shell->loop, &options->origin);
    service_on_reload(&shell->service, shell, on_reload);
    handover_open(&shell->handover, &shell->service, shell, on_succeeded);
    shell->opened_us = loop_now_us(&shell->loop);
    loop_timer_init(&shell->loop, &shell->tick, shell, tick_due);
    loop_timer_init(&shell->loop, &shell->pause, shell, pause_is_over);
    loop_timer_init(&shell->loop, &shell->turn_end, shell, turn_is_over);
    loop_timer_start(&shell->tick, TICK_MS, TICK_MS);
    read_kept_view(shell);
    LOG_I("router", "started", "name=%s address=%s coordinators=%zu view_index=%llu", shell->identity.name,
          shell->address, shell->asking.count, (unsigned long long)router_view_index(shell->router));
    return STATUS_OK;
}

bool shell_run(struct shell *shell)
{
    loop_run(&shell->loop);
    shell->is_busy = false;
    if (shell->stopping && !(router_usage_is_told(shell->router) && ledger_is_delivered(shell->ledger))) {
        LOG_W("router", "usage_undelivered", "detail=%s",
              log_quoted("usage or leases remain in the journal, until a router starts with this state folder"));
    }
    log_flush();
    return !shell->failed;
}

void shell_close(struct shell *shell)
{
    loop_timer_close(&shell->tick);
    loop_timer_close(&shell->turn_end);
    loop_timer_close(&shell->pause);
    shell->owes_turn = true; /* closing connections must not start it again */
    loop_signals_close(&shell->signals);
    handover_close(&shell->handover);
    service_close(&shell->service);
    scrape_close(shell->scrape);
    http_close(shell->http);
    words_close(shell->words);
    store_close(shell->store);
    keeper_close(shell->keeper);
    recorder_close(shell->recorder);
    tracer_close(shell->tracer);
    bus_close(shell->bus);
    links_close(shell);
    loop_close(&shell->loop);
    outbox_close(shell->outbox);
    router_actions_free(&shell->actions);
    router_free(shell->router);
    text_pool_free(&shell->texts);
    ledger_close(shell->ledger);
    metrics_free(shell->metrics);
    members_free(&shell->members);
}
