/* coordinator/accounting/recount: a new budget counts its whole period, so the leader adds up what its owner has used in it.
 *
 * The state machine can't, since closed hours are only in the segments. It marks the budget as uncounted, whichever command has made it.
 * The leader reads the usage once for all such budgets, a page at each step, and proposes the sums. The budget serves meanwhile. A new
 * leader begins again. */
#ifndef SHOAL_COORDINATOR_ACCOUNTING_RECOUNT_H
#define SHOAL_COORDINATOR_ACCOUNTING_RECOUNT_H

#include "base/array.h"
#include "base/map.h"
#include "coordinator/accounting/segments.h"

enum { RECOUNT_BUDGETS_MAX = 2048 }; /* of one pass */

/* Zeroed at first. */
struct recount {
    ARRAY(struct proto_budget_usage) budgets; /* of the present pass; it owns their owners */
    struct map by_owner;                      /* the first of each owner's */
    struct proto_usage_ask ask;
    uint64_t idle_index; /* the state's wanted_index when no budget was uncounted */
};

void recount_free(struct recount *recount); /* leaves it zeroed */
/* True: `command` has a cmd_budgets_count. Don't step again while that is on its way. */
bool recount_step(struct recount *recount, const struct fsm *fsm, struct segments *segments, struct buf *command);

#endif
