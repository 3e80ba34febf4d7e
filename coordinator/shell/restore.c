/* coordinator/shell/restore.c: a coordinator's log and usage files out of a backup. Every coordinator of the new cluster makes
 * the same of it by itself; when they have elected a leader, that names the cluster again (control_loop.c).
 *
 * The backup's state also stays in the file `restored`, until the next restore, since a router may return at any time with a view
 * that must be compared with it. */
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "coordinator/shell/shell.h"
#include "coordinator/take_back.h"
#include "proto/backup.h"

#define RESTORED_FILE "restored"

enum { TAKEN_AT_ONCE = SHELL_PENDING_MAX / 4 };

/* The new log goes on behind all that the old one may have had since the backup, at a number that people can read. */
static uint64_t next_index(uint64_t index)
{
    const uint64_t step = 1000000000;
    return (index / step + 1) * step;
}

/* Its parts come first, in their order. */
static enum status read_state(struct shell *shell, struct buf *state, const struct proto_backup *part,
                              struct error *error)
{
    if (part->offset != state->length || part->total_bytes > SHELL_STATE_BYTES_MAX ||
        part->data.length > part->total_bytes - part->offset) {
        return error_set(error, STATUS_CORRUPT, "%s does not hold a complete state", shell->options.restore);
    }
    buf_append_bytes(state, part->data);
    if (state->length < part->total_bytes) {
        return STATUS_OK;
    }
    const enum status status = fsm_restore(&shell->fsm, buf_bytes(state), error);
    if (status == STATUS_OK) {
        segments_follow(&shell->segments, &shell->fsm);
    }
    return status;
}

static enum status read_frame(struct shell *shell, struct buf *state, struct bytes frame, struct error *error)
{
    struct arena arena;
    struct proto_message message;
    arena_init(&arena, SHELL_ARENA_BYTES);
    enum status status = proto_decode(frame, &arena, &message, error);
    if (status == STATUS_OK && message.opcode == PROTO_BACKUP) {
        status = read_state(shell, state, &message.any.backup, error);
    } else if (status == STATUS_OK && message.opcode == PROTO_USAGE_FILE) {
        const struct proto_usage_file *part = &message.any.usage_file;
        status = segments_put(&shell->segments, &shell->fsm, part->number, part->offset, part->data, error);
    }
    arena_free(&arena);
    return status;
}

static enum status read_backup(struct shell *shell, struct error *error)
{
    struct identity key;
    struct backup_file *file = NULL;
    struct buf frame, state;
    bool is_last = false;
    buf_init(&state, SHELL_STATE_BYTES_MAX);
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    enum status status = identity_read(shell->options.restore_key, &key, error);
    if (status == STATUS_OK) {
        status = backup_open(shell->options.restore, key.keys.public_key, key.keys.secret_key, &file, error);
    }
    while (status == STATUS_OK && !is_last) {
        status = backup_next(file, &frame, &is_last, error);
        if (status == STATUS_OK) {
            status = read_frame(shell, &state, buf_bytes(&frame), error);
        }
    }
    if (status == STATUS_OK && shell->fsm.index == 0) {
        status = error_set(error, STATUS_CORRUPT, "%s does not hold a complete state", shell->options.restore);
    }
    backup_close(file);
    buf_free(&frame);
    buf_free(&state);
    crypto_wipe(&key, sizeof(key));
    return status;
}

static void warn_of_rollouts(const struct fsm *fsm)
{
    for (size_t i = 0; i < fsm->models.count; i++) {
        const struct fsm_rollout *rollout = fsm_rollout_of_trial(fsm, FSM_AT(fsm->models, fsm_model, i)->spec);
        if (rollout != NULL) {
            LOG_W("shell", "rollout_in_backup", "model=%s effect=%s", log_quoted(rollout->name),
                  log_quoted(rollout_is_back(&rollout->state) ? "it is aborted; `shoal deploy` begins it again"
                                                              : "it goes on; `shoal deploy abort` ends it"));
        }
    }
}

enum status shell_restore(struct shell *shell, const struct shell_options *options, struct error *error)
{
    struct replog_config config;
    struct buf state, original;
    fsm_init(&shell->fsm);
    buf_init(&original, SHELL_STATE_BYTES_MAX);
    buf_init(&state, SHELL_STATE_BYTES_MAX);
    enum status status = shell_identify(shell, options, error);
    if (status == STATUS_OK) {
        status = shell_find_self(shell, error);
    }
    if (status == STATUS_OK) {
        status = shell_open_usage(shell, error);
    }
    if (status == STATUS_OK) {
        status = read_backup(shell, error);
    }
    if (status == STATUS_OK) {
        status = fsm_snapshot(&shell->fsm, &original, error);
    }
    if (status == STATUS_OK) {
        const uint64_t from = shell->fsm.index, index = next_index(from);
        fsm_revive(&shell->fsm, index);
        status = fsm_snapshot(&shell->fsm, &state, error);
        if (status == STATUS_OK) {
            shell_configure_log(shell, &config);
            status = replog_begin_with(&config, index, buf_bytes(&state), error);
        }
        if (status == STATUS_OK) {
            status = segments_sync(&shell->segments, error);
        }
        if (status == STATUS_OK) {
            char *path = file_join(options->state, RESTORED_FILE);
            status = file_write_atomic(path, buf_bytes(&original), 0600, error);
            mem_free(path);
        }
        if (status == STATUS_OK) {
            LOG_I("shell", "restored", "from=%s index=%llu begins=%llu", log_quoted(options->restore),
                  (unsigned long long)from, (unsigned long long)index);
            warn_of_rollouts(&shell->fsm);
            LOG_W("shell", "later_changes_unknown", "detail=%s",
                  log_quoted(
                      "only routers know what was revoked, blocked or restricted since the backup; if none has kept "
                      "its state folder, repeat those changes"));
        }
        if (status == STATUS_OK && shell->fsm.budgets.count > 0) {
            LOG_I("shell", "budgets_on_hold",
                  "until=\"all routers have reported\" for_lost_routers=\"shoal budget release --awaited\"");
        }
    }
    buf_free(&state);
    buf_free(&original);
    return status;
}

/* ---- routers' views ---------------------------------------------------------------------------------------------- */

/* The answer makes nothing fresh, and names the coordinators, since the router may not know the one that leads. */
bool shell_withholds_view(struct shell *shell, uint64_t channel, const struct proto_view_ask *ask)
{
    const struct fsm *fsm = &shell->fsm;
    const bool is_taken = ask->back_incarnation == fsm->incarnation && ask->back_index <= fsm->index;
    if (!ask->gives_back || ask->incarnation == 0 || ask->incarnation >= fsm->incarnation || is_taken) {
        return false;
    }
    struct proto_view_coordinator coordinators[FSM_COORDINATORS_MAX];
    const struct proto_directory directory = fsm_directory(fsm, coordinators);
    const struct proto_view_same same = {.incarnation = fsm->incarnation,
                                         .sequence = ask->sequence,
                                         .contact_ms = UINT64_MAX,
                                         .leading = shell->leading,
                                         .wants_back = true,
                                         .coordinators = directory.coordinators,
                                         .coordinators_count = directory.coordinators_count};
    shell_send(shell, channel, PROTO_VIEW_SAME, &same);
    return true;
}

void shell_forget_restored(struct shell *shell)
{
    if (shell->restored != NULL) {
        fsm_free(shell->restored);
    }
    mem_free(shell->restored);
    shell->restored = NULL;
}

/* Leaves an empty state on a coordinator that has joined since the restore, and so has no such file. */
static void read_restored(struct shell *shell)
{
    struct buf state;
    struct error error;
    char *path = file_join(shell->options.state, RESTORED_FILE);
    buf_init(&state, SHELL_STATE_BYTES_MAX);
    shell->restored = mem_new(struct fsm);
    fsm_init(shell->restored);
    if (file_read(path, SHELL_STATE_BYTES_MAX, &state, &error) != STATUS_OK ||
        fsm_restore(shell->restored, buf_bytes(&state), &error) != STATUS_OK) {
        LOG_W("shell", "backup_unknown", "detail=%s", log_quoted(error.text));
        fsm_free(shell->restored);
        fsm_init(shell->restored);
    }
    buf_free(&state);
    mem_free(path);
}

struct proposals {
    struct shell *shell;
    uint64_t count;
};

/* One that is not proposed, or not applied, comes again with the router's next try. */
static void propose_taken(void *context, enum proto_opcode opcode, const void *command)
{
    struct proposals *proposals = context;
    struct buf frame;
    if (proposals->count++ >= TAKEN_AT_ONCE) {
        return;
    }
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    enum status status = proto_encode(&frame, opcode, command, NULL);
    if (status == STATUS_OK) {
        status = shell_propose_because(proposals->shell, buf_bytes(&frame), NULL);
    }
    if (status != STATUS_OK) {
        LOG_W("control", "command_not_proposed", "opcode=%s status=%s", proto_opcode_name(opcode), status_name(status));
    }
    buf_free(&frame);
}

void shell_take_back(struct shell *shell, const struct member *from, uint64_t channel,
                     const struct proto_view_back *back)
{
    const bool is_from_before = back->incarnation > 0 && back->incarnation < shell->fsm.incarnation;
    if (!shell->leading || shell->control_awaits > 0 || !is_from_before) {
        return;
    }
    if (shell->restored == NULL) {
        read_restored(shell);
    }
    const bool has_backup = shell->restored->incarnation != 0;
    struct proposals proposals = {.shell = shell};
    struct take_back taking = {.backup = has_backup ? shell->restored : &shell->fsm,
                               .fsm = &shell->fsm,
                               .back = back,
                               .propose = propose_taken,
                               .context = &proposals};
    /* An older view would bring back what was lifted later. */
    if (back->incarnation != taking.backup->incarnation || back->index >= shell->taken_index) {
        take_back(&taking);
    }
    const struct proto_view_back_taken taken = {
        .incarnation = shell->fsm.incarnation,
        .index = shell->fsm.index,
        .part = back->part,
        .left = proposals.count,
        .lost = bytes_of_text(has_backup ? taking.lost : "its settings, since this leader did not see the backup")};
    shell_send(shell, channel, PROTO_VIEW_BACK_TAKEN, &taken);
    if (proposals.count > 0) {
        LOG_I("shell", "taking_back", "router=%s changes=%llu", from->name, (unsigned long long)proposals.count);
    } else if (back->part + 1 >= back->parts) {
        shell->taken_index = taking.descends ? back->index : shell->taken_index;
        shell_forget_restored(shell);
    }
}
