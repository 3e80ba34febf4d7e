/* worker/agent/shell/guests.c: the clients that this node's engines admit: the cluster's routers and operators.
 *
 * The list comes with the assignments, and running engines get it at once. It is saved in the state folder as a members
 * file, guests.json, so that engines can start while no coordinator answers. Until a coordinator has sent a list, the
 * agent's own members file applies. */
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "proto/proto.h"
#include "worker/agent/shell/shell.h"

void shell_open_guests(struct shell *shell)
{
    struct members kept;
    struct error error;
    char *path = file_join(shell->options.state, "guests.json");
    bool is_ours = false;
    if (file_exists(path)) {
        if (members_read(path, &kept, &error) == STATUS_OK) {
            is_ours = memcmp(kept.cluster_id, shell->members.cluster_id, sizeof(kept.cluster_id)) == 0;
            members_free(&kept);
        } else {
            LOG_W("agent", "guests_unread", "detail=%s", log_quoted(error.text));
        }
    }
    if (is_ours) {
        shell->guests_path = path;
    } else {
        mem_free(path);
    }
}

const char *shell_members_file(const struct shell *shell)
{
    return shell->guests_path != NULL ? shell->guests_path : shell->options.members;
}

/* The coordinators are there because a members file has them; engines don't look at them. */
static enum status keep(struct shell *shell, const struct proto_assign *assign, struct error *error)
{
    struct members members = {.list = mem_new_array(struct member, SHELL_COORDINATORS_MAX)};
    memcpy(members.cluster_id, shell->members.cluster_id, sizeof(members.cluster_id));
    for (size_t i = 0; i < shell->coordinators_count; i++) {
        const struct directory_one *from = &shell->coordinators[i]->one;
        struct member *to = &members.list[members.count];
        *to = (struct member){.raft_id = from->raft_id};
        memcpy(to->name, from->name, sizeof(to->name));
        memcpy(to->endpoint, from->endpoint, sizeof(to->endpoint));
        memcpy(to->public_key, from->public_key, sizeof(to->public_key));
        memcpy(to->key_text, from->key, sizeof(to->key_text));
        members.count += members_by_name(&members, MEMBER_COORDINATOR, to->name) == NULL;
    }
    for (size_t i = 0; i < assign->guests_count; i++) {
        const struct proto_member *guest = &assign->guests[i];
        const size_t before = members.count;
        members_add(&members, (enum member_role)guest->role, guest->name, guest->key);
        /* A member has two keys while it is rotated, but a members file has each name once. An engine is told of both
         * when it connects. */
        const struct member *added = &members.list[before];
        if (members.count > before && members_by_name(&members, added->role, added->name) != added) {
            members.count = before;
        }
    }
    char *path = file_join(shell->options.state, "guests.json");
    const enum status status = shell_disk_responds(shell, error) ? members_write(path, &members, error) : STATUS_IO;
    members_free(&members);
    if (status == STATUS_OK && shell->guests_path == NULL) {
        shell->guests_path = path;
    } else {
        mem_free(path);
    }
    return status;
}

void shell_tell_guests(struct shell *shell, const struct shell_engine *engine)
{
    if (engine->channel != 0 && shell->guests.length > 0 &&
        bus_server_send(shell->server, engine->channel, shell->guests) != STATUS_OK) {
        LOG_D("agent", "guests_unsent", "job=%s", engine->name); /* sent again when the engine reconnects */
    }
}

void shell_take_guests(struct shell *shell, const struct proto_assign *assign)
{
    const struct proto_engine_guests told = {.guests = assign->guests, .guests_count = assign->guests_count};
    struct buf frame;
    struct error error;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    if (assign->tells_guests && proto_encode(&frame, PROTO_ENGINE_GUESTS, &told, &error) == STATUS_OK &&
        !bytes_equal(buf_bytes(&frame), shell->guests)) {
        if (keep(shell, assign, &error) != STATUS_OK) {
            LOG_W("agent", "guests_not_kept", "detail=%s", log_quoted(error.text));
        }
        mem_free((void *)shell->guests.data);
        shell->guests = bytes_of(mem_dup(frame.data, frame.length), frame.length);
        for (size_t i = 0; i < AGENT_ENGINES_MAX; i++) {
            shell_tell_guests(shell, &shell->engines[i]);
        }
    }
    buf_free(&frame);
}

void shell_close_guests(struct shell *shell)
{
    mem_free((void *)shell->guests.data);
    mem_free(shell->guests_path);
}
