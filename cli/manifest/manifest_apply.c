/* cli/manifest/manifest_apply.c: see manifest_apply.h. */
#include "cli/manifest/manifest_apply.h"

#include <stdio.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "cli/manifest/manifest_models.h"
#include "cli/manifest/manifest_view.h"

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
    struct forecast only_warnings;
    forecast_init(&only_warnings);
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

/* The transactions that propose_parts would send. */
static enum status try_parts(struct manage *manage, const struct manifest_command *command, uint64_t index,
                             struct forecast *out, struct error *error)
{
    struct bytes *parts = mem_new_array(struct bytes, command->apply.changes_count + 1);
    size_t count = 0;
    enum status status = STATUS_OK;
    for (size_t first = 0; status == STATUS_OK && first < command->apply.changes_count;) {
        struct proto_cmd_apply part = manifest_command_part(command, first);
        struct buf frame;
        part.check_index = first == 0 ? index : 0;
        first += part.changes_count;
        buf_init(&frame, PROTO_FRAME_BYTES_MAX);
        status = proto_encode(&frame, PROTO_CMD_APPLY, &part, error);
        parts[count++] = bytes_of(arena_dup(&out->arena, frame.data, frame.length), frame.length);
        CHECK(status != STATUS_OK || parts[count - 1].data != NULL);
        buf_free(&frame);
    }
    status = status == STATUS_OK ? forecast_ask(manage, parts, count, out, error) : status;
    mem_free(parts);
    return status;
}

enum status manifest_foresee(struct manage *manage, const struct proto_fleet *state,
                             const struct manifest_changes *changes, struct forecast *out, struct error *error)
{
    struct manifest_changes tried = *changes;
    struct manifest_command command;
    tried.list = mem_new_array(struct manifest_change, changes->count + 1);
    for (size_t i = 0; i < changes->count; i++) {
        struct proto_view_model *model = &tried.list[i].record.model;
        tried.list[i] = changes->list[i];
        /* `plan` downloads nothing, but the state machine takes no adapter without a list of files. */
        model->files = settings_are_of_adapter(model) && model->files.length == 0 ? BYTES_LITERAL("\n") : model->files;
    }
    enum status status = manifest_changes_command(&tried, state, clock_wall_us() / 1000000, &command, error);
    status = status == STATUS_OK ? try_parts(manage, &command, state->wanted_index, out, error) : status;
    manifest_warn_of_paths(changes, out);
    manifest_command_free(&command);
    mem_free(tried.list);
    return status;
}

enum status manifest_rehearse(const struct manage *manage, const struct manifest_guard *guard,
                              const struct manifest_changes *changes, const struct forecast *forecast,
                              struct error *error)
{
    struct manage agreed = *manage;
    agreed.options = &(struct manage_options){.yes = true};
    const enum status status = manifest_guard_ask(&agreed, guard, changes, error);
    return status == STATUS_OK ? forecast_check(forecast, error) : status;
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

static enum status confirm(struct manage *manage, const struct manifest_guard *guard, const struct proto_fleet *state,
                           const struct manifest_changes *changes, struct error *error)
{
    struct forecast forecast;
    forecast_init(&forecast);
    enum status status = manifest_foresee(manage, state, changes, &forecast, error);
    if (status == STATUS_OK) {
        manifest_view_changes(changes, stderr);
        status = manifest_guard_ask(manage, guard, changes, error);
    }
    status = status == STATUS_OK ? rolling_confirm(manage, &forecast, "", error) : status;
    forecast_free(&forecast);
    return status;
}

enum status manifest_apply(struct manage *manage, const struct manifest_guard *guard, const struct proto_fleet *state,
                           const struct manifest_changes *changes, struct error *error)
{
    struct manifest_command command;
    const uint64_t index = state->wanted_index;
    enum status status = confirm(manage, guard, state, changes, error);
    if (status != STATUS_OK) {
        return status;
    }
    status = manifest_changes_command(changes, state, clock_wall_us() / 1000000, &command, error);
    if (status == STATUS_OK && (status = propose_parts(manage, &command, index, error)) == STATUS_OK) {
        forget_removed(manage, changes);
    }
    manifest_command_free(&command);
    return status;
}
