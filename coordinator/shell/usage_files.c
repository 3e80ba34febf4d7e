/* coordinator/shell/usage_files.c: keeps the segments of usage whole: writes what the log closes, checks the files a little
 * at every tick, and fetches what is missing or damaged from the other coordinators, one part at a time. */
#include "coordinator/accounting/segments.h"

#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "coordinator/shell/shell.h"

enum {
    CHECK_AT_START_BYTES = 128 << 20, /* takes a quarter of a second */
    CHECK_BYTES = 1 << 20,
    RETRY_US = 1000000,
    SETTLE_US = 10000000, /* in which a disk takes what was written, so that nobody need wait for it */
    COMPLAIN_EVERY_US = 60000000,
};

/* The disk may be full for hours. */
static void tell_unwritten(struct shell *shell, const struct error *error)
{
    const uint64_t now_us = loop_now_us(&shell->loop);
    if (shell->usage_files.complained_us == 0 || now_us - shell->usage_files.complained_us > COMPLAIN_EVERY_US) {
        shell->usage_files.complained_us = now_us;
        LOG_E("shell", "usage_not_written", "detail=%s", log_quoted(error->text));
    }
}

void shell_take_closed(struct shell *shell)
{
    struct error error;
    if (shell->fsm.closed.bytes.length > 0) {
        shell->usage_files.closed_us = loop_now_us(&shell->loop);
    }
    const enum status status = segments_take(&shell->segments, &shell->fsm, &error);
    if (status == STATUS_LIMIT) {
        shell_fatal(shell, status, error.text);
    }
    if (status != STATUS_OK) {
        tell_unwritten(shell, &error);
    }
}

bool shell_sync_usage(struct shell *shell)
{
    struct error error;
    if (shell->usage_files.closed_us != 0 && loop_now_us(&shell->loop) - shell->usage_files.closed_us < SETTLE_US) {
        return false; /* heartbeats would wait for the disk */
    }
    const bool synced = segments_sync(&shell->segments, &error) == STATUS_OK;
    if (!synced) {
        tell_unwritten(shell, &error);
    }
    return synced;
}

/* The coordinators are asked in turn: a part that does not come in time is asked of the next one. */
static void ask_part(struct shell *shell, const struct segments_gap *gap)
{
    const uint64_t now_us = loop_now_us(&shell->loop);
    if (now_us - shell->usage_files.asked_us < RETRY_US || shell->peers_count < 2) {
        return;
    }
    do {
        shell->usage_files.peer = (shell->usage_files.peer + 1) % shell->peers_count;
    } while (shell->peers[shell->usage_files.peer]->member == shell->self);
    const struct shell_peer *peer = shell->peers[shell->usage_files.peer];
    const struct proto_segment_ask ask = {.number = gap->number, .offset = gap->offset};
    shell->usage_files.asked_us = now_us;
    if (shell_send_peer(shell, peer->member, REPLOG_MESSAGES, PROTO_SEGMENT_ASK, &ask) != STATUS_OK) {
        LOG_D("shell", "usage_not_asked", "peer=%s", peer->member->name);
    }
}

static void check(struct shell *shell, size_t bytes_max)
{
    struct segments_gap gap;
    struct error error = {0};
    if (segments_check(&shell->segments, &shell->fsm, bytes_max, &gap, &error) == STATUS_OK) {
        return;
    }
    if (error.text[0] != '\0') {
        LOG_E("shell", "usage_damaged", "detail=%s action=\"fetched from another coordinator\"",
              log_quoted(error.text));
    }
    ask_part(shell, &gap);
}

enum status shell_open_usage(struct shell *shell, struct error *error)
{
    char *folder = file_join(shell->options.state, "usage");
    const enum status status = segments_open(&shell->segments, folder, error);
    mem_free(folder);
    return status;
}

void shell_step_usage(struct shell *shell)
{
    struct error error;
    const uint64_t now_us = loop_now_us(&shell->loop);
    if (shell->segments.waiting != NULL && now_us - shell->usage_files.written_us > RETRY_US) {
        shell->usage_files.written_us = now_us;
        if (segments_flush(&shell->segments, &error) != STATUS_OK) {
            tell_unwritten(shell, &error);
        }
    }
    check(shell, shell->usage_files.stepped ? CHECK_BYTES : CHECK_AT_START_BYTES);
    shell->usage_files.stepped = true;
}

void shell_send_segment(struct shell *shell, const struct member *to, const struct proto_segment_ask *ask)
{
    struct buf data;
    buf_init(&data, SEGMENTS_PART_BYTES);
    if (segments_part(&shell->segments, ask->number, ask->offset, &data) == STATUS_OK) {
        const struct proto_segment_part part = {.number = ask->number, .offset = ask->offset, .data = buf_bytes(&data)};
        if (shell_send_peer(shell, to, REPLOG_SNAPSHOTS, PROTO_SEGMENT_PART, &part) != STATUS_OK) {
            LOG_D("shell", "usage_unsent", "to=%s", to->name); /* it asks again */
        }
    }
    buf_free(&data);
}

void shell_take_segment(struct shell *shell, const struct member *from, const struct proto_segment_part *part)
{
    struct error error;
    const enum status status =
        segments_put(&shell->segments, &shell->fsm, part->number, part->offset, part->data, &error);
    if (status == STATUS_OK) { /* whoever answers is asked for the next one at once */
        shell->usage_files.asked_us = 0;
        shell->usage_files.peer = (shell->usage_files.peer + shell->peers_count - 1) % shell->peers_count;
    } else if (status == STATUS_IO) {
        tell_unwritten(shell, &error);
    } else {
        LOG_D("shell", "usage_part_refused", "from=%s detail=%s", from->name, log_quoted(error.text));
    }
}
