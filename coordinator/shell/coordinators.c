/* coordinator/shell/coordinators.c: who the coordinators are, for this one: whom it dials and hears, and what it knows at its next
 * start.
 *
 * The applied state says it, and the others' reports do: one that was away may be led by somebody whom it never heard of, and
 * whose key it would refuse. One that shall be none any more stays a peer until the log has a configuration without it: its
 * votes may be needed up to there. */
#include <string.h>
#include <unistd.h>

#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "coordinator/shell/shell.h"
#include "proto/proto.h"

enum { SILENT_AFTER_US = 1500000, REPORTS_SILENT_AFTER_US = 2500000 };

/* ---- the file ---------------------------------------------------------------------------------------------------- */

static char *directory_path(const struct shell *shell)
{
    return file_join(shell->options.state, "coordinators");
}

static enum status keep(struct shell *shell, struct error *error)
{
    char *path = directory_path(shell);
    const enum status status = directory_write(&shell->directory, path, shell->members.cluster_id, error);
    mem_free(path);
    return status;
}

enum status shell_read_directory(struct shell *shell, struct error *error)
{
    char *path = directory_path(shell);
    if (shell->options.restore != NULL) {
        (void)unlink(path); /* of the cluster before */
    }
    const enum status status = directory_read(&shell->directory, path, shell->members.cluster_id, error);
    mem_free(path);
    for (size_t i = 0; shell->directory.index == 0 && i < shell->members.count; i++) {
        const struct member *member = &shell->members.list[i];
        if (member->role == MEMBER_COORDINATOR) {
            directory_add(&shell->directory, bytes_of_text(member->name), bytes_of_text(member->endpoint),
                          bytes_of_text(member->key_text), member->raft_id);
        }
    }
    return status;
}

/* ---- peers ------------------------------------------------------------------------------------------------------- */

static struct member *member_of(const struct directory_one *from)
{
    struct member *member = mem_new(struct member);
    member->role = MEMBER_COORDINATOR;
    member->raft_id = from->raft_id;
    memcpy(member->name, from->name, sizeof(member->name));
    memcpy(member->endpoint, from->endpoint, sizeof(member->endpoint));
    memcpy(member->public_key, from->public_key, sizeof(member->public_key));
    memcpy(member->key_text, from->key, sizeof(member->key_text));
    return member;
}

static struct shell_peer *add_peer(struct shell *shell, const struct directory_one *one)
{
    struct shell_peer *peer = mem_new(struct shell_peer);
    peer->shell = shell;
    peer->member = member_of(one);
    shell->reports.list[shell->peers_count] = (struct peers_one){.name = peer->member->name};
    shell->peers[shell->peers_count++] = peer;
    shell->reports.count = shell->peers_count;
    return peer;
}

static void close_peer(struct shell_peer *peer)
{
    if (peer->messages != NULL) {
        bus_client_close(peer->messages);
    }
    if (peer->snapshots != NULL) {
        bus_client_close(peer->snapshots);
    }
    peer->messages = peer->snapshots = NULL;
}

static void drop_peer(struct shell *shell, size_t position)
{
    struct shell_peer *peer = shell->peers[position];
    const size_t behind = --shell->peers_count - position;
    LOG_I("shell", "coordinator_gone", "name=%s raft_id=%llu", log_quoted(peer->member->name),
          (unsigned long long)peer->member->raft_id);
    if (shell->healing.healer == peer->member) {
        shell->healing.healer = NULL;
    }
    close_peer(peer);
    bus_disallow(shell->bus, peer->member->public_key);
    memmove(&shell->peers[position], &shell->peers[position + 1], behind * sizeof(struct shell_peer *));
    memmove(&shell->reports.list[position], &shell->reports.list[position + 1],
            behind * sizeof(shell->reports.list[0]));
    shell->reports.count = shell->peers_count;
    shell->usage_files.peer = 0;
    mem_free((void *)peer->member);
    mem_free(peer);
}

static struct shell_peer *peer_of(const struct shell *shell, const struct directory_one *one)
{
    for (size_t i = 0; i < shell->peers_count; i++) {
        if (memcmp(shell->peers[i]->member->public_key, one->public_key, CURVE_KEY_BYTES) == 0) {
            return shell->peers[i];
        }
    }
    return NULL;
}

enum status shell_find_self(struct shell *shell, struct error *error)
{
    const struct directory_one *own = directory_find(&shell->directory, shell->identity.keys.public_key);
    if (own == NULL || own->awaited) {
        return error_set(error, STATUS_DENIED, "%s is not a coordinator in %s", shell->identity.name,
                         shell->options.members);
    }
    shell->self = add_peer(shell, own)->member;
    for (size_t i = 0; i < shell->directory.count; i++) {
        const struct directory_one *one = &shell->directory.list[i];
        if (one != own && !one->awaited) {
            (void)add_peer(shell, one);
        }
    }
    return STATUS_OK;
}

enum status shell_dial_coordinators(struct shell *shell, struct error *error)
{
    enum status status = STATUS_OK;
    for (size_t i = 0; i < shell->directory.count; i++) {
        bus_allow(shell->bus, shell->directory.list[i].public_key);
    }
    for (size_t i = 0; status == STATUS_OK && i < shell->peers_count; i++) {
        if (shell->peers[i]->member != shell->self) {
            status = shell_dial_peer(shell, shell->peers[i], error);
        }
    }
    return status;
}

void shell_close_coordinators(struct shell *shell)
{
    for (size_t i = 0; i < shell->peers_count; i++) {
        mem_free((void *)shell->peers[i]->member);
        mem_free(shell->peers[i]);
    }
    shell->peers_count = 0;
}

/* ---- changes ----------------------------------------------------------------------------------------------------- */

static void take_in(struct shell *shell)
{
    struct error error = {0};
    for (size_t i = 0; i < shell->directory.count; i++) {
        const struct directory_one *one = &shell->directory.list[i];
        bus_allow(shell->bus, one->public_key);
        if (!one->awaited && peer_of(shell, one) == NULL && shell->peers_count < REPLOG_MEMBERS_MAX) {
            LOG_I("shell", "coordinator_new", "name=%s raft_id=%llu endpoint=%s", log_quoted(one->name),
                  (unsigned long long)one->raft_id, one->endpoint);
            if (shell_dial_peer(shell, add_peer(shell, one), &error) != STATUS_OK) {
                LOG_E("shell", "coordinator_not_dialled", "name=%s detail=%s", log_quoted(one->name),
                      log_quoted(error.text));
            }
        }
    }
    if (keep(shell, &error) != STATUS_OK) {
        LOG_W("shell", "coordinators_not_kept", "detail=%s", log_quoted(error.text));
    }
    shell->has_leavers = true; /* perhaps */
}

void shell_hear_directory(struct shell *shell, const struct proto_directory *told)
{
    struct directory before = shell->directory;
    if (!directory_take(&shell->directory, told)) {
        return;
    }
    for (size_t i = 0; i < before.count; i++) { /* one that never came is not a peer */
        const struct directory_one *one = &before.list[i];
        if (directory_find(&shell->directory, one->public_key) == NULL && peer_of(shell, one) == NULL) {
            bus_disallow(shell->bus, one->public_key);
        }
    }
    take_in(shell);
}

static bool has_seat(const struct replog_seat *seats, size_t count, uint64_t raft_id)
{
    for (size_t i = 0; i < count; i++) {
        if (seats[i].raft_id == raft_id) {
            return true;
        }
    }
    return false;
}

static void let_leavers_go(struct shell *shell)
{
    struct replog_seat seats[REPLOG_MEMBERS_MAX];
    bool is_settled;
    const size_t count = replog_seats(shell->replog, seats, &is_settled);
    shell->has_leavers = false;
    for (size_t i = shell->peers_count; i-- > 0;) {
        const struct member *member = shell->peers[i]->member;
        if (member == shell->self || directory_find(&shell->directory, member->public_key) != NULL) {
            continue;
        }
        if (is_settled && !has_seat(seats, count, member->raft_id)) {
            drop_peer(shell, i);
        } else {
            shell->has_leavers = true;
        }
    }
}

void shell_follow_coordinators(struct shell *shell)
{
    if (shell->fsm.directory_index > shell->directory.index || shell->fsm.incarnation > shell->directory.incarnation) {
        struct proto_view_coordinator list[FSM_COORDINATORS_MAX];
        const struct proto_directory told = fsm_directory(&shell->fsm, list);
        shell_hear_directory(shell, &told);
    }
    if (shell->has_leavers) {
        let_leavers_go(shell);
    }
}

/* ---- what they are to the log ------------------------------------------------------------------------------------ */

_Static_assert((int)REPLOG_NONE == (int)PROTO_SEAT_AWAITED && (int)REPLOG_SPARE == (int)PROTO_SEAT_SPARE &&
                   (int)REPLOG_STANDBY == (int)PROTO_SEAT_STANDBY && (int)REPLOG_VOTER == (int)PROTO_SEAT_VOTER &&
                   (int)REPLOG_MEMBERS_MAX == (int)FSM_COORDINATORS_MAX,
               "the log and messages number roles alike");

bool shell_peer_is_up(struct shell *shell, size_t position)
{
    const struct shell_peer *peer = shell->peers[position];
    const uint64_t now_us = loop_now_us(&shell->loop), told_us = shell->reports.list[position].heard_us;
    /* A voter that can send but not receive is heard, and adds nothing to a quorum. */
    const bool follows = !shell->leading || !peer->votes ||
                         now_us < MAX_OF(peer->answered_us, shell->control.leading_since_us) + REPORTS_SILENT_AFTER_US;
    const bool is_heard = (peer->heard_us != 0 && now_us - peer->heard_us < SILENT_AFTER_US) ||
                          (told_us != 0 && now_us - told_us < REPORTS_SILENT_AFTER_US);
    return peer->member == shell->self || (is_heard && follows);
}

void shell_fill_voters(struct shell *shell, struct voters *voters)
{
    struct replog_seat seats[REPLOG_MEMBERS_MAX];
    const size_t count = replog_seats(shell->replog, seats, NULL);
    *voters = (struct voters){.count = count, .self = shell->self->raft_id};
    for (size_t i = 0; i < count; i++) {
        voters->list[i] = (struct voters_one){.raft_id = seats[i].raft_id, .role = (enum proto_seat_role)seats[i].role};
    }
    voters_compare(voters, &shell->fsm);
    for (size_t i = 0; i < voters->count; i++) {
        for (size_t j = 0; j < shell->peers_count; j++) {
            if (shell->peers[j]->member->raft_id == voters->list[i].raft_id) {
                voters->list[i].is_up = shell_peer_is_up(shell, j);
            }
        }
    }
}

void shell_step_voters(struct shell *shell)
{
    struct replog_seat seats[REPLOG_MEMBERS_MAX];
    const size_t count = replog_seats(shell->replog, seats, NULL);
    for (size_t i = 0; i < shell->peers_count; i++) { /* whose clock counts, and whose contact */
        bool votes = false;
        for (size_t j = 0; j < count; j++) {
            votes |= seats[j].raft_id == shell->peers[i]->member->raft_id && seats[j].role == REPLOG_VOTER;
        }
        shell->peers[i]->votes = votes;
        shell->reports.list[i].is_guest = !votes && count > 0;
    }
    if (!shell->leading || !shell_is_open(shell)) {
        return; /* the state does not say yet who they are */
    }
    struct voters voters;
    shell_fill_voters(shell, &voters);
    const struct voters_next next = voters_next(&voters);
    enum status status = STATUS_BUSY;
    if (next.step == VOTERS_ASSIGN) {
        status = replog_assign(shell->replog, next.raft_id, (enum replog_role)next.role);
    } else if (next.step == VOTERS_HAND_ON) {
        status = replog_transfer(shell->replog, 0);
    }
    if (status == STATUS_OK) {
        static const char *const names[] = {"none", "spare", "standby", "voter"};
        LOG_I("control", "voters_change", "raft_id=%llu becomes=%s", (unsigned long long)next.raft_id,
              next.step == VOTERS_HAND_ON ? "follower" : names[next.role]);
    }
}
