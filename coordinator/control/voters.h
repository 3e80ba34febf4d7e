/* coordinator/control/voters: which change of the log's members comes next, until they are the coordinators that the state names.
 *
 * A leader asks again and again, so that its successor goes on where it ended. The order keeps a majority as safe as it can be:
 * first go those that are silent and no coordinators any more, then newcomers get the log and a vote, then those go that are
 * still there, and last the leader itself, after it has handed on. Pure. */
#ifndef SHOAL_COORDINATOR_CONTROL_VOTERS_H
#define SHOAL_COORDINATOR_CONTROL_VOTERS_H

#include "coordinator/state/fsm.h"

/* The log has as many members at most as the state has coordinators. */
enum { VOTERS_MAX = 2 * FSM_COORDINATORS_MAX };

struct voters_one {
    uint64_t raft_id;
    enum proto_seat_role role; /* in the log; AWAITED: it is no member */
    bool is_wanted;            /* the state has it */
    bool is_up;                /* the leader hears it; the caller's to say */
};

struct voters {
    struct voters_one list[VOTERS_MAX]; /* in the log's order, then newcomers */
    size_t count;
    uint64_t self; /* who leads */
};

enum voters_step { VOTERS_REST, VOTERS_ASSIGN, VOTERS_HAND_ON };

struct voters_next {
    enum voters_step step;
    uint64_t raft_id;          /* of ASSIGN, like the next one */
    enum proto_seat_role role; /* AWAITED: it goes */
};

/* `voters` has the log's members already, with their roles. */
void voters_compare(struct voters *voters, const struct fsm *fsm);
struct voters_next voters_next(const struct voters *voters);
/* Whether a majority of those that would be left can be heard; CONFLICT, with what to do. */
MUST_CHECK enum status voters_check_remove(const struct voters *voters, const struct fsm *fsm, const char *name,
                                           struct error *error);

#endif
