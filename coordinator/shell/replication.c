/* coordinator/shell/replication.c: what the replicated log needs around it: its peers, the state machine, and what
 * happens when this coordinator's role changes or it can't go on. */
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/log.h"
#include "coordinator/shell/shell.h"
#include "proto/proto.h"

enum { RAFT_QUEUE_MAX = 4096 };
/* Many times what an idle machine needs. A leader that dies meanwhile is replaced that much later. */
enum { BUSY_US_PER_OBJECT = 150, BUSY_MS_MAX = 5000 };

/* ---- peers ------------------------------------------------------------------------------------------------------- */

const struct member *shell_coordinator(const struct shell *shell, uint64_t raft_id)
{
    for (size_t i = 0; i < shell->peers_count; i++) {
        if (shell->peers[i]->member->raft_id == raft_id) {
            return shell->peers[i]->member;
        }
    }
    return NULL;
}

/* Coordinators talk through their own clients; nothing comes back on this one but answers to a seat_ask. */
static void peer_received(void *context, struct bytes frame)
{
    shell_hear_word(context, frame);
}

static void snapshots_connected(void *context)
{
    struct shell_peer *peer = context;
    peer->report_due_us = 0; /* it may have started again, and can lead only when it knows the time */
    replog_reconnected(peer->shell->replog, peer->member->raft_id);
}

enum status shell_dial_peer(struct shell *shell, struct shell_peer *peer, struct error *error)
{
    struct bus_client_config config = {.endpoint = peer->member->endpoint,
                                       .frame_bytes_max = PROTO_FRAME_BYTES_MAX,
                                       .queue_max = RAFT_QUEUE_MAX,
                                       .context = peer,
                                       .received = peer_received};
    peer->shell = shell;
    memcpy(config.server_key, peer->member->public_key, CURVE_KEY_BYTES);
    enum status status = bus_dial(shell->bus, &config, &peer->messages, error);
    if (status == STATUS_OK) {
        config.connected = snapshots_connected;
        status = bus_dial(shell->bus, &config, &peer->snapshots, error);
    }
    return status;
}

static enum status peers_send(void *context, uint64_t raft_id, enum replog_channel channel, struct bytes frame)
{
    struct shell *shell = context;
    for (size_t i = 0; i < shell->peers_count; i++) {
        struct shell_peer *peer = shell->peers[i];
        if (peer->member->raft_id == raft_id && peer->messages != NULL) {
            return bus_client_send(channel == REPLOG_SNAPSHOTS ? peer->snapshots : peer->messages, frame);
        }
    }
    return STATUS_NOT_FOUND;
}

enum status shell_send_peer(struct shell *shell, const struct member *to, enum replog_channel channel,
                            enum proto_opcode opcode, const void *message)
{
    struct buf frame;
    struct error error;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    enum status status = proto_encode(&frame, opcode, message, &error);
    if (status == STATUS_OK) {
        status = peers_send(shell, to->raft_id, channel, buf_bytes(&frame));
    }
    buf_free(&frame);
    return status;
}

/* ---- the state machine ------------------------------------------------------------------------------------------- */

static void fsm_applied(void *context, uint64_t index, struct bytes command)
{
    struct shell *shell = context;
    struct shell_outcome *outcome = &shell->outcomes[index % SHELL_OUTCOMES];
    const uint64_t before = shell->fsm.index;
    outcome->index = index;
    fsm_apply(&shell->fsm, index, command, &outcome->outcome);
    if (outcome->outcome.must_end) {
        shell_fatal(shell, outcome->outcome.status, outcome->outcome.detail);
    }
    quarantine_unblock(&shell->control.quarantine, outcome->outcome.unblocked);
    shell_take_closed(shell);
    hasher_applied(&shell->hasher, &shell->reports, &shell->fsm, before);
}

static unsigned busy_ms(void *context, struct bytes command)
{
    const struct shell *shell = context;
    return (unsigned)MIN_OF(fsm_work(&shell->fsm, command) * BUSY_US_PER_OBJECT / 1000, (size_t)BUSY_MS_MAX);
}

static enum status freeze_state(void *context)
{
    return shell_sync_usage(context) ? STATUS_OK : STATUS_BUSY; /* the log must keep what the files lack */
}

static enum status save_state(void *context, struct buf *out)
{
    const struct shell *shell = context;
    struct error error;
    const enum status status = fsm_snapshot(&shell->fsm, out, &error);
    if (status != STATUS_OK) {
        LOG_E("shell", "snapshot_failed", "detail=%s", log_quoted(error.text));
    }
    return status;
}

static enum status fsm_restored(void *context, uint64_t index, struct bytes snapshot)
{
    struct shell *shell = context;
    struct error error;
    enum status status = fsm_restore(&shell->fsm, snapshot, &error);
    if (status == STATUS_UNSUPPORTED) {
        shell_fatal(shell, status, error.text); /* which version it needs */
    }
    if (status != STATUS_OK) {
        LOG_E("shell", "restore_failed", "index=%llu detail=%s", (unsigned long long)index, log_quoted(error.text));
    } else {
        segments_follow(&shell->segments, &shell->fsm);
        shell->roster_index = UINT64_MAX;
        LOG_I("shell", "restored", "index=%llu", (unsigned long long)index);
    }
    return status;
}

/* ---- the log itself ---------------------------------------------------------------------------------------------- */

static void on_role(void *context, bool leading, uint64_t leader, uint64_t term)
{
    struct shell *shell = context;
    const struct member *member = shell_coordinator(shell, leader);
    LOG_I("shell", "role", "leading=%d leader=%s term=%llu", leading, member != NULL ? member->name : "none",
          (unsigned long long)term);
    if (shell->leading != leading) {
        shell->leading = leading;
        shell->quorum_lost_s = shell->quorum_us != 0 ? (loop_now_us(&shell->loop) - shell->quorum_us) / 1000000 : 0;
        control_lead(&shell->control, leading, loop_now_us(&shell->loop));
        shell_close_power(shell);
        purses_lead(&shell->purses, leading, loop_now_us(&shell->loop));
        shell_lead_limits(shell, term);
        alerts_free(&shell->alerts);
    }
}

/* What must not go on ends here, without acknowledging anything; the supervisor starts the process again. */
void shell_fatal(void *context, enum status status, const char *why)
{
    (void)context;
    LOG_E("shell", "fatal", "status=%s detail=%s", status_name(status), log_quoted(why));
    _exit(1);
}

void shell_configure_log(struct shell *shell, struct replog_config *config)
{
    *config = (struct replog_config){
        .folder = shell->options.state,
        .raft_id = shell->self->raft_id,
        .election_timeout_ms = (unsigned)shell->options.election_ms,
        .heartbeat_ms = (unsigned)shell->options.heartbeat_ms,
        .snapshot_threshold = (unsigned)shell->options.snapshot_entries,
        .peers = {.context = shell, .send = peers_send},
        .fsm = {.context = shell,
                .apply = fsm_applied,
                .freeze = freeze_state,
                .snapshot = save_state,
                .restore = fsm_restored,
                .busy_ms = busy_ms},
        .context = shell,
        .on_role = on_role,
        .fatal = shell_fatal,
    };
    memcpy(config->cluster_id, shell->members.cluster_id, sizeof(config->cluster_id));
    for (size_t i = 0; i < shell->peers_count; i++) {
        const struct member *member = shell->peers[i]->member;
        config->members[config->members_count++] =
            (struct replog_member){.raft_id = member->raft_id, .name = member->name};
        config->rank += member->raft_id < shell->self->raft_id;
    }
}

enum status shell_open_replog(struct shell *shell, struct error *error)
{
    struct replog_config config;
    shell_configure_log(shell, &config);
    shell_time_syncs(shell, &config);
    return shell_start_log(shell, &config, error);
}
