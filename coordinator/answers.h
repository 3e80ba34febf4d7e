/* coordinator/answers: what askers get, made from applied and soft state: ASSIGN for agents, STATUS, NODES and MEMBERS
 * for operators, and CHANGES and PLACEMENTS for the web console.
 *
 * All append one encoded frame. Pure. */
#ifndef SHOAL_COORDINATOR_ANSWERS_H
#define SHOAL_COORDINATOR_ANSWERS_H

#include "base/buf.h"
#include "coordinator/accounting/purses.h"
#include "coordinator/control/control.h"
#include "coordinator/control/members/peers.h"
#include "coordinator/control/members/roster.h"
#include "coordinator/control/members/voters.h"
#include "coordinator/state/fsm.h"

/* Everything that the node shall run, as of the applied state, and whom its engines let in; roster: NULL: that isn't
 * told. */
MUST_CHECK enum status answer_assign(const struct fsm *fsm, const struct roster *roster, const char *node,
                                     struct buf *out, struct error *error);

struct answer_leader {
    const char *name;
    uint64_t term;
    /* Per coordinator in the fsm's order: whether the leader heard it lately (itself included). */
    const bool *coordinator_up;
    const struct roster *roster; /* NULL: which routers there should be isn't told */
    const struct peers *peers;   /* NULL: nor are the coordinators' disks and warnings */
    const struct purses *purses; /* NULL: nor are the leases of silent routers */
    struct proto_name *refused_keys;
    size_t refused_keys_count;
    struct proto_issuer_fault *issuer_faults;
    size_t issuer_faults_count;
    const char *level_held_by; /* who keeps the format level from rising; NULL: nobody */
};
MUST_CHECK enum status answer_status(const struct fsm *fsm, const struct control *control,
                                     const struct answer_leader *leader, uint64_t request, uint64_t now_us,
                                     struct buf *out, struct error *error);
/* Adds the routers that are up and have labels. */
void answer_routers(const struct control *control, uint64_t now_us, struct arena *arena, struct proto_view_same *same);
/* Each node with what it has and what its preflight found. */
MUST_CHECK enum status answer_nodes(const struct fsm *fsm, const struct control *control, uint64_t request,
                                    uint64_t now_us, struct buf *out, struct error *error);
/* The same without the preflight, which is most of it. */
MUST_CHECK enum status answer_nodes_briefly(const struct fsm *fsm, const struct control *control, uint64_t request,
                                            uint64_t now_us, struct buf *out, struct error *error);
MUST_CHECK enum status answer_changes(const struct fsm *fsm, struct buf *out, struct error *error);
MUST_CHECK enum status answer_placements(const struct fsm *fsm, struct buf *out, struct error *error);
/* Everybody who may speak, and what the coordinators are to the log. */
MUST_CHECK enum status answer_members(const struct fsm *fsm, const struct roster *roster, const struct voters *voters,
                                      uint64_t request, struct buf *out, struct error *error);

#endif
