/* coordinator/dry_run: the leader's answer to "what would these commands do?"
 *
 *   a copy of the state ──▶ the commands ──▶ placement, until it has nothing to do ──▶ the same at each window of the week
 *
 * The state machine and placement are the real ones, so there is no second set of limits or rules. Only the nodes are imagined:
 * every engine loads equally long, and no stream keeps an old one alive. The forecast holds as long as the nodes stay as they are.
 * It changes neither argument. It can take seconds, so the shell runs it in a copy of the process. */
#ifndef SHOAL_COORDINATOR_DRY_RUN_DRY_RUN_H
#define SHOAL_COORDINATOR_DRY_RUN_DRY_RUN_H

#include "coordinator/control/control.h"

struct dry_run_question {
    const struct bytes *commands; /* of operators, each one entry of the log */
    size_t count;
    uint64_t time_s; /* since 1970 */
    /* Placement is given up once this says so, with a warning; the commands are always tried whole. NULL: never. */
    bool (*is_late)(const void *context);
    const void *context;
};

/* Appends the frame of a DRY_RUN. */
MUST_CHECK enum status dry_run(const struct fsm *fsm, const struct control *control,
                               const struct dry_run_question *question, struct buf *out);

#endif
