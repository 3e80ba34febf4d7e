/* cli/manifest/manifest_apply.c: see manifest_apply.h. */
#include "cli/manifest/manifest_apply.h"

#include <stdio.h>

#include "base/check.h"
#include "base/clock.h"
#include "cli/manifest/manifest_view.h"

static void forget_removed(const struct manage *manage, const struct manifest_changes *changes)
{
    for (size_t i = 0; i < changes->count; i++) {
        const struct manifest_change *change = &changes->list[i];
        if (change->action == MANIFEST_REMOVE && change->present->kind == MANIFEST_MODEL) {
            home_up_forget(manage->dir, manage->command, (const char *)change->present->name.data);
        }
    }
}

enum status manifest_apply(struct manage *manage, const struct manifest_guard *guard, const struct proto_fleet *state,
                           const struct manifest_changes *changes, struct error *error)
{
    struct manifest_command command;
    const uint64_t index = state->wanted_index;
    manifest_view_changes(changes, stderr);
    enum status status = manifest_guard_ask(manage, guard, changes, error);
    if (status != STATUS_OK) {
        return status;
    }
    status = manifest_changes_command(changes, state, clock_wall_us() / 1000000, &command, error);
    command.apply.check_index = index;
    if (status == STATUS_OK && (status = manage_propose(manage, PROTO_CMD_APPLY, &command.apply, error)) == STATUS_OK) {
        forget_removed(manage, changes);
    }
    manifest_command_free(&command);
    return status;
}
