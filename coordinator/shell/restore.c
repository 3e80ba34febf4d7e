/* coordinator/shell/restore.c: a coordinator's log and usage files out of a backup. Every coordinator of the new cluster makes
 * the same of it by itself; when they have elected a leader, that names the cluster again (control_loop.c). */
#include "base/file.h"
#include "base/log.h"
#include "coordinator/shell/shell.h"
#include "proto/backup.h"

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
    struct buf state;
    fsm_init(&shell->fsm);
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
            LOG_I("shell", "restored", "from=%s index=%llu begins=%llu", log_quoted(options->restore),
                  (unsigned long long)from, (unsigned long long)index);
            warn_of_rollouts(&shell->fsm);
        }
        if (status == STATUS_OK && shell->fsm.issuers.count > 0) {
            LOG_W("shell", "later_blocks_lifted", "remedy=\"repeat each shoal person block since the backup\"");
        }
        if (status == STATUS_OK && shell->fsm.budgets.count > 0) {
            LOG_I("shell", "budgets_on_hold",
                  "until=\"all routers have reported\" for_lost_routers=\"shoal budget release --awaited\"");
        }
    }
    buf_free(&state);
    return status;
}
