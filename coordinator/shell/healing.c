/* coordinator/shell/healing.c: a coordinator whose state differs from the majority's takes the state of one of them.
 *
 * That state is of a committed index at or past our own, so the log goes on from there: fsm_apply skips what the state has
 * already. Where nothing comes any more, the next comparison of hashes asks another one. */

#include "base/check.h"
#include "base/log.h"
#include "coordinator/shell/shell.h"

enum { PART_BYTES = 1 << 20 };

void shell_ask_state(struct shell *shell, size_t position)
{
    if (shell->healing.state.length > shell->healing.seen_bytes) {
        shell->healing.seen_bytes = shell->healing.state.length;
        return; /* it is on its way */
    }
    const struct member *peer = shell->peers[position]->member;
    const struct proto_state_ask ask = {.index = shell->fsm.index};
    buf_clear(&shell->healing.state);
    shell->healing.seen_bytes = 0;
    shell->healing.healer =
        shell_send_peer(shell, peer, REPLOG_MESSAGES, PROTO_STATE_ASK, &ask) == STATUS_OK ? peer : NULL;
}

/* Beside the heartbeats, as snapshots go. */
void shell_send_state(struct shell *shell, const struct member *to)
{
    struct buf state;
    struct error error;
    buf_init(&state, SHELL_STATE_BYTES_MAX);
    enum status status = fsm_snapshot(&shell->fsm, &state, &error);
    for (size_t offset = 0; status == STATUS_OK && offset < state.length; offset += PART_BYTES) {
        const struct proto_state_part part = {
            .offset = offset,
            .total_bytes = state.length,
            .data = bytes_of(state.data + offset, MIN_OF(state.length - offset, (size_t)PART_BYTES))};
        status = shell_send_peer(shell, to, REPLOG_SNAPSHOTS, PROTO_STATE_PART, &part);
    }
    LOG_I("shell", "state_sent", "to=%s bytes=%zu status=%s", to->name, state.length, status_name(status));
    buf_free(&state);
}

static void replace_state(struct shell *shell)
{
    struct fsm fresh;
    struct error error = {0};
    fsm_init(&fresh);
    enum status status = fsm_restore(&fresh, buf_bytes(&shell->healing.state), &error);
    if (status == STATUS_OK && (fresh.index < shell->fsm.index || shell->leading)) {
        status = error_set(&error, STATUS_CONFLICT, "it is older than ours, or we have become the leader");
    }
    if (status != STATUS_OK) {
        LOG_W("shell", "state_not_replaced", "from=%s detail=%s", shell->healing.healer->name, log_quoted(error.text));
        fsm_free(&fresh);
        return;
    }
    LOG_I("shell", "state_replaced", "from=%s index=%llu", shell->healing.healer->name,
          (unsigned long long)fresh.index);
    fsm_free(&shell->fsm);
    shell->fsm = fresh;
    shell->view_index = 0; /* what was encoded is of the old one */
    shell->roster_index = UINT64_MAX;
    hasher_stop(&shell->hasher);
    peers_forget(&shell->reports);
    segments_follow(&shell->segments, &shell->fsm);
}

void shell_take_state(struct shell *shell, const struct member *from, const struct proto_state_part *part)
{
    if (from != shell->healing.healer || part->offset != shell->healing.state.length || part->data.length == 0 ||
        part->total_bytes > SHELL_STATE_BYTES_MAX) {
        return;
    }
    buf_append_bytes(&shell->healing.state, part->data);
    if (shell->healing.state.length >= part->total_bytes) {
        replace_state(shell);
        buf_clear(&shell->healing.state);
        shell->healing.seen_bytes = 0;
        shell->healing.healer = NULL;
    }
}
