/* coordinator/accounting/limits: the leader's side of limits: what routers say of their shares, and what they get.
 *
 *   limit_ask ──▶ limits_answer ──▶ limit_answer, at once
 *
 * Each limit is dealt out by itself (sched/quota/deal.h). All this is soft state and never in the log. A new leader gives nobody
 * more than it says it has, until it has heard every router, or the shares of those that it has not heard have run out; what
 * a router let through that is silent by then, lost in the same minute as the leader, is forgotten.
 *
 * A question that names an older leader may have been on its way for long, and its router may hold more by now. So it gets
 * back what it says, and counts for nothing; the next one names this leader. Pure: no clock, no socket. */
#ifndef SHOAL_COORDINATOR_ACCOUNTING_LIMITS_H
#define SHOAL_COORDINATOR_ACCOUNTING_LIMITS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "coordinator/state/fsm.h"

/* A leader that was cut off may deal for so long beside the next one. */
enum { LIMITS_SETTLED_US = 6500000 };

struct limits {
    bool leading;
    uint64_t term, since_us;
    size_t routers_expected; /* that the cluster has, */
    size_t routers_heard;    /* and that know this leader */
    uint64_t pass_us;        /* when to look for limits that nobody uses any more */
    struct fsm_table routers, deals;
};

/* A new leader, or none any more. A zeroed struct does not lead. */
void limits_lead(struct limits *limits, bool leading, uint64_t term, size_t routers, uint64_t now_us);
void limits_free(struct limits *limits);

/* Appends a LIMIT_ANSWER. False: none is due, as the question is old, or meant for a newer leader. */
bool limits_answer(struct limits *limits, const struct fsm *fsm, const struct proto_limit_ask *ask, uint64_t now_us,
                   struct buf *out);

#endif
