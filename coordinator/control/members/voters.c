/* coordinator/control/members/voters.c: see voters.h. */
#include "coordinator/control/members/voters.h"

#include <stdio.h>
#include <string.h>

static struct voters_one *find(struct voters *voters, uint64_t raft_id)
{
    for (size_t i = 0; i < voters->count; i++) {
        if (voters->list[i].raft_id == raft_id) {
            return &voters->list[i];
        }
    }
    return NULL;
}

void voters_compare(struct voters *voters, const struct fsm *fsm)
{
    for (size_t i = 0; i < fsm->coordinators_count; i++) {
        const struct fsm_coordinator *from = &fsm->coordinators[i];
        struct voters_one *one = find(voters, from->raft_id);
        if (one == NULL && !from->awaited && voters->count < VOTERS_MAX) {
            one = &voters->list[voters->count++];
            one->raft_id = from->raft_id;
        }
        if (one != NULL) {
            one->is_wanted = true;
        }
    }
}

static struct voters_next assign(const struct voters_one *one, enum proto_seat_role role)
{
    return (struct voters_next){VOTERS_ASSIGN, one->raft_id, role};
}

struct voters_next voters_next(const struct voters *voters)
{
    const struct voters_one *newcomer = NULL, *leaver = NULL;
    bool we_leave = false;
    for (size_t i = voters->count; i-- > 0;) {
        const struct voters_one *one = &voters->list[i];
        if (one->is_wanted) {
            newcomer = one->role != PROTO_SEAT_VOTER && one->is_up ? one : newcomer;
        } else if (one->raft_id == voters->self) {
            we_leave = true;
        } else if (leaver == NULL || leaver->is_up) {
            leaver = one;
        }
    }
    if (leaver != NULL && !leaver->is_up) {
        return assign(leaver, PROTO_SEAT_AWAITED);
    }
    if (newcomer != NULL) {
        return assign(newcomer, newcomer->role + 1);
    }
    if (leaver != NULL) {
        return assign(leaver, PROTO_SEAT_AWAITED);
    }
    return (struct voters_next){.step = we_leave ? VOTERS_HAND_ON : VOTERS_REST};
}

enum status voters_check_remove(const struct voters *voters, const struct fsm *fsm, const char *name,
                                struct error *error)
{
    uint64_t raft_id = 0;
    size_t left = 0, up = 0;
    for (size_t i = 0; i < fsm->coordinators_count; i++) {
        if (strcmp(fsm->coordinators[i].name, name) == 0) {
            raft_id = fsm->coordinators[i].raft_id;
        }
    }
    for (size_t i = 0; i < voters->count; i++) {
        const struct voters_one *one = &voters->list[i];
        const bool stays = one->raft_id != raft_id && one->role == PROTO_SEAT_VOTER && one->is_wanted;
        left += stays;
        up += stays && (one->is_up || one->raft_id == voters->self);
    }
    if (raft_id == 0 || up > left / 2 || left == 0) {
        return STATUS_OK; /* unknown, or the last one: the state says so */
    }
    return error_set(error, STATUS_CONFLICT,
                     "without %s, only %zu of %zu coordinators would be up, which is not a quorum: no changes could be "
                     "made. Start a silent coordinator first, or add another one",
                     name, up, left);
}
