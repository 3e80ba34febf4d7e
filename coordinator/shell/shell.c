/* coordinator/shell/shell.c: the process's parts: put together, run by timers and events, and closed. */
#include "coordinator/shell/shell.h"

#include <stdio.h>

#include "base/file.h"
#include "base/log.h"
#include "base/os/zone.h"
#include "net/address.h"
#include "proto/proto.h"

enum { RAFT_TICK_MS = 10, CONTROL_TICK_MS = 50, ASLEEP_US = 400000, CLIENT_QUEUE_MAX = 1024 };

static void raft_tick(struct loop_timer *timer)
{
    struct shell *shell = timer->context;
    if (shell_asks_first(shell)) {
        return;
    }
    replog_tick(shell->replog, loop_now_us(&shell->loop));
    shell_follow_members(shell);
    shell_follow_coordinators(shell);
    shell_step_purses(shell);
}

/* The others know our key no more. */
static bool is_refused(const struct shell *shell)
{
    bool refused = false;
    for (size_t i = 0; i < shell->peers_count; i++) {
        const struct bus_client *client = shell->peers[i]->messages;
        if (client != NULL && bus_client_connected(client)) {
            return false;
        }
        refused = refused || (client != NULL && bus_client_refused(client));
    }
    return refused;
}

/* It has its log and listens: the start is over, quorum or not, or the first of several would never be started. */
static void tell_manager(struct shell *shell)
{
    const struct member *leader = shell_coordinator(shell, replog_leader(shell->replog));
    if (is_refused(shell)) {
        service_tell(&shell->service, false, "is no longer a coordinator: it was removed");
    } else if (shell->leading) {
        service_tell(&shell->service, true, "leads");
    } else if (leader != NULL && leader != shell->self) {
        service_tell(&shell->service, true, "following %s", leader->name);
    } else if (shell->founding.asks) {
        service_tell(&shell->service, true, "waiting for approval to create its log");
    } else {
        service_tell(&shell->service, true, "waiting for a leader");
    }
}

/* Ticks come every few milliseconds: a gap much longer than that is this process's own, or its machine's. */
void shell_look_for_sleep(struct shell *shell)
{
    const uint64_t now_us = loop_now_us(&shell->loop), gap_us = now_us - shell->ticked_us;
    if (shell->ticked_us != 0 && gap_us >= ASLEEP_US) {
        control_slept(&shell->control, gap_us);
        roster_slept(&shell->roster, gap_us);
        purses_slept(&shell->purses, gap_us, now_us);
    }
    shell->ticked_us = now_us;
}

static void control_tick(struct loop_timer *timer)
{
    shell_look_for_sleep(timer->context);
    shell_step_voters(timer->context);
    shell_send_reports(timer->context);
    shell_check_clock(timer->context);
    shell_control_step(timer->context);
    shell_step_power(timer->context);
    shell_step_usage(timer->context);
    shell_step_alerts(timer->context);
    shell_step_issuers(timer->context);
    shell_step_backup(timer->context);
    shell_step_dry_runs(timer->context);
    tell_manager(timer->context);
}

static void disk_readable(struct loop_poll *poll)
{
    struct shell *shell = poll->context;
    replog_disk_ready(shell->replog, loop_now_us(&shell->loop));
}

static void on_stop(struct loop_signals *signals, int number)
{
    struct shell *shell = signals->context;
    LOG_I("shell", "stopping", "signal=%d", number);
    service_stopping(&shell->service);
    loop_stop(&shell->loop);
}

/* Other hosts resolve our name to another address than /etc/hosts may give it here. */
static const char *listen_endpoint(const struct shell *shell, char out[ADDRESS_TEXT_MAX])
{
    const char *endpoint = shell->self->endpoint;
    struct address own;
    char number[ADDRESS_TEXT_MAX];
    if (shell->options.listen != NULL) {
        (void)snprintf(out, ADDRESS_TEXT_MAX, "tcp://%s", shell->options.listen);
        return out;
    }
    if (address_read("endpoint", basename(endpoint), &own, NULL) != STATUS_OK ||
        address_resolve(own.host, number, sizeof(number), NULL) != STATUS_OK ||
        !address_hides_loopback(own.host, number)) {
        return endpoint;
    }
    if (!address_is_local_alias(own.host, number)) {
        LOG_W("shell", "listens_on_loopback",
              "detail=\"%s is the loopback address %s here, which other hosts can't reach; correct /etc/hosts, or pass "
              "--listen\"",
              own.host, number);
        return endpoint;
    }
    LOG_I("shell", "listens_everywhere", "detail=\"%s is a loopback address here; --listen chooses one address\"",
          own.host);
    (void)snprintf(out, ADDRESS_TEXT_MAX, "tcp://0.0.0.0:%u", own.port);
    return out;
}

static enum status open_bus(struct shell *shell, struct error *error)
{
    enum status status = bus_open(&shell->loop, &shell->identity.keys, &shell->bus, error);
    if (status != STATUS_OK) {
        return status;
    }
    char listen[ADDRESS_TEXT_MAX];
    struct bus_server_config config = {.endpoint = listen_endpoint(shell, listen),
                                       .frame_bytes_max = PROTO_FRAME_BYTES_MAX,
                                       .answer_bytes_max = PROTO_STATE_BYTES_MAX,
                                       .queue_max = CLIENT_QUEUE_MAX,
                                       .context = shell,
                                       .received = shell_received};
    status = bus_serve(shell->bus, &config, &shell->server, error);
    return status == STATUS_OK ? shell_dial_coordinators(shell, error) : status;
}

enum status shell_identify(struct shell *shell, const struct shell_options *options, struct error *error)
{
    shell->options = *options;
    enum status status = crypto_init();
    if (status != STATUS_OK) {
        return error_set(error, status, "libsodium can't be initialised");
    }
    if ((status = identity_read(options->identity, &shell->identity, error)) != STATUS_OK ||
        (status = members_read(options->members, &shell->members, error)) != STATUS_OK ||
        (status = file_make_dirs(options->state, 0700, error)) != STATUS_OK) {
        return status;
    }
    return shell_read_directory(shell, error);
}

/* Whoever is not among them may have joined since. */
static enum status take_seat(struct shell *shell, struct error *error)
{
    const struct directory_one *own = directory_find(&shell->directory, shell->identity.keys.public_key);
    enum status status = own == NULL || own->awaited ? shell_claim_seat(shell, error) : STATUS_OK;
    return status == STATUS_OK ? shell_find_self(shell, error) : status;
}

enum status shell_open(struct shell *shell, const struct shell_options *options, struct error *error)
{
    fsm_init(&shell->fsm);
    struct health_config health = {.suspect_after_us = 500000, .down_after_us = (uint64_t)options->down_ms * 1000};
    control_init(&shell->control, &health);
    shell->control.has_power_program = options->power_program != NULL;
    shell->control.zone_offset = zone_offset;
    shell->control.power = (struct power_config){.idle_us = (uint64_t)options->power_idle_s * 1000000,
                                                 .timeout_us = (uint64_t)options->power_timeout_s * 1000000};
    buf_init(&shell->view, PROTO_STATE_BYTES_MAX);
    buf_init(&shell->healing.state, SHELL_STATE_BYTES_MAX);
    enum status status;
    if ((status = shell_identify(shell, options, error)) != STATUS_OK ||
        (status = take_seat(shell, error)) != STATUS_OK || (status = loop_init(&shell->loop, error)) != STATUS_OK ||
        (status = open_bus(shell, error)) != STATUS_OK || (status = shell_open_usage(shell, error)) != STATUS_OK ||
        (status = shell_open_replog(shell, error)) != STATUS_OK ||
        (status = shell_open_founding(shell, error)) != STATUS_OK ||
        (status = loop_poll_init(&shell->loop, &shell->disk_poll, replog_disk_fd(shell->replog), shell, disk_readable,
                                 error)) != STATUS_OK) {
        return status;
    }
    shell_open_members(shell);
    loop_signals_init(&shell->loop, &shell->signals, shell, on_stop);
    service_open(&shell->service, &shell->loop, &options->origin);
    shell_open_metrics(shell);
    loop_timer_init(&shell->loop, &shell->raft_timer, shell, raft_tick);
    loop_timer_init(&shell->loop, &shell->control_timer, shell, control_tick);
    loop_timer_start(&shell->raft_timer, RAFT_TICK_MS, RAFT_TICK_MS);
    loop_timer_start(&shell->control_timer, CONTROL_TICK_MS, CONTROL_TICK_MS);
    LOG_I("shell", "started", "endpoint=%s raft_id=%llu applied=%llu", bus_server_endpoint(shell->server),
          (unsigned long long)shell->self->raft_id, (unsigned long long)replog_applied(shell->replog));
    return STATUS_OK;
}

void shell_run(struct shell *shell)
{
    loop_run(&shell->loop);
}

void shell_close(struct shell *shell)
{
    loop_timer_close(&shell->raft_timer);
    loop_timer_close(&shell->control_timer);
    loop_poll_close(&shell->disk_poll);
    loop_signals_close(&shell->signals);
    service_close(&shell->service);
    scrape_close(shell->scrape);
    for (size_t i = 0; i < shell->peers_count; i++) {
        shell->peers[i]->messages = shell->peers[i]->snapshots = NULL; /* what the log still sends goes nowhere */
    }
    bus_close(shell->bus);
    shell_close_alerts(shell);
    shell_close_issuers(shell);
    shell_close_power(shell);
    replog_close(shell->replog);
    hasher_stop(&shell->hasher);
    shell_close_dry_runs(shell);
    backup_forget(&shell->backup);
    shell_close_reads(shell);
    loop_close(&shell->loop);
    control_free(&shell->control);
    givers_free(&shell->givers);
    purses_free(&shell->purses);
    recount_free(&shell->recount);
    limits_free(&shell->limits);
    shell_forget_restored(shell);
    fsm_free(&shell->fsm);
    segments_close(&shell->segments);
    metrics_free(shell->metrics);
    buf_free(&shell->view);
    buf_free(&shell->healing.state);
    shell_close_members(shell);
    shell_close_coordinators(shell);
    crypto_wipe(&shell->identity, sizeof(shell->identity));
}
