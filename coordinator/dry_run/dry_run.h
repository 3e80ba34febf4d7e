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

/* Appends the frame of a DRY_RUN. `commands` are operators' commands, each one entry of the log. */
MUST_CHECK enum status dry_run(const struct fsm *fsm, const struct control *control, uint64_t time_s,
                               const struct bytes *commands, size_t count, struct buf *out);

#endif
