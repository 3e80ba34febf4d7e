/* coordinator/shell/backup.c: the leader's whole state for an operator, a part at a time. It is that of one moment, and is kept
 * until nobody has asked for a while; whoever begins again takes its place. A large state is encoded by a copy of
 * the process (freeze.h), since that would keep the leader from its heartbeats. */
#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "coordinator/shell/shell.h"

enum { PART_BYTES = 1 << 20, KEPT_US = 30000000, ITEMS_AT_ONCE_MAX = 4096 };

void backup_forget(struct backup_source *backup)
{
    buf_free(&backup->state);
    buf_init(&backup->state, SHELL_STATE_BYTES_MAX);
    backup->index = 0;
    freeze_end(&backup->freeze);
}

static enum status write_state(void *context, struct buf *out)
{
    return fsm_snapshot(context, out, NULL);
}

/* Grows whenever the files of usage do. */
static uint64_t usage_bytes(const struct fsm *fsm)
{
    uint64_t bytes = 0;
    for (size_t i = 0; i < fsm->segments_count; i++) {
        bytes += fsm->segments[i].bytes;
    }
    return bytes;
}

static void take_state(struct shell *shell)
{
    struct backup_source *backup = &shell->backup;
    backup_forget(backup);
    const enum status status = peers_items(&shell->fsm) <= ITEMS_AT_ONCE_MAX
                                   ? write_state(&shell->fsm, &backup->state)
                                   : freeze_begin(&backup->freeze, write_state, &shell->fsm, SHELL_STATE_BYTES_MAX);
    if (status != STATUS_OK) {
        LOG_E("shell", "backup_failed", "status=%s", status_name(status));
        return;
    }
    backup->index = shell->fsm.index;
    backup->wall_s = clock_wall_us() / 1000000;
    backup->usage_bytes = usage_bytes(&shell->fsm);
}

static bool is_encoding(const struct backup_source *backup)
{
    return backup->index != 0 && backup->state.length == 0;
}

/* Answers the first question once the copy is done. */
static void look_at_copy(struct shell *shell)
{
    struct backup_source *backup = &shell->backup;
    const enum status status = freeze_look(&backup->freeze);
    if (status == STATUS_OK && backup->usage_bytes != usage_bytes(&shell->fsm)) {
        take_state(shell); /* the answer lists the files as they are now */
    } else if (status == STATUS_OK) {
        struct buf frame;
        buf_append(&backup->state, backup->freeze.data, backup->freeze.length);
        freeze_end(&backup->freeze);
        buf_init(&frame, PROTO_FRAME_BYTES_MAX);
        shell_answer_backup(shell, backup->channel, &(struct proto_backup_ask){.request = backup->request}, &frame);
        if (bus_server_send(shell->server, backup->channel, buf_bytes(&frame)) != STATUS_OK) {
            LOG_D("shell", "backup_unsent", "index=%llu", (unsigned long long)backup->index); /* it asks again */
        }
        buf_free(&frame);
    } else if (status != STATUS_AGAIN) {
        LOG_E("shell", "backup_failed", "status=%s", status_name(status));
        backup_forget(backup);
    }
}

void shell_step_backup(struct shell *shell)
{
    struct backup_source *backup = &shell->backup;
    if (backup->index != 0 && loop_now_us(&shell->loop) - backup->asked_us > KEPT_US) {
        backup_forget(backup);
    } else if (is_encoding(backup)) {
        look_at_copy(shell);
    }
}

/* A question that is repeated gets the same state: the first answer may have arrived. */
void shell_answer_backup(struct shell *shell, uint64_t channel, const struct proto_backup_ask *ask, struct buf *out)
{
    struct backup_source *backup = &shell->backup;
    if (ask->index == 0 && (backup->index == 0 || backup->channel != channel || backup->request != ask->request)) {
        take_state(shell);
        backup->channel = channel;
        backup->request = ask->request;
    }
    backup->asked_us = loop_now_us(&shell->loop);
    if (is_encoding(backup)) {
        return;
    }
    struct proto_backup answer = {.request = ask->request};
    if (ask->index == 0 || (ask->index == backup->index && ask->offset <= backup->state.length)) {
        const size_t left = backup->state.length - (size_t)ask->offset;
        answer.index = backup->index;
        answer.offset = ask->offset;
        answer.total_bytes = backup->state.length;
        answer.data = bytes_of(backup->state.data + ask->offset, MIN_OF(left, (size_t)PART_BYTES));
        answer.cluster_id = bytes_of(shell->members.cluster_id, sizeof(shell->members.cluster_id));
        answer.wall_s = backup->wall_s;
        answer.lacks_budgets = ask->index == 0 && shell->fsm.budgets.count == 0;
    }
    struct proto_usage_segment *files = mem_new_array(struct proto_usage_segment, shell->fsm.segments_count + 1);
    for (size_t i = 0; ask->index == 0 && i < shell->fsm.segments_count; i++) {
        const struct fsm_segment *from = &shell->fsm.segments[i];
        files[answer.files_count++] = (struct proto_usage_segment){
            .number = i + 1, .bytes = from->bytes, .hash = bytes_of(from->hash, sizeof(from->hash))};
    }
    answer.files = files;
    struct error error;
    CHECK(proto_encode(out, PROTO_BACKUP, &answer, &error) == STATUS_OK);
    mem_free(files);
}

void shell_answer_usage_file(struct shell *shell, const struct proto_usage_file_ask *ask, struct buf *out)
{
    struct buf data;
    struct error error;
    buf_init(&data, SEGMENTS_PART_BYTES);
    if (segments_part(&shell->segments, ask->number, ask->offset, &data) != STATUS_OK) {
        buf_clear(&data);
    }
    const struct proto_usage_file answer = {
        .request = ask->request, .number = ask->number, .offset = ask->offset, .data = buf_bytes(&data)};
    CHECK(proto_encode(out, PROTO_USAGE_FILE, &answer, &error) == STATUS_OK);
    buf_free(&data);
}
