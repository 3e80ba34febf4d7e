/* worker/agent/shell/coordinators.c: the channels to the coordinators: those in the members file, and those announced
 * since.
 *
 * The latest list is saved in the state folder, so that the next agent finds the cluster even if all coordinators in
 * the members file have been replaced. Both lists are dialled until a coordinator announces the current one: the saved
 * list may predate a restore. */
#include <string.h>

#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "worker/agent/shell/shell.h"

enum { QUEUE_MAX = 256 };

static enum status dial(struct shell *shell, const struct directory_one *one, struct error *error)
{
    struct shell_coordinator *coordinator = mem_new(struct shell_coordinator);
    coordinator->shell = shell;
    coordinator->one = *one;
    struct bus_client_config config = {.endpoint = one->endpoint,
                                       .frame_bytes_max = PROTO_FRAME_BYTES_MAX,
                                       .queue_max = QUEUE_MAX,
                                       .context = coordinator,
                                       .identity = &shell->identity.keys,
                                       .received = shell_coordinator_received};
    memcpy(config.server_key, one->public_key, CURVE_KEY_BYTES);
    const enum status status = bus_dial(shell->bus, &config, &coordinator->client, error);
    if (status != STATUS_OK) {
        mem_free(coordinator);
        return status;
    }
    shell->coordinators[shell->coordinators_count++] = coordinator;
    return STATUS_OK;
}

static char *kept_path(const struct shell *shell)
{
    return file_join(shell->options.state, "coordinators");
}

enum status shell_dial_coordinators(struct shell *shell, struct error *error)
{
    char *path = kept_path(shell);
    enum status status = directory_read(&shell->directory, path, shell->members.cluster_id, error);
    if (status != STATUS_OK) { /* the members file may do */
        LOG_W("agent", "coordinators_unread", "detail=%s", log_quoted(error->text));
    }
    mem_free(path);
    struct directory all = shell->directory;
    for (size_t i = 0; i < shell->members.count; i++) {
        const struct member *member = &shell->members.list[i];
        if (member->role == MEMBER_COORDINATOR && directory_find(&all, member->public_key) == NULL) {
            directory_add(&all, bytes_of_text(member->name), bytes_of_text(member->endpoint),
                          bytes_of_text(member->key_text), member->raft_id);
        }
    }
    status = STATUS_OK;
    for (size_t i = 0; i < all.count && status == STATUS_OK; i++) {
        status = dial(shell, &all.list[i], error);
    }
    return status;
}

static void hang_up(struct shell *shell, size_t position)
{
    struct shell_coordinator *coordinator = shell->coordinators[position];
    LOG_I("agent", "coordinator_gone", "name=%s", log_quoted(coordinator->one.name));
    bus_client_close(coordinator->client);
    mem_free(coordinator);
    shell->coordinators_count--;
    memmove(&shell->coordinators[position], &shell->coordinators[position + 1],
            (shell->coordinators_count - position) * sizeof(struct shell_coordinator *));
    if (shell->leader == position) {
        shell->leader = 0;
    } else if (shell->leader > position) {
        shell->leader--;
    }
}

static bool is_dialled(const struct shell *shell, const struct directory_one *one)
{
    for (size_t i = 0; i < shell->coordinators_count; i++) {
        if (directory_same(&shell->coordinators[i]->one, one)) {
            return true;
        }
    }
    return false;
}

void shell_take_directory(struct shell *shell, const struct proto_directory *told)
{
    struct error error;
    if (!directory_take(&shell->directory, told)) {
        return;
    }
    for (size_t i = shell->coordinators_count; i-- > 0;) {
        const struct directory_one *dialled = &shell->coordinators[i]->one;
        const struct directory_one *one = directory_find(&shell->directory, dialled->public_key);
        if (one == NULL || !directory_same(one, dialled)) {
            hang_up(shell, i);
        }
    }
    for (size_t i = 0; i < shell->directory.count; i++) {
        const struct directory_one *one = &shell->directory.list[i];
        if (!one->awaited && !is_dialled(shell, one) && shell->coordinators_count < SHELL_COORDINATORS_MAX &&
            dial(shell, one, &error) != STATUS_OK) {
            LOG_W("agent", "coordinator_not_dialled", "name=%s detail=%s", log_quoted(one->name),
                  log_quoted(error.text));
        }
    }
    char *path = kept_path(shell);
    if (directory_write(&shell->directory, path, shell->members.cluster_id, &error) != STATUS_OK) {
        LOG_W("agent", "coordinators_not_kept", "detail=%s", log_quoted(error.text));
    }
    mem_free(path);
}

void shell_close_coordinators(struct shell *shell)
{
    for (size_t i = 0; i < shell->coordinators_count; i++) {
        mem_free(shell->coordinators[i]);
    }
    shell->coordinators_count = 0;
}
