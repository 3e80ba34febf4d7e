/* worker/agent/shell/shell.c: start, timers and end of shoal-worker. */
#include "worker/agent/shell/shell.h"

#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/prctl.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/os/blocking.h"
#include "net/address.h"
#include "net/interface.h"
#include "proto/proto.h"

enum { HEARTBEAT_MS = 100, TICK_MS = 50, QUEUE_MAX = 256, STATE_FILE_MAX = 4 << 20, STOP_MAX_US = 8000000 };
enum { DRAIN_PATIENCE_US = 10000000, HOURS_PATIENCE_US = 2000000 };

static void heartbeat_due(struct loop_timer *timer)
{
    shell_send_heartbeat(timer->context);
    shell_tell_hours(timer->context);
}

static bool is_refused(const struct shell *shell)
{
    bool refused = false;
    for (size_t i = 0; i < shell->coordinators_count; i++) {
        if (bus_client_connected(shell->coordinators[i]->client)) {
            return false;
        }
        refused = refused || bus_client_refused(shell->coordinators[i]->client);
    }
    return refused;
}

static void tell_manager(struct shell *shell)
{
    char advice[IDENTITY_ADVICE_BYTES];
    const bool was_refused = shell->refused;
    shell->refused = is_refused(shell);
    if (shell->refused && !was_refused) {
        LOG_W("agent", "not_a_member", "detail=%s", log_quoted(identity_advice(&shell->identity, MEMBER_NODE, advice)));
    }
    if (shell->stopping) {
        service_tell(&shell->service, false, "stopping %zu engines", shell->agent.engines_count);
    } else if (shell->drain_end_us != 0) {
        service_tell(&shell->service, false, "draining %zu engines", shell->agent.engines_count);
    } else if (shell->refused) {
        service_tell(&shell->service, false, "%s", identity_advice(&shell->identity, MEMBER_NODE, advice));
    } else if (shell->heard) {
        service_tell(&shell->service, true, "%s%zu engines", /* Ansible waits for these words to go */
                     agent_applies_options(&shell->agent) ? "applying options to " : "", shell->agent.engines_count);
    } else {
        service_tell(&shell->service, false, "waiting for the leader");
    }
}

/* The ticks go on until they have ended. */
static void stop_engines(struct shell *shell)
{
    struct agent_actions actions = {0};
    shell->stopping = true;
    shell->stopping_since_us = loop_now_us(&shell->loop);
    agent_stop_all(&shell->agent, shell->stopping_since_us, &actions);
    shell_perform(shell, &actions);
}

/* Without a leader that drains the node, the engines still hand their streams to other replicas as they stop. */
static void watch_drain(struct shell *shell, uint64_t now_us)
{
    const char *end = shell->is_drained                                     ? "drained"
                      : shell->refused                                      ? "not_a_member"
                      : now_us >= shell->drain_heard_us + DRAIN_PATIENCE_US ? "no_leader_drains"
                      : now_us >= shell->drain_end_us + DRAIN_PATIENCE_US   ? "deadline"
                                                                            : NULL;
    if (end != NULL) {
        log_event(shell->is_drained ? LOG_INFO : LOG_WARN, "agent", "drain_over", "why=%s engines=%zu", end,
                  shell->agent.engines_count);
        hours_hurry(&shell->hours);
        stop_engines(shell);
    }
}

static bool may_exit(const struct shell *shell, uint64_t now_us)
{
    const uint64_t waited_us = now_us - MIN_OF(shell->stopping_since_us, now_us);
    const bool reports = shell->is_drained && hours_are_hurrying(&shell->hours) && waited_us < HOURS_PATIENCE_US;
    return (shell->agent.engines_count == 0 && !reports) || waited_us >= STOP_MAX_US;
}

static void tick_due(struct loop_timer *timer)
{
    struct shell *shell = timer->context;
    struct agent_actions actions = {0};
    const bool can_write = shell_disk_responds(shell, NULL);
    shell_end_jobs(shell);
    if (can_write) {
        shell_logs_tick(shell);
        shell_watch_jobs(shell);
    }
    shell_poll_adopted(shell); /* may start engines: the time of the tick is read behind it */
    uint64_t now_us = loop_now_us(&shell->loop);
    agent_tick(&shell->agent, now_us, &actions);
    shell_perform(shell, &actions);
    shell_pools_sweep(shell);
    shell_weights_tick(shell);
    shell_give_tick(shell);
    if (can_write) {
        shell_surveys_tick(shell);
        shell_supply_tick(shell);
        shell_examine_tick(shell);
        shell_disk_tick(shell);
        shell_devices_tick(shell);
        shell_programs_tick(shell);
    }
    tell_manager(shell);
    shell_reckon_tick(shell);
    if (shell->drain_end_us != 0 && !shell->stopping) {
        watch_drain(shell, now_us);
    }
    if (shell->stopping && may_exit(shell, now_us)) {
        loop_stop(&shell->loop);
    }
}

static void on_stop(struct loop_signals *signals, int number)
{
    static const char *const fates[] = {"leave", "stop", "drain"};
    struct shell *shell = signals->context;
    LOG_I("agent", "stopping", "signal=%d engines=%s", number, fates[shell->options.on_term]);
    service_stopping(&shell->service);
    if (shell->options.on_term == SHELL_TERM_LEAVE) {
        loop_stop(&shell->loop);
        return;
    }
    if (shell->options.on_term == SHELL_TERM_DRAIN && shell->drain_end_us == 0 && number != SIGINT) {
        shell->drain_heard_us = loop_now_us(&shell->loop);
        shell->drain_end_us = shell->drain_heard_us + (uint64_t)shell->options.drain_s * 1000000;
    } else if (!shell->stopping) { /* SIGINT also cuts a drain short */
        stop_engines(shell);
    }
}

/* The endpoint of an earlier agent of this node, so that living engines find us; else the option's. */
static const char *listen_endpoint(const struct shell *shell, struct buf *kept)
{
    struct error error;
    char *path = file_join(shell->options.state, "endpoint");
    bool read = file_exists(path) && file_read(path, 256, kept, &error) == STATUS_OK && kept->length > 0;
    mem_free(path);
    return read ? buf_text(kept) : shell->options.listen;
}

/* A node has one agent at a time. */
static enum status lock_state(struct shell *shell, struct error *error)
{
    char *path = file_join(shell->options.state, "lock");
    enum status status = file_lock(path, &shell->lock, error);
    mem_free(path);
    return status;
}

static enum status serve_engines(struct shell *shell, struct error *error)
{
    struct buf kept;
    buf_init(&kept, 256);
    struct bus_server_config config = {.endpoint = listen_endpoint(shell, &kept),
                                       .frame_bytes_max = PROTO_FRAME_BYTES_MAX,
                                       .queue_max = QUEUE_MAX,
                                       .context = shell,
                                       .received = shell_engine_received};
    bus_allow(shell->bus, shell->engines_identity.keys.public_key); /* engines have one key; nobody else may come */
    enum status status = bus_serve(shell->bus, &config, &shell->server, error);
    if (status != STATUS_OK && config.endpoint != shell->options.listen) {
        LOG_W("agent", "endpoint_taken", "endpoint=%s detail=%s", config.endpoint, log_quoted(error->text));
        config.endpoint = shell->options.listen; /* adopted engines won't find us, and are started anew */
        status = bus_serve(shell->bus, &config, &shell->server, error);
    }
    const bool is_new = status == STATUS_OK && !bytes_is(buf_bytes(&kept), bus_server_endpoint(shell->server));
    buf_free(&kept);
    if (is_new) {
        char *path = file_join(shell->options.state, "endpoint");
        status = file_write_atomic(path, bytes_of_text(bus_server_endpoint(shell->server)), 0600, error);
        mem_free(path);
    }
    return status;
}

static bool process_alive(int pid, uint64_t start_ticks)
{
    return start_ticks != 0 && proc_start_ticks(pid) == start_ticks;
}

static enum status open_agent(struct shell *shell, struct error *error)
{
    struct agent_config config = {.incarnation = clock_wall_us(),
                                  .silent_after_us = 5000000,
                                  .tick_max_us = 1000000,
                                  .start_grace_us = 30000000,
                                  .stop_grace_us = 5000000,
                                  .settled_after_us = 3000000,
                                  .backoff_first_us = 250000,
                                  .backoff_max_us = 30000000};
    inventory_read(&shell->inventory);
    shell_share_memory(shell, &config);
    config.device_first = (uint64_t)shell->options.device_first;
    config.on_devices = shell->options.device != SHELL_DEVICE_CPU;
    config.cores = shell->options.cores > 0 ? (uint64_t)shell->options.cores : shell->inventory.cores;
    snprintf(config.node, sizeof(config.node), "%s", shell->identity.name);
    crypto_random(config.token_seed, sizeof(config.token_seed));
    agent_init(&shell->agent, &config);
    char *path = file_join(shell->options.state, "agent.json");
    enum status status = STATUS_OK;
    if (file_exists(path)) {
        struct buf text;
        buf_init(&text, STATE_FILE_MAX);
        status = file_read(path, STATE_FILE_MAX, &text, error);
        if (status == STATUS_OK) {
            status = agent_load(&shell->agent, buf_bytes(&text), loop_now_us(&shell->loop), process_alive, error);
        }
        if (status != STATUS_OK) {
            error_prefix(error, "%s", path);
        }
        buf_free(&text);
    }
    mem_free(path);
    shell_pools_take_over(shell);
    return status;
}

/* The address from which this machine reaches the coordinators; loopback only if that holds for all of them. */
static bool find_own_address(struct shell *shell)
{
    bool is_found = false;
    for (size_t i = 0; i < shell->coordinators_count && (!is_found || address_is_loopback(shell->host)); i++) {
        struct address to;
        char number[sizeof(shell->host)], own[sizeof(shell->host)];
        if (address_read("endpoint", basename(shell->coordinators[i]->one.endpoint), &to, NULL) == STATUS_OK &&
            address_resolve(to.host, number, sizeof(number), NULL) == STATUS_OK &&
            interface_source(number, own, sizeof(own))) {
            snprintf(shell->host, sizeof(shell->host), "%s", own);
            is_found = true;
        }
    }
    return is_found;
}

/* Engines and links listen there, and tell others: that takes a number that other hosts can use. */
static enum status choose_host(struct shell *shell, struct error *error)
{
    const char *given = shell->options.host != NULL ? shell->options.host : "*";
    const enum status status = address_resolve(given, shell->host, sizeof(shell->host), error);
    if (status != STATUS_OK) {
        error_prefix(error, "--host");
        return status;
    }
    const bool is_wildcard = strcmp(shell->host, "0.0.0.0") == 0 || strcmp(shell->host, "::") == 0;
    if ((is_wildcard || address_is_local_alias(given, shell->host)) && !find_own_address(shell) &&
        !shell->options.stop_engines) {
        return error_set(error, STATUS_UNREACHABLE,
                         "no coordinator can be resolved and routed to, so this node's address is unknown; check the "
                         "network, or give its IP address as --host");
    }
    shell->options.host = shell->host;
    snprintf(shell->agent.config.host, sizeof(shell->agent.config.host), "%s", shell->host);
    return STATUS_OK;
}

enum status shell_open(struct shell *shell, const struct shell_options *options, struct error *error)
{
    shell->options = *options;
    enum status status = options->ports != NULL ? port_range_read(options->ports, &shell->ports, error) : STATUS_OK;
    if (status != STATUS_OK) {
        error_prefix(error, "--ports");
        return status;
    }
    status = options->kv_ports != NULL ? port_range_read(options->kv_ports, &(struct port_range){0}, error) : STATUS_OK;
    if (status != STATUS_OK) {
        error_prefix(error, "--kv-ports");
        return status;
    }
    status = crypto_init();
    if (status != STATUS_OK) {
        return error_set(error, status, "libsodium can't be initialised");
    }
    if ((status = identity_read(options->identity, &shell->identity, error)) != STATUS_OK ||
        (status = members_read(options->members, &shell->members, error)) != STATUS_OK ||
        (status = members_check_self(&shell->members, &shell->identity, MEMBER_NODE, options->members, error)) !=
            STATUS_OK ||
        (status = file_make_dirs(options->state, 0700, error)) != STATUS_OK ||
        (status = lock_state(shell, error)) != STATUS_OK || (status = loop_init(&shell->loop, error)) != STATUS_OK ||
        (status = open_agent(shell, error)) != STATUS_OK ||
        (status = shell_open_engine_keys(shell, error)) != STATUS_OK ||
        (status = bus_open(&shell->loop, &shell->engines_identity.keys, &shell->bus, error)) != STATUS_OK ||
        (status = serve_engines(shell, error)) != STATUS_OK ||
        (status = shell_dial_coordinators(shell, error)) != STATUS_OK ||
        (status = choose_host(shell, error)) != STATUS_OK) {
        return status;
    }
    shell_open_guests(shell);
    if (prctl(PR_SET_CHILD_SUBREAPER, 1) != 0) {
        LOG_W("agent", "no_subreaper", "errno=%m"); /* orphans of a killed launcher become init's */
    }
    loop_signals_init(&shell->loop, &shell->signals, shell, on_stop);
    service_open(&shell->service, &shell->loop, &options->origin);
    shell_open_supplies(shell);
    if (options->models != NULL && !options->stop_engines) {
        (void)shell_probe_models(shell);
    }
    shell_open_metrics(shell);
    shell_examine(shell);
    shell_seek_devices(shell);
    shell_programs_tick(shell);
    shell_end_leftovers(shell);
    shell_open_hours(shell);
    loop_timer_init(&shell->loop, &shell->heartbeat_timer, shell, heartbeat_due);
    loop_timer_init(&shell->loop, &shell->tick_timer, shell, tick_due);
    loop_timer_start(&shell->heartbeat_timer, HEARTBEAT_MS, HEARTBEAT_MS);
    loop_timer_start(&shell->tick_timer, TICK_MS, TICK_MS);
    LOG_I("agent", "started", "node=%s endpoint=%s cores=%llu engines=%zu host=%s", shell->identity.name,
          bus_server_endpoint(shell->server), (unsigned long long)shell->agent.config.cores, shell->agent.engines_count,
          shell->host);
    if (options->stop_engines) {
        stop_engines(shell);
    }
    return STATUS_OK;
}

void shell_run(struct shell *shell)
{
    loop_run(&shell->loop);
}

void shell_close(struct shell *shell)
{
    for (size_t i = 0; i < AGENT_ENGINES_MAX; i++) {
        if (shell->engines[i].proc.pid != 0) {
            proc_detach(&shell->engines[i].proc); /* engines outlive their agent */
        }
        if (shell->engines[i].reckoning.pid != 0) {
            proc_detach(&shell->engines[i].reckoning); /* it ends by itself */
        }
        mem_free((void *)shell->engines[i].peers.data);
        shell->engines[i].peers = (struct bytes){0};
    }
    shell_examine_end(shell);
    shell_devices_end(shell);
    shell_programs_end(shell);
    shell_surveys_end(shell);
    shell_close_supplies(shell);
    buf_free(&shell->archived);
    loop_timer_close(&shell->heartbeat_timer);
    loop_timer_close(&shell->tick_timer);
    loop_signals_close(&shell->signals);
    service_close(&shell->service);
    server_metrics_close(shell->server_metrics);
    scrape_close(shell->scrape);
    gpus_close(shell->gpus);
    bus_close(shell->bus);
    loop_close(&shell->loop);
    agent_free(&shell->agent);
    metrics_free(shell->metrics);
    shell_close_guests(shell);
    shell_close_coordinators(shell);
    members_free(&shell->members);
    crypto_wipe(&shell->identity, sizeof(shell->identity));
    shell_close_engine_keys(shell);
    blocking_close(shell->disk.prober);
    close(shell->lock);
}
