/* coordinator/control/members/roster.c: see roster.h. */
#include "coordinator/control/members/roster.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"
#include "proto/people.h"

void roster_free(struct roster *roster)
{
    mem_free(roster->seeds);
    mem_free(roster->list);
    *roster = (struct roster){0};
}

static void fill(struct roster_member *to, enum proto_member_role role, const char *name,
                 const uint8_t key[FSM_CURVE_KEY_BYTES])
{
    *to = (struct roster_member){.role = role};
    snprintf(to->name, sizeof(to->name), "%s", name);
    memcpy(to->key, key, sizeof(to->key));
}

void roster_add_seed(struct roster *roster, enum proto_member_role role, const char *name,
                     const uint8_t key[FSM_CURVE_KEY_BYTES])
{
    ARRAY_RESERVE(roster->seeds, roster->seeds_capacity, roster->seeds_count + 1);
    fill(&roster->seeds[roster->seeds_count++], role, name, key);
}

struct proto_member roster_told(const struct roster_member *member)
{
    return (struct proto_member){.role = member->role,
                                 PEOPLE_ACCESS_FIELDS(member->access),
                                 .ephemeral_s = member->ephemeral_s,
                                 .name = bytes_of_text(member->name),
                                 .key = bytes_of(member->key, sizeof(member->key)),
                                 .former_key = member->is_rotated && !member->is_former
                                                   ? bytes_of(member->former_key, sizeof(member->former_key))
                                                   : (struct bytes){0}};
}

static int compare(const void *a, const void *b)
{
    const struct roster_member *left = a, *right = b;
    return memcmp(left->key, right->key, sizeof(left->key));
}

static void add_logged(struct roster *roster, const struct fsm_member *from, bool is_former)
{
    struct roster_member *to = &roster->list[roster->count++];
    fill(to, from->role, fsm_member_name(from), is_former ? from->former_key : from->key);
    to->is_logged = true;
    to->access = from->access;
    to->ephemeral_s = from->ephemeral_s;
    to->is_unlisted =
        from->from_file && !is_former && roster->seeds_count > 0; /* `shoal join` writes a file without any */
    to->is_rotated = from->is_rotated;
    to->is_former = is_former;
    memcpy(to->former_key, from->former_key, sizeof(to->former_key));
}

static void remember_heard(struct roster *roster, const struct roster *before)
{
    for (size_t i = 0; i < roster->count; i++) {
        const struct roster_member *known = roster_find(before, roster->list[i].key);
        roster->list[i].heard_us = known != NULL ? known->heard_us : 0;
        roster->list[i].listed_us = known != NULL ? known->listed_us : 0;
        roster->list[i].clock_s = known != NULL ? known->clock_s : 0;
        roster->list[i].clock_us = known != NULL ? known->clock_us : 0;
        roster->list[i].level_told = known != NULL ? known->level_told : 0;
        roster->list[i].is_leaving = known != NULL && known->is_leaving;
    }
}

static bool has_seed(const struct roster *roster, const struct roster_member *member)
{
    for (size_t i = 0; i < roster->seeds_count; i++) {
        if (roster->seeds[i].role == member->role && strcmp(roster->seeds[i].name, member->name) == 0) {
            return true;
        }
    }
    return false;
}

void roster_follow(struct roster *roster, const struct fsm *fsm)
{
    const struct roster before = {.list = roster->list, .count = roster->count};
    roster->list = mem_new_array(struct roster_member, 2 * fsm->members.count + roster->seeds_count + 1);
    roster->count = 0;
    for (size_t i = 0; i < fsm->members.count; i++) {
        const struct fsm_member *from = FSM_AT(fsm->members, fsm_member, i);
        add_logged(roster, from, false);
        if (from->is_rotated) {
            add_logged(roster, from, true);
        }
    }
    const size_t logged = roster->count;
    qsort(roster->list, logged, sizeof(*roster->list), compare);
    for (size_t i = 0; i < roster->seeds_count; i++) {
        const struct roster_member *seed = &roster->seeds[i];
        struct roster_member *known = bsearch(seed, roster->list, logged, sizeof(*seed), compare); /* most of them */
        struct proto_member asked = roster_told(seed);
        asked.from_file = true;
        if (known != NULL) {
            known->is_unlisted = false;
        } else if (fsm->level == 0 || fsm_wants_member(fsm, &asked)) {
            roster->list[roster->count++] = *seed;
        }
    }
    for (size_t i = 0; i < logged; i++) { /* the file may have it with another key */
        roster->list[i].is_unlisted = roster->list[i].is_unlisted && !has_seed(roster, &roster->list[i]);
    }
    qsort(roster->list, roster->count, sizeof(*roster->list), compare);
    remember_heard(roster, &before);
    mem_free(before.list);
}

void roster_warn(const struct roster *roster, char *out, size_t out_size)
{
    const struct roster_member *first = NULL;
    size_t count = 0;
    for (size_t i = 0; i < roster->count; i++) {
        first = first == NULL && roster->list[i].is_unlisted ? &roster->list[i] : first;
        count += roster->list[i].is_unlisted;
    }
    out[0] = '\0';
    if (first != NULL) {
        char more[64] = "";
        const char *role = fsm_role_name(first->role);
        if (count > 1) {
            (void)snprintf(more, sizeof(more), ". Its log names %zu more", count - 1);
        }
        (void)snprintf(out, out_size,
                       "its members.json no longer lists %s/%s, which is still a member: `shoal member remove %s/%s` "
                       "removes it%s",
                       role, first->name, role, first->name, more);
    }
}

void roster_hear(struct roster *roster, const uint8_t key[FSM_CURVE_KEY_BYTES], uint64_t now_us)
{
    const struct roster_member *member = roster_find(roster, key);
    if (member != NULL) {
        roster->list[member - roster->list].heard_us = now_us;
    }
}

void roster_hear_clock(struct roster *roster, const uint8_t key[FSM_CURVE_KEY_BYTES], uint64_t wall_s, uint64_t now_us)
{
    const struct roster_member *member = roster_find(roster, key);
    if (member != NULL) {
        roster->list[member - roster->list].clock_s = wall_s;
        roster->list[member - roster->list].clock_us = now_us;
    }
}

bool roster_hear_level(struct roster *roster, const uint8_t key[FSM_CURVE_KEY_BYTES], uint64_t level)
{
    const struct roster_member *member = roster_find(roster, key);
    if (member == NULL || member->level_told == 1 + level) {
        return false;
    }
    roster->list[member - roster->list].level_told = 1 + level;
    return true;
}

void roster_hear_leaving(struct roster *roster, const uint8_t key[FSM_CURVE_KEY_BYTES], bool is_leaving)
{
    const struct roster_member *member = roster_find(roster, key);
    if (member != NULL) {
        roster->list[member - roster->list].is_leaving = is_leaving;
    }
}

void roster_slept(struct roster *roster, uint64_t slept_us)
{
    for (size_t i = 0; i < roster->count; i++) {
        roster->list[i].heard_us += roster->list[i].heard_us > 0 ? slept_us : 0;
        roster->list[i].listed_us += roster->list[i].listed_us > 0 ? slept_us : 0;
    }
}

static bool is_silent(const struct roster_member *former, uint64_t since_us, uint64_t now_us)
{
    return now_us >= MAX_OF(former->heard_us, since_us) + ROSTER_SILENT_US;
}

const struct roster_member *roster_settled(const struct roster *roster, uint64_t since_us, uint64_t now_us)
{
    for (size_t i = 0; i < roster->count; i++) {
        const struct roster_member *member = &roster->list[i];
        if (member->is_rotated && !member->is_former && member->heard_us > 0) {
            const struct roster_member *former = roster_find(roster, member->former_key);
            if (former != NULL && is_silent(former, since_us, now_us)) {
                return former;
            }
        }
    }
    return NULL;
}

static bool is_excused(const struct fsm *fsm, const struct roster_member *member)
{
    const struct fsm_node *node = member->role == PROTO_MEMBER_NODE ? fsm_node(fsm, member->name) : NULL;
    return node != NULL && (node->sleep != PROTO_SLEEP_NONE || node->wish == PROTO_WISH_RESTING);
}

const struct roster_member *roster_expired(struct roster *roster, const struct fsm *fsm, uint64_t since_us,
                                           uint64_t now_us)
{
    const struct roster_member *expired = NULL;
    for (size_t i = 0; i < roster->count; i++) {
        struct roster_member *member = &roster->list[i];
        if (member->ephemeral_s == 0 || member->is_former) {
            continue;
        }
        member->listed_us = member->listed_us == 0 || is_excused(fsm, member) ? now_us : member->listed_us;
        const struct roster_member *former = member->is_rotated ? roster_find(roster, member->former_key) : NULL;
        const uint64_t heard_us = MAX_OF(member->heard_us, former != NULL ? former->heard_us : 0);
        const uint64_t known_us = MAX_OF(member->listed_us, since_us);
        const uint64_t silence_us = member->is_leaving ? ROSTER_LEFT_US : member->ephemeral_s * 1000000;
        if (expired == NULL && now_us >= MAX_OF(heard_us, known_us) + silence_us) {
            expired = member;
        }
    }
    return expired;
}

const struct roster_member *roster_find(const struct roster *roster, const uint8_t key[FSM_CURVE_KEY_BYTES])
{
    struct roster_member sought;
    memcpy(sought.key, key, sizeof(sought.key));
    return roster->count > 0 ? bsearch(&sought, roster->list, roster->count, sizeof(sought), compare) : NULL;
}
