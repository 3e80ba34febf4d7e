/* coordinator/accounting/usage: answers who asks what was used: rows of the segments, then of the state, a page at a time.
 *
 * A page ends with a number at which the next one goes on: the place in the segments, and the serial of the last row that
 * was told from the state. Rows that leave the state for the segments between two pages are thus told once, and those that
 * are made then come with a later page. A page reads at most a few hundred KiB; it may have no rows. */
#ifndef SHOAL_COORDINATOR_ACCOUNTING_USAGE_H
#define SHOAL_COORDINATOR_ACCOUNTING_USAGE_H

#include "base/buf.h"
#include "coordinator/accounting/segments.h"
#include "coordinator/state/fsm.h"

enum { USAGE_PAGE_ROWS_MAX = 2048 };

MUST_CHECK enum status usage_answer(const struct fsm *fsm, struct segments *segments, const struct proto_usage_ask *ask,
                                    struct buf *out, struct error *error);

#endif
