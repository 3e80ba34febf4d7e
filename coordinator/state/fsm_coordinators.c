/* coordinator/state/fsm_coordinators.c: the desired set of coordinators. Raft membership follows from it: the leader
 * adds new coordinators and removes former ones (voters.h).
 *
 *   put: AWAITED, with a raft id that nobody had ---- seat: its process makes its log, once ----> SEATED ---- remove
 *
 * A coordinator's votes are stored with its log, so a Raft id belongs to one log. A coordinator that has lost its log
 * must join again, with another key. Those that bootstrap the cluster begin as SEATED, and report their claims later. */
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "coordinator/state/fsm_rules.h"

static const struct fsm_coordinator *find(const struct fsm *fsm, struct bytes name)
{
    for (size_t i = 0; i < fsm->coordinators_count; i++) {
        if (bytes_equal(name, bytes_of_text(fsm->coordinators[i].name))) {
            return &fsm->coordinators[i];
        }
    }
    return NULL;
}

const struct fsm_coordinator *fsm_coordinator_of_key(const struct fsm *fsm, const uint8_t key[FSM_CURVE_KEY_BYTES])
{
    char text[CURVE_TEXT_BYTES];
    crypto_z85_encode(text, key);
    for (size_t i = 0; i < fsm->coordinators_count; i++) {
        if (strcmp(fsm->coordinators[i].key, text) == 0) {
            return &fsm->coordinators[i];
        }
    }
    return NULL;
}

/* Publishes a change of the coordinators: to routers in the view, and to agents in their assignments. */
static void touch(struct fsm *fsm)
{
    fsm->directory_index = fsm->members_index = fsm->index;
    fsm_touch(fsm);
    fsm_reassign_all(fsm);
}

/* ---- the first ones ---------------------------------------------------------------------------------------------- */

static bool are_sound(const struct proto_cmd_cluster *command)
{
    for (size_t i = 0; i < command->coordinators_count; i++) {
        const struct proto_view_coordinator *one = &command->coordinators[i];
        if (one->name.length == 0 || one->raft_id == 0) {
            return false;
        }
        for (size_t j = 0; j < i; j++) {
            const struct proto_view_coordinator *other = &command->coordinators[j];
            if (bytes_equal(one->name, other->name) || one->raft_id == other->raft_id) {
                return false;
            }
        }
    }
    return command->coordinators_count > 0 && command->coordinators_count <= FSM_COORDINATORS_MAX;
}

bool fsm_take_coordinators(struct fsm *fsm, const struct proto_view_coordinator *list, size_t count)
{
    if (count > FSM_COORDINATORS_MAX) {
        return false;
    }
    fsm->coordinators_count = count;
    for (size_t i = 0; i < count; i++) {
        const struct proto_view_coordinator *from = &list[i];
        struct fsm_coordinator *to = &fsm->coordinators[i];
        *to = (struct fsm_coordinator){.raft_id = from->raft_id, .awaited = from->awaited};
        FSM_SET(to->name, from->name);
        FSM_SET(to->endpoint, from->endpoint);
        FSM_SET(to->key, from->key);
        if (from->claim.length == sizeof(to->claim)) {
            memcpy(to->claim, from->claim.data, sizeof(to->claim));
        }
        fsm->raft_ids = MAX_OF(fsm->raft_ids, from->raft_id);
    }
    return true;
}

void fsm_apply_cluster(struct fsm *fsm, const struct proto_cmd_cluster *command, struct fsm_outcome *outcome)
{
    if (fsm->coordinators_count != 0) {
        fsm_refuse(outcome, STATUS_EXISTS, "the cluster is named already");
        return;
    }
    if (!are_sound(command)) {
        fsm_refuse(outcome, STATUS_INVALID, "a cluster needs coordinators with names and raft ids of their own");
        return;
    }
    const bool is_restored = fsm->incarnation != 0;
    if (is_restored && command->incarnation <= fsm->incarnation) {
        fsm_refuse(outcome, STATUS_CONFLICT, "a restored cluster needs a new incarnation");
        return;
    }
    fsm->incarnation = command->incarnation;
    if (is_restored) {
        fsm_begin_restored(fsm, command->hour);
    }
    CHECK(fsm_take_coordinators(fsm, command->coordinators, command->coordinators_count));
    fsm->directory_index = fsm->index;
    fsm_touch(fsm);
}

/* No further journals are awaited: this log knows all its grants, and routers that followed the other log have not
 * reported their leases yet. */
void fsm_apply_incarnation(struct fsm *fsm, const struct proto_cmd_incarnation *command, struct fsm_outcome *outcome)
{
    if (command->incarnation <= fsm->incarnation) {
        fsm_refuse(outcome, STATUS_CONFLICT, "the cluster has a higher incarnation already");
        return;
    }
    fsm->incarnation = command->incarnation;
    fsm->directory_index = fsm->index;
    fsm_touch(fsm);
}

/* ---- those that come and go -------------------------------------------------------------------------------------- */

bool fsm_may_put_coordinator(const struct fsm *fsm, const struct proto_cmd_coordinator_put *command,
                             struct fsm_outcome *outcome)
{
    const struct fsm_coordinator *known = find(fsm, command->name);
    if (command->name.length == 0 || command->key.length != FSM_CURVE_KEY_BYTES ||
        !bytes_starts_with(command->endpoint, BYTES_LITERAL("tcp://"))) {
        fsm_refuse(outcome, STATUS_INVALID, "a coordinator needs a name, a key and an endpoint, tcp://HOST:PORT");
        return false;
    }
    const struct fsm_member *member = fsm_member_of_key(fsm, command->key.data);
    const struct fsm_coordinator *holder = fsm_coordinator_of_key(fsm, command->key.data);
    if (member != NULL || (holder != NULL && holder != known)) {
        fsm_refuse(outcome, STATUS_EXISTS, "that key is %s's", member != NULL ? member->name : holder->name);
    } else if (known != NULL && holder == NULL) {
        fsm_refuse(outcome, STATUS_EXISTS,
                   "there is a coordinator %s already, with another key; if that is lost: shoal coordinator remove %s",
                   known->name, known->name);
    } else if (fsm_key_was_removed(fsm, command->key.data)) {
        fsm_refuse(outcome, STATUS_CONFLICT,
                   "that key was removed once, and a coordinator needs a new one: move its key file away");
    } else if (known == NULL && fsm->coordinators_count == FSM_COORDINATORS_MAX) {
        fsm_refuse(outcome, STATUS_LIMIT, "%d coordinators are the most", FSM_COORDINATORS_MAX);
    } else {
        return true;
    }
    return false;
}

void fsm_apply_coordinator_put(struct fsm *fsm, const struct proto_cmd_coordinator_put *command,
                               struct fsm_outcome *outcome)
{
    if (!fsm_may_put_coordinator(fsm, command, outcome) || find(fsm, command->name) != NULL) {
        return;
    }
    struct fsm_coordinator *to = &fsm->coordinators[fsm->coordinators_count++];
    *to = (struct fsm_coordinator){.raft_id = ++fsm->raft_ids, .awaited = true};
    FSM_SET(to->name, command->name);
    FSM_SET(to->endpoint, command->endpoint);
    crypto_z85_encode(to->key, command->key.data);
    touch(fsm);
}

void fsm_apply_coordinator_remove(struct fsm *fsm, const struct proto_cmd_coordinator_remove *command,
                                  struct fsm_outcome *outcome)
{
    const struct fsm_coordinator *one = find(fsm, command->name);
    size_t seated = 0;
    for (size_t i = 0; i < fsm->coordinators_count; i++) {
        seated += !fsm->coordinators[i].awaited;
    }
    if (one == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such coordinator");
        return;
    }
    if (!one->awaited && seated == 1) {
        fsm_refuse(outcome, STATUS_DENIED, "%s is the only coordinator: the cluster would have none", one->name);
        return;
    }
    uint8_t key[FSM_CURVE_KEY_BYTES];
    if (crypto_z85_decode(key, one->key) == STATUS_OK) {
        fsm_remember_removed(fsm, key, FSM_REVOKED);
    }
    const size_t at = (size_t)(one - fsm->coordinators);
    fsm->coordinators_count--;
    memmove(&fsm->coordinators[at], &fsm->coordinators[at + 1],
            (fsm->coordinators_count - at) * sizeof(*fsm->coordinators));
    touch(fsm);
}

void fsm_apply_coordinator_move(struct fsm *fsm, const struct proto_cmd_coordinator_move *command,
                                struct fsm_outcome *outcome)
{
    const struct fsm_coordinator *one = find(fsm, command->name);
    if (one == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such coordinator");
    } else if (!bytes_starts_with(command->endpoint, BYTES_LITERAL("tcp://"))) {
        fsm_refuse(outcome, STATUS_INVALID, "a coordinator needs an endpoint, tcp://HOST:PORT");
    } else {
        FSM_SET(fsm->coordinators[one - fsm->coordinators].endpoint, command->endpoint);
        touch(fsm);
    }
}

bool fsm_has_claim(const struct fsm_coordinator *coordinator)
{
    static const uint8_t none[sizeof(coordinator->claim)];
    return memcmp(coordinator->claim, none, sizeof(none)) != 0;
}

bool fsm_wants_seat(const struct fsm *fsm, const struct proto_cmd_coordinator_seat *command,
                    struct fsm_outcome *outcome)
{
    const struct fsm_coordinator *one =
        command->key.length == FSM_CURVE_KEY_BYTES ? fsm_coordinator_of_key(fsm, command->key.data) : NULL;
    *outcome = (struct fsm_outcome){.status = STATUS_OK, .index = fsm->index};
    if (one == NULL || command->claim.length != sizeof(one->claim)) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no coordinator has that key");
    } else if (!one->awaited && !bytes_equal(command->claim, bytes_of(one->claim, sizeof(one->claim)))) {
        fsm_refuse(
            outcome, STATUS_DENIED,
            "%s had a log, which is gone, and the others count on what was in it. Bring its state folder back; or "
            "replace it: `shoal coordinator remove %s`, move its key file away, and join anew",
            one->name, one->name);
    }
    return one != NULL && outcome->status == STATUS_OK && one->awaited;
}

void fsm_apply_coordinator_seat(struct fsm *fsm, const struct proto_cmd_coordinator_seat *command,
                                struct fsm_outcome *outcome)
{
    const uint64_t index = outcome->index;
    const bool is_wanted = fsm_wants_seat(fsm, command, outcome);
    const struct fsm_coordinator *known =
        outcome->status != STATUS_NOT_FOUND ? fsm_coordinator_of_key(fsm, command->key.data) : NULL;
    if (known != NULL && (is_wanted || !fsm_has_claim(known))) {
        struct fsm_coordinator *one = &fsm->coordinators[known - fsm->coordinators];
        *outcome = (struct fsm_outcome){.status = STATUS_OK};
        one->awaited = false;
        memcpy(one->claim, command->claim.data, sizeof(one->claim));
    }
    outcome->index = index;
    if (is_wanted) {
        touch(fsm); /* a claim alone concerns nobody else */
    }
}

/* ---- as messages have them --------------------------------------------------------------------------------------- */

struct proto_directory fsm_directory(const struct fsm *fsm, struct proto_view_coordinator *list)
{
    for (size_t i = 0; i < fsm->coordinators_count; i++) {
        const struct fsm_coordinator *from = &fsm->coordinators[i];
        list[i] = (struct proto_view_coordinator){
            .name = bytes_of_text(from->name),
            .endpoint = bytes_of_text(from->endpoint),
            .key = bytes_of_text(from->key),
            .raft_id = from->raft_id,
            .awaited = from->awaited,
            .claim = bytes_of(from->claim, fsm_has_claim(from) ? sizeof(from->claim) : 0)};
    }
    return (struct proto_directory){.incarnation = fsm->incarnation,
                                    .index = fsm->directory_index,
                                    .coordinators = list,
                                    .coordinators_count = fsm->coordinators_count};
}
