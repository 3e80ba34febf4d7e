/* coordinator/control/members/voters: the next Raft membership change that brings the voters closer to the coordinators in the
 * state.
 *
 * Each step follows from the current membership, so a new leader continues where the last one stopped. The order
 * protects the quorum: remove former coordinators that are silent, add and promote new ones, remove the other former
 * ones, and remove the leader last, after it has transferred leadership. Pure. */
#ifndef SHOAL_COORDINATOR_CONTROL_MEMBERS_VOTERS_H
#define SHOAL_COORDINATOR_CONTROL_MEMBERS_VOTERS_H

#include "coordinator/state/fsm.h"

/* The log has as many members at most as the state has coordinators. */
enum { VOTERS_MAX = 2 * FSM_COORDINATORS_MAX };

struct voters_one {
    uint64_t raft_id;
    enum proto_seat_role role; /* in Raft; AWAITED: not a member */
    bool is_wanted;            /* the state has it */
    bool is_up;                /* set by the caller: the leader hears it */
};

struct voters {
    struct voters_one list[VOTERS_MAX]; /* in the log's order, then newcomers */
    size_t count;
    uint64_t self; /* the leader */
};

enum voters_step { VOTERS_REST, VOTERS_ASSIGN, VOTERS_HAND_ON };

struct voters_next {
    enum voters_step step;
    uint64_t raft_id;          /* of ASSIGN, like the next one */
    enum proto_seat_role role; /* AWAITED: remove it */
};

/* `voters` has the log's members already, with their roles. */
void voters_compare(struct voters *voters, const struct fsm *fsm);
struct voters_next voters_next(const struct voters *voters);
/* Whether a majority of those that would be left can be heard; CONFLICT, with what to do. */
MUST_CHECK enum status voters_check_remove(const struct voters *voters, const struct fsm *fsm, const char *name,
                                           struct error *error);

#endif
