/* coordinator/accounting/limits: the leader's side of rate limits: routers report their quotas (shares), and get new
 * ones.
 *
 *   limit_ask ──▶ limits_answer ──▶ limit_answer, at once
 *
 * Each limit is allocated separately (sched/quota/deal.h). This is soft state, never in the log. A new leader raises no
 * quota until every router has reported, or the quotas of the silent ones have expired. If a router is lost in the same
 * minute as the leader, what it admitted is forgotten.
 *
 * A request that names a former leader may be stale, and its router may hold more by now. So the answer only repeats
 * its quotas; the router's next request names this leader. Pure: no clock, no socket. */
#ifndef SHOAL_COORDINATOR_ACCOUNTING_LIMITS_H
#define SHOAL_COORDINATOR_ACCOUNTING_LIMITS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "coordinator/state/fsm.h"

/* A leader that was cut off may go on allocating quotas for this long after its successor is elected. */
enum { LIMITS_SETTLED_US = 6500000 };

struct limits {
    bool leading;
    uint64_t term, since_us;
    size_t routers_expected; /* that the cluster has, */
    size_t routers_heard;    /* and that know this leader */
    uint64_t pass_us;        /* when to look for limits that nobody uses any more */
    uint64_t routers_numbered;
    struct fsm_table routers,
        deals; /* a router leaves after an hour of silence, a deal when nobody has a share of it */
};

/* Call when leadership is gained or lost. A zeroed struct is not leading. */
void limits_lead(struct limits *limits, bool leading, uint64_t term, size_t routers, uint64_t now_us);
void limits_free(struct limits *limits);

/* Appends a LIMIT_ANSWER. False: none is due, as the question is old, or meant for a newer leader. */
bool limits_answer(struct limits *limits, const struct fsm *fsm, const struct proto_limit_ask *ask, uint64_t now_us,
                   struct buf *out);

#endif
