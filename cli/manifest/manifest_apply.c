/* cli/manifest/manifest_apply.c: see manifest_apply.h. */
#include "cli/manifest/manifest_apply.h"

#include <stdio.h>

#include "base/check.h"
#include "base/clock.h"
#include "cli/manifest/manifest_view.h"
#include "proto/levels.h"

enum status manifest_ask_progress(struct manage *manage, struct arena *arena, struct proto_status *out,
                                  struct error *error)
{
    const struct proto_status *answer;
    struct proto_message copy;
    struct buf frame;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    enum status status = manage_status(manage, &answer, error);
    if (status == STATUS_OK && (status = proto_encode(&frame, PROTO_STATUS, answer, error)) == STATUS_OK) {
        const void *kept = arena_dup(arena, frame.data, frame.length);
        CHECK(kept != NULL);
        status = proto_decode(bytes_of(kept, frame.length), arena, &copy, error);
    }
    if (status == STATUS_OK) {
        *out = copy.any.status;
    }
    buf_free(&frame);
    return status;
}

void manifest_tell_absent(const struct manifest *present, const struct manifest *wanted, bool prune)
{
    struct forecast only_warnings = {0};
    arena_init(&only_warnings.arena, 256 << 20);
    manifest_warn_of_absent(present, wanted, prune, &only_warnings);
    manifest_view_warnings(&only_warnings, stderr);
    forecast_free(&only_warnings);
}

void manifest_tell_spared(const struct manifest_changes *changes)
{
    const struct manifest_item *item = changes->first_spared;
    if (item == NULL) {
        return;
    }
    (void)fprintf(stderr, "Warning: %s %s stays as the admin API left it; a file takes it over with `owner: file`\n",
                  manifest_fields(item->kind)->name, (const char *)item->name.data);
    if (changes->spared > 1) {
        (void)fprintf(stderr, "Warning: %zu more like this\n", changes->spared - 1);
    }
}

static enum status check_level(const struct proto_fleet *state, const struct manifest_changes *changes,
                               struct error *error)
{
    struct manifest_command command;
    enum status status = manifest_changes_command(changes, state, 0, &command, error);
    const struct proto_message message = {.opcode = PROTO_CMD_APPLY, .any.cmd_apply = command.apply};
    const unsigned level = status == STATUS_OK ? proto_level_of(&message) : 0;
    if (level > state->level) {
        status = error_set(error, STATUS_UNSUPPORTED, "these changes need every member to run shoal %s or newer",
                           proto_level_version(level));
    }
    manifest_command_free(&command);
    return status;
}

enum status manifest_rehearse(const struct manage *manage, const struct manifest_guard *guard,
                              const struct proto_fleet *state, const struct manifest_changes *changes,
                              const struct forecast *forecast, struct error *error)
{
    struct manage agreed = *manage;
    agreed.options = &(struct manage_options){.yes = true};
    const enum status status = manifest_guard_ask(&agreed, guard, changes, error);
    if (status == STATUS_OK && forecast->refusal != NULL) {
        return error_set(error, STATUS_LIMIT, "%s", forecast->refusal);
    }
    const bool is_upgrading = state->level < PROTO_LEVEL;
    return status == STATUS_OK && is_upgrading ? check_level(state, changes, error) : status;
}

static void forget_removed(const struct manage *manage, const struct manifest_changes *changes)
{
    for (size_t i = 0; i < changes->count; i++) {
        const struct manifest_change *change = &changes->list[i];
        if (change->action == MANIFEST_REMOVE && change->present->kind == MANIFEST_MODEL) {
            home_up_forget(manage->dir, manage->command, (const char *)change->present->name.data);
        }
    }
}

/* One after the other, each on condition that nobody else changed anything in between. Each has the whole timeout. */
static enum status propose_parts(struct manage *manage, const struct manifest_command *command, uint64_t index,
                                 struct error *error)
{
    const uint64_t timeout_us = (uint64_t)(manage->options->timeout_s * 1e6), deadline_us = manage->deadline_us;
    size_t parts = 0, done = 0, first = 0;
    for (size_t at = 0; at < command->apply.changes_count; parts++) {
        at += manifest_command_part(command, at).changes_count;
    }
    enum status status = STATUS_OK;
    while (status == STATUS_OK && done < parts) {
        struct proto_cmd_apply part = manifest_command_part(command, first);
        part.check_index = done == 0 ? index : operator_index(manage->channel);
        if (parts > 1) {
            fprintf(stderr, "Transaction %zu of %zu\n", done + 1, parts);
        }
        manage->deadline_us = clock_mono_us() + timeout_us;
        status = manage_propose(manage, PROTO_CMD_APPLY, &part, error);
        first += part.changes_count;
        done += status == STATUS_OK;
    }
    manage->deadline_us = done > 0 ? clock_mono_us() + timeout_us : deadline_us;
    if (status != STATUS_OK && done > 0) {
        error_prefix(error, "%zu of %zu transactions were applied; run the command again for the rest", done, parts);
    }
    return status;
}

static enum status confirm_models(struct manage *manage, const struct manifest_guard *guard,
                                  const struct proto_fleet *state, const struct manifest_changes *changes,
                                  struct error *error)
{
    struct forecast forecast;
    manifest_foresee(state, &guard->disks, changes, &forecast);
    manifest_warn_of_paths(changes, &guard->disks, &forecast);
    const enum status status = rolling_confirm(manage, &forecast, error);
    forecast_free(&forecast);
    return status;
}

enum status manifest_apply(struct manage *manage, const struct manifest_guard *guard, const struct proto_fleet *state,
                           const struct manifest_changes *changes, struct error *error)
{
    struct manifest_command command;
    const uint64_t index = state->wanted_index;
    manifest_view_changes(changes, stderr);
    enum status status = manifest_guard_ask(manage, guard, changes, error);
    if (status != STATUS_OK || (status = confirm_models(manage, guard, state, changes, error)) != STATUS_OK) {
        return status;
    }
    status = manifest_changes_command(changes, state, clock_wall_us() / 1000000, &command, error);
    if (status == STATUS_OK && (status = propose_parts(manage, &command, index, error)) == STATUS_OK) {
        forget_removed(manage, changes);
    }
    manifest_command_free(&command);
    return status;
}
