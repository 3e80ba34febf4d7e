/* coordinator/accounting/usage: answers usage queries a page at a time: first the segments' rows, then the state's.
 *
 * A page ends with a cursor: the position in the segments, and the serial of the last row sent from the state. So a row
 * that moves to a segment between two pages is sent once, and new rows come on a later page. A page reads a few hundred
 * KiB at most, verifies about a MiB, and may have no rows. */
#ifndef SHOAL_COORDINATOR_ACCOUNTING_USAGE_H
#define SHOAL_COORDINATOR_ACCOUNTING_USAGE_H

#include "base/buf.h"
#include "coordinator/accounting/segments.h"
#include "coordinator/state/fsm.h"

enum { USAGE_PAGE_ROWS_MAX = 2048 };

MUST_CHECK enum status usage_answer(const struct fsm *fsm, struct segments *segments, const struct proto_usage_ask *ask,
                                    struct buf *out, struct error *error);

#endif
