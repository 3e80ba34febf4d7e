/* coordinator/shell/salvage.c: a backup out of one coordinator's folder, where no majority is left to make one.
 *
 * Nobody can say any more which of the log's last entries were committed, so all of them count: each may have been
 * acknowledged. What this coordinator never got is lost, as after any backup, and the restore deals with that. A file of
 * usage that is damaged does not stand in the way: in the backup it ends before the damage. */
#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "coordinator/shell/shell.h"
#include "proto/backup.h"

enum { PART_BYTES = 1 << 20 };

struct salvage {
    struct backup_file *file;
    struct buf state;
    uint64_t left_bytes; /* of the state and the usage: the part that has the last of them is marked */
};

static enum status add(struct salvage *salvage, enum proto_opcode opcode, const void *message, size_t length,
                       struct error *error)
{
    struct buf frame;
    CHECK(length > 0 && length <= salvage->left_bytes);
    salvage->left_bytes -= length;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    enum status status = proto_encode(&frame, opcode, message, error);
    if (status == STATUS_OK) {
        status = backup_add(salvage->file, buf_bytes(&frame), salvage->left_bytes == 0, error);
    }
    buf_free(&frame);
    return status;
}

static enum status add_state(struct salvage *salvage, const struct shell *shell, struct error *error)
{
    const struct fsm *fsm = &shell->fsm;
    const struct bytes state = buf_bytes(&salvage->state);
    struct proto_backup part = {.index = fsm->index,
                                .total_bytes = state.length,
                                .cluster_id = bytes_of(shell->members.cluster_id, sizeof(shell->members.cluster_id)),
                                .wall_s = clock_wall_us() / 1000000,
                                .files = mem_new_array(struct proto_usage_segment, fsm->segments_count + 1),
                                .files_count = fsm->segments_count};
    enum status status = STATUS_OK;
    salvage->left_bytes = state.length;
    for (size_t i = 0; i < fsm->segments_count; i++) {
        part.files[i] =
            (struct proto_usage_segment){.number = i + 1,
                                         .bytes = shell->segments.list[i].checked,
                                         .hash = bytes_of(fsm->segments[i].hash, sizeof(fsm->segments[i].hash))};
        salvage->left_bytes += part.files[i].bytes;
    }
    for (; status == STATUS_OK && part.offset < state.length; part.offset += part.data.length) {
        part.data = bytes_of(state.data + part.offset, MIN_OF(state.length - (size_t)part.offset, (size_t)PART_BYTES));
        status = add(salvage, PROTO_BACKUP, &part, part.data.length, error);
        part.files_count = 0;
    }
    mem_free(part.files);
    return status;
}

static enum status add_usage(struct salvage *salvage, const struct segments *segments, uint64_t number,
                             struct error *error)
{
    struct proto_usage_file part = {.number = number};
    struct buf data;
    enum status status = STATUS_OK;
    buf_init(&data, SEGMENTS_PART_BYTES);
    for (; status == STATUS_OK && part.offset < segments->list[number - 1].checked; part.offset += data.length) {
        buf_clear(&data);
        status = segments_part(segments, number, part.offset, &data);
        part.data = buf_bytes(&data);
        status = status == STATUS_OK
                     ? add(salvage, PROTO_USAGE_FILE, &part, data.length, error)
                     : error_set(error, STATUS_IO, "usage file %llu can't be read", (unsigned long long)number);
    }
    buf_free(&data);
    return status;
}

/* Nobody is left who could mend a file. A state that still named its damaged part would wait for that for ever. */
static void cut_damaged_usage(struct shell *shell)
{
    struct segments_gap gap;
    struct error damage = {0};
    while (segments_check(&shell->segments, &shell->fsm, SIZE_MAX, &gap, &damage) != STATUS_OK) {
        const uint64_t lost_bytes = segments_give_up(&shell->segments, &shell->fsm, gap.number);
        LOG_E("shell", "usage_damaged", "detail=%s lost_bytes=%llu action=\"the backup lacks the rest of that file\"",
              log_quoted(damage.text), (unsigned long long)lost_bytes);
    }
}

static enum status write_backup(struct shell *shell, const uint8_t recipient[CURVE_KEY_BYTES], struct error *error)
{
    struct salvage salvage = {0};
    buf_init(&salvage.state, SHELL_STATE_BYTES_MAX);
    cut_damaged_usage(shell);
    enum status status = fsm_snapshot(&shell->fsm, &salvage.state, error);
    if (status == STATUS_OK) {
        status = backup_create(shell->options.salvage, recipient, &salvage.file, error);
    }
    if (status == STATUS_OK) {
        status = add_state(&salvage, shell, error);
    }
    for (size_t i = 0; status == STATUS_OK && i < shell->fsm.segments_count; i++) {
        status = add_usage(&salvage, &shell->segments, i + 1, error);
    }
    backup_close(salvage.file);
    buf_free(&salvage.state);
    return status;
}

enum status shell_salvage(struct shell *shell, const struct shell_options *options, struct error *error)
{
    struct replog_config config;
    uint8_t recipient[CURVE_KEY_BYTES];
    if (crypto_z85_decode(recipient, options->salvage_for) != STATUS_OK) {
        return error_set(error, STATUS_INVALID,
                         "--salvage-for must be a public key, as printed by `shoal identity FILE`");
    }
    fsm_init(&shell->fsm);
    enum status status = shell_identify(shell, options, error);
    if (status == STATUS_OK) {
        status = shell_find_self(shell, error);
    }
    if (status == STATUS_OK) {
        status = shell_open_usage(shell, error);
    }
    if (status == STATUS_OK) {
        shell_configure_log(shell, &config);
        status = replog_replay(&config, error);
        hasher_stop(&shell->hasher);
    }
    if (status == STATUS_OK && shell->fsm.index == 0) {
        status = error_set(error, STATUS_NOT_FOUND, "the log in %s has no state yet", options->state);
    }
    if (status == STATUS_OK) {
        status = write_backup(shell, recipient, error);
    }
    if (status == STATUS_OK) {
        LOG_I("shell", "salvaged", "to=%s index=%llu", log_quoted(options->salvage),
              (unsigned long long)shell->fsm.index);
    }
    return status;
}
