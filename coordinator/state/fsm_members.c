/* coordinator/state/fsm_members.c: the commands about members: routers, nodes and operators, identified by their keys.
 *
 * Names are unique within a role, and keys across all roles. The coordinators' files list members, too: the leader adds
 * those that the log lacks, and such a member's key follows its file. A removed key is remembered, so that only an
 * operator, and no file, can add it again.
 *
 * A member rotates its own key, authenticated by the current one. Both keys are valid until its process has used the
 * new one and stopped using the old one.
 *
 * An ephemeral member expires when it has been silent for its time limit. Its key is not revoked and may join again. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "coordinator/state/fsm_rules.h"
#include "coordinator/state/fsm_view.h"
#include "proto/people.h"

static const struct {
    const char *name;
    size_t count_max;
} roles[] = {[PROTO_MEMBER_COORDINATOR] = {"coordinator", 0},
             [PROTO_MEMBER_ROUTER] = {"router", FSM_ROUTERS_MAX},
             [PROTO_MEMBER_NODE] = {"node", FSM_NODES_MAX},
             [PROTO_MEMBER_OPERATOR] = {"operator", FSM_OPERATORS_MAX}};

const char *fsm_role_name(enum proto_member_role role)
{
    CHECK((size_t)role < COUNT_OF(roles));
    return roles[role].name;
}

const char *fsm_member_name(const struct fsm_member *member)
{
    return member->name + strlen(roles[member->role].name) + 1;
}

/* Builds a name such as "node/n1". False for an empty name, and for coordinators, which have their own table. */
static bool name_of(uint64_t role, struct bytes name, char out[FSM_NAME_MAX + 1])
{
    if (role == PROTO_MEMBER_COORDINATOR || role >= COUNT_OF(roles) || name.length == 0) {
        return false;
    }
    snprintf(out, FSM_NAME_MAX + 1, "%s/%.*s", roles[role].name, (int)name.length, (const char *)name.data);
    return true;
}

static bool has_key(const uint8_t *key, const uint8_t other[FSM_CURVE_KEY_BYTES])
{
    return memcmp(key, other, FSM_CURVE_KEY_BYTES) == 0;
}

const struct fsm_member *fsm_member_of_key(const struct fsm *fsm, const uint8_t key[FSM_CURVE_KEY_BYTES])
{
    for (size_t i = 0; i < fsm->members.count; i++) {
        const struct fsm_member *member = FSM_AT(fsm->members, fsm_member, i);
        if (has_key(member->key, key) || (member->is_rotated && has_key(member->former_key, key))) {
            return member;
        }
    }
    return NULL;
}

size_t fsm_count_role(const struct fsm *fsm, enum proto_member_role role)
{
    size_t count = 0;
    for (size_t i = 0; i < fsm->members.count; i++) {
        count += FSM_AT(fsm->members, fsm_member, i)->role == role;
    }
    return count;
}

/* ---- keys that were taken away ----------------------------------------------------------------------------------- */

_Static_assert((int)FSM_CURVE_KEY_BYTES == (int)FSM_KEY_HASH_BYTES, "both are kept in a struct fsm_revoked");

bool fsm_key_was_removed(const struct fsm *fsm, const uint8_t key[FSM_CURVE_KEY_BYTES])
{
    return fsm_revoked_has(&fsm->removed_keys, bytes_of(key, FSM_CURVE_KEY_BYTES));
}

struct fsm_revoked_room fsm_removed_keys_room(const struct fsm *fsm)
{
    return fsm_revoked_room(fsm->level, FSM_REMOVED_KEYS_MAX, FSM_ROTATED_KEYS_MAX);
}

void fsm_remember_removed(struct fsm *fsm, const uint8_t key[FSM_CURVE_KEY_BYTES], enum fsm_secret_end end)
{
    fsm_revoked_make_newest(&fsm->removed_keys, bytes_of(key, FSM_CURVE_KEY_BYTES));
    fsm_revoked_add(&fsm->removed_keys, key, end, fsm_removed_keys_room(fsm));
}

static void remember_keys(struct fsm *fsm, const struct fsm_member *member)
{
    fsm_remember_removed(fsm, member->key, FSM_REVOKED);
    if (member->is_rotated) {
        fsm_remember_removed(fsm, member->former_key, FSM_REVOKED);
    }
}

/* ---- commands ---------------------------------------------------------------------------------------------------- */

/* A node chooses its name when it joins, and the operator's power program gets that as an argument. */
static bool is_host_name(const char *name)
{
    static const char allowed[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789.-_:";
    return name[strspn(name, allowed)] == '\0' && name[0] != '-' && name[0] != '.';
}

bool fsm_may_put_member(const struct fsm *fsm, const struct proto_member *from, bool replaces,
                        struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    if (from->key.length != FSM_CURVE_KEY_BYTES || !name_of(from->role, from->name, name)) {
        fsm_refuse(outcome, STATUS_INVALID, "a member needs a role, a name and a key; coordinators are none of these");
        return false;
    }
    const struct fsm_member *known = fsm_table_find(&fsm->members, name);
    const struct fsm_member *holder = fsm_member_of_key(fsm, from->key.data);
    const struct fsm_coordinator *coordinator = fsm_coordinator_of_key(fsm, from->key.data);
    const size_t count_max = roles[from->role].count_max;
    if (coordinator != NULL || (holder != NULL && holder != known)) {
        fsm_refuse(outcome, STATUS_EXISTS, "that key is %s%s's", coordinator != NULL ? "coordinator/" : "",
                   coordinator != NULL ? coordinator->name : holder->name);
    } else if (known != NULL && holder == NULL && !replaces && !(known->from_file && from->from_file)) {
        fsm_refuse(outcome, STATUS_EXISTS, "there is a %s already, with another key", name);
    } else if (from->from_file && fsm_key_was_removed(fsm, from->key.data)) {
        fsm_refuse(outcome, STATUS_CONFLICT, "the key of %s was removed", name);
    } else if (fsm->level >= 3 && known == NULL && from->role == PROTO_MEMBER_NODE && !from->from_file &&
               !is_host_name(name + strlen("node/"))) {
        fsm_refuse(outcome, STATUS_INVALID,
                   "a node's name must be a host name, such as gpu-1.example: give one with --name");
    } else if (known == NULL && fsm_count_role(fsm, (enum proto_member_role)from->role) >= count_max) {
        fsm_refuse(outcome, STATUS_LIMIT, "no room for %s: %zu are the most", name, count_max);
    } else {
        return true;
    }
    return false;
}

bool fsm_wants_member(const struct fsm *fsm, const struct proto_member *from)
{
    struct fsm_outcome outcome;
    return fsm_may_put_member(fsm, from, false, &outcome) && fsm_member_of_key(fsm, from->key.data) == NULL;
}

/* Engines let routers and operators in: all agents have to hear of those. */
static void touch_members(struct fsm *fsm, enum proto_member_role role)
{
    fsm->members_index = fsm->index;
    if (role != PROTO_MEMBER_NODE) {
        fsm_reassign_all(fsm);
    }
    if (role == PROTO_MEMBER_ROUTER && fsm->level >= 8) { /* the view has their number */
        fsm_touch(fsm);
    }
}

void fsm_put_member(struct fsm *fsm, const struct proto_member *from, bool replaces, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    if (!fsm_may_put_member(fsm, from, replaces, outcome) || !name_of(from->role, from->name, name)) {
        return;
    }
    const bool was_there = fsm_table_find(&fsm->members, name) != NULL;
    struct fsm_member *member = fsm_table_put(&fsm->members, name, sizeof(*member));
    member->role = (enum proto_member_role)from->role;
    member->from_file = from->from_file && (!was_there || member->from_file);
    if (!was_there && member->role == PROTO_MEMBER_OPERATOR) { /* a repeated put must not make an admin */
        member->access = PEOPLE_ACCESS_OF(from);
    }
    member->ephemeral_s = was_there ? member->ephemeral_s : from->ephemeral_s;
    if (was_there && fsm_member_of_key(fsm, from->key.data) == member) {
        return;
    }
    if (was_there) {
        remember_keys(fsm, member);
        member->is_rotated = false;
    }
    fsm_revoked_remove(&fsm->removed_keys, from->key);
    memcpy(member->key, from->key.data, sizeof(member->key));
    touch_members(fsm, member->role);
}

void fsm_apply_member_put(struct fsm *fsm, const struct proto_cmd_member_put *command, struct fsm_outcome *outcome)
{
    fsm_put_member(fsm, &command->member, command->replaces, outcome);
}

static bool is_last_admin(const struct fsm *fsm, const struct fsm_member *member)
{
    bool is = member->role == PROTO_MEMBER_OPERATOR && member->access == PROTO_ACCESS_ADMIN;
    for (size_t i = 0; i < fsm->members.count && is; i++) {
        const struct fsm_member *other = FSM_AT(fsm->members, fsm_member, i);
        is = other == member || other->role != PROTO_MEMBER_OPERATOR || other->access != PROTO_ACCESS_ADMIN;
    }
    return is;
}

/* The requesting admin stays an admin, which proves that somebody still has an admin's key. */
void fsm_apply_member_access(struct fsm *fsm, const struct proto_cmd_member_access *command,
                             const struct fsm_entry *entry, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    struct fsm_member *member =
        name_of(PROTO_MEMBER_OPERATOR, command->name, name) ? fsm_table_find(&fsm->members, name) : NULL;
    const bool demotes = PEOPLE_ACCESS_OF(command) != PROTO_ACCESS_ADMIN;
    if (member == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such operator");
    } else if (demotes && is_last_admin(fsm, member)) {
        fsm_refuse(outcome, STATUS_DENIED, "%s is the last admin: nobody could manage members any more", name);
    } else if (demotes && entry->who != NULL && strcmp(entry->who, fsm_member_name(member)) == 0) {
        fsm_refuse(outcome, STATUS_DENIED, "%s can't lower its own access: let another admin do it", name);
    } else {
        member->access = PEOPLE_ACCESS_OF(command);
        member->ephemeral_s = demotes ? member->ephemeral_s : 0; /* admins don't expire */
        fsm->members_index = fsm->index;
    }
}

static bool may_remove(const struct fsm *fsm, const struct fsm_member *member, const char *who,
                       struct fsm_outcome *outcome)
{
    const char *name = fsm_member_name(member);
    /* Replicas of a node that was removed as dead name it until they are placed elsewhere. */
    const bool may_hold = member->role == PROTO_MEMBER_NODE && (fsm->level < 2 || fsm_node(fsm, name) != NULL);
    for (size_t i = 0; may_hold && i < fsm->replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(fsm->replicas, fsm_replica, i);
        if (fsm_replica_is_on(replica, name)) {
            fsm_refuse(outcome, STATUS_BUSY, "%s is placed on %s", replica->name, name);
            return false;
        }
    }
    if (member->role == PROTO_MEMBER_OPERATOR && fsm_count_role(fsm, PROTO_MEMBER_OPERATOR) == 1) {
        fsm_refuse(outcome, STATUS_DENIED, "%s is the last operator: nobody could change anything any more", name);
        return false;
    }
    if (is_last_admin(fsm, member)) {
        fsm_refuse(outcome, STATUS_DENIED, "%s is the last admin: nobody could manage members any more", member->name);
        return false;
    }
    if (member->role == PROTO_MEMBER_OPERATOR && who != NULL && strcmp(who, name) == 0) {
        fsm_refuse(outcome, STATUS_DENIED, "%s can't remove itself: let another operator do it", name);
        return false;
    }
    return true;
}

void fsm_apply_member_remove(struct fsm *fsm, const struct proto_cmd_member_remove *command,
                             const struct fsm_entry *entry, struct fsm_outcome *outcome)
{
    char name[FSM_NAME_MAX + 1];
    const struct fsm_member *member =
        name_of(command->role, command->name, name) ? fsm_table_find(&fsm->members, name) : NULL;
    if (member == NULL) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no such member");
        return;
    }
    if (!may_remove(fsm, member, entry->who, outcome)) {
        return;
    }
    const enum proto_member_role role = member->role;
    if (role == PROTO_MEMBER_NODE && fsm_node(fsm, fsm_member_name(member)) != NULL) {
        fsm_table_remove(&fsm->nodes, fsm_member_name(member));
        fsm_touch(fsm);
    }
    remember_keys(fsm, member);
    fsm_table_remove(&fsm->members, name);
    touch_members(fsm, role);
}

/* What a router's ledgers hold stays held: only an operator knows that it spends no more. */
void fsm_apply_member_expire(struct fsm *fsm, const struct proto_cmd_member_expire *command,
                             struct fsm_outcome *outcome)
{
    const struct fsm_member *member =
        command->key.length == FSM_CURVE_KEY_BYTES ? fsm_member_of_key(fsm, command->key.data) : NULL;
    if (member == NULL || member->ephemeral_s == 0 || is_last_admin(fsm, member)) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no ephemeral member has that key");
        return;
    }
    const enum proto_member_role role = member->role;
    const char *name = fsm_member_name(member);
    if (role == PROTO_MEMBER_NODE && fsm_node(fsm, name) != NULL) {
        fsm_apply_node_remove(fsm, &(struct proto_cmd_node_remove){.name = bytes_of_text(name), .is_dead = true},
                              outcome);
    }
    fsm_table_remove(&fsm->members, member->name);
    touch_members(fsm, role);
}

/* ---- keys that change -------------------------------------------------------------------------------------------- */

static bool is_free(const struct fsm *fsm, const uint8_t key[FSM_CURVE_KEY_BYTES])
{
    return fsm_member_of_key(fsm, key) == NULL && fsm_coordinator_of_key(fsm, key) == NULL &&
           fsm_token_of_key(fsm, key) == NULL && !fsm_key_was_removed(fsm, key);
}

bool fsm_wants_rotation(const struct fsm *fsm, const struct proto_cmd_member_rotate *command,
                        struct fsm_outcome *outcome)
{
    const struct fsm_member *member =
        command->from.length == FSM_CURVE_KEY_BYTES ? fsm_member_of_key(fsm, command->from.data) : NULL;
    if (member == NULL || command->key.length != FSM_CURVE_KEY_BYTES) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "no member has that key");
        return false;
    }
    const bool asks_with_new = has_key(member->key, command->from.data);
    if (member->is_rotated && asks_with_new) {
        fsm_refuse(outcome, STATUS_BUSY, "%s has a new key, and its program has not changed over to it yet",
                   member->name);
    } else if (has_key(member->key, command->key.data) || has_key(command->from.data, command->key.data)) {
        *outcome = (struct fsm_outcome){.status = STATUS_OK, .index = fsm->index}; /* as it is */
    } else if (!is_free(fsm, command->key.data)) {
        fsm_refuse(outcome, STATUS_EXISTS, "the new key of %s is in use already, or was removed", member->name);
    } else {
        return true;
    }
    return false;
}

/* A member that still uses only its former key has lost the new one, or never began to use it. */
void fsm_apply_member_rotate(struct fsm *fsm, const struct proto_cmd_member_rotate *command,
                             struct fsm_outcome *outcome)
{
    if (!fsm_wants_rotation(fsm, command, outcome)) {
        return;
    }
    struct fsm_member *member = fsm_table_find(&fsm->members, fsm_member_of_key(fsm, command->from.data)->name);
    if (member->is_rotated) {
        fsm_remember_removed(fsm, member->key, FSM_ROTATED);
    } else {
        memcpy(member->former_key, member->key, sizeof(member->former_key));
        member->is_rotated = true;
    }
    memcpy(member->key, command->key.data, sizeof(member->key));
    touch_members(fsm, member->role);
}

void fsm_apply_member_settle(struct fsm *fsm, const struct proto_cmd_member_settle *command,
                             struct fsm_outcome *outcome)
{
    const struct fsm_member *found =
        command->key.length == FSM_CURVE_KEY_BYTES ? fsm_member_of_key(fsm, command->key.data) : NULL;
    if (found == NULL || has_key(found->key, command->key.data)) {
        fsm_refuse(outcome, STATUS_NOT_FOUND, "that is no member's former key");
        return;
    }
    struct fsm_member *member = fsm_table_find(&fsm->members, found->name);
    member->is_rotated = false;
    fsm_remember_removed(fsm, member->former_key, FSM_ROTATED);
    touch_members(fsm, member->role);
}

/* ---- snapshots --------------------------------------------------------------------------------------------------- */

bool fsm_member_take(struct fsm *fsm, const struct proto_member *from)
{
    char name[FSM_NAME_MAX + 1];
    if (from->key.length != FSM_CURVE_KEY_BYTES || !name_of(from->role, from->name, name) ||
        fsm_table_find(&fsm->members, name) != NULL ||
        fsm_count_role(fsm, (enum proto_member_role)from->role) >= roles[from->role].count_max) {
        return false;
    }
    struct fsm_member *member = fsm_table_put(&fsm->members, name, sizeof(*member));
    member->role = (enum proto_member_role)from->role;
    member->from_file = from->from_file;
    member->ephemeral_s = from->ephemeral_s;
    member->access = PEOPLE_ACCESS_OF(from);
    memcpy(member->key, from->key.data, sizeof(member->key));
    member->is_rotated = from->former_key.length == FSM_CURVE_KEY_BYTES;
    if (member->is_rotated) {
        memcpy(member->former_key, from->former_key.data, sizeof(member->former_key));
    }
    return true;
}

bool fsm_removed_key_take(struct fsm *fsm, const struct proto_removed_key *from)
{
    if (from->key.length != FSM_CURVE_KEY_BYTES) {
        return false;
    }
    fsm_remember_removed(fsm, from->key.data, from->was_rotated ? FSM_ROTATED : FSM_REVOKED);
    return true;
}

struct proto_member *fsm_members_told(const struct fsm *fsm, struct arena *arena)
{
    struct proto_member *list = fsm_view_room(arena, fsm->members.count, sizeof(*list));
    for (size_t i = 0; i < fsm->members.count; i++) {
        const struct fsm_member *from = FSM_AT(fsm->members, fsm_member, i);
        list[i] = (struct proto_member){
            .role = from->role,
            .name = bytes_of_text(fsm_member_name(from)),
            .key = bytes_of(from->key, sizeof(from->key)),
            .from_file = from->from_file,
            PEOPLE_ACCESS_FIELDS(from->access),
            .ephemeral_s = from->ephemeral_s,
            .former_key = from->is_rotated ? bytes_of(from->former_key, sizeof(from->former_key)) : (struct bytes){0}};
    }
    return list;
}

struct proto_removed_key *fsm_removed_keys_told(const struct fsm *fsm, struct arena *arena)
{
    const struct proto_revoked_secret *keys = fsm_revoked_told(&fsm->removed_keys, NULL, arena);
    struct proto_removed_key *list = fsm_view_room(arena, fsm->removed_keys.hashes.count, sizeof(*list));
    for (size_t i = 0; i < fsm->removed_keys.hashes.count; i++) {
        list[i] = (struct proto_removed_key){.key = keys[i].hash, .was_rotated = keys[i].was_rotated};
    }
    return list;
}

void fsm_members_free(struct fsm *fsm)
{
    fsm_table_free(&fsm->members);
    fsm_table_free(&fsm->tokens);
    fsm_revoked_free(&fsm->removed_keys);
}
