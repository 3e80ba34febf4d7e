/* coordinator/webhook_paths: whoever knows a webhook's URL can post to it, so an operator that may not set one sees only its host.
 * Pure. */
#ifndef SHOAL_COORDINATOR_WEBHOOK_PATHS_H
#define SHOAL_COORDINATOR_WEBHOOK_PATHS_H

#include "coordinator/state/fsm.h"

/* Rewrites a FLEET or BUDGETS that goes to this operator, and leaves any other frame. After a failure it must not be sent. */
MUST_CHECK enum status webhook_paths_hide(const struct fsm *fsm, const char *who, struct buf *frame,
                                          struct error *error);

#endif
