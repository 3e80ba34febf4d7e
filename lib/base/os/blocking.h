/* blocking: calls that normally return at once, but hang for as long as their disk does.
 *
 * The call runs on a thread of its own, and the caller waits for at most BLOCKING_WAIT_MS. So it is synchronous while the disk
 * works. A call that takes longer goes on alone, and owns what it uses until blocking_is_busy says no. One caller at a time. */
#ifndef SHOAL_BASE_OS_BLOCKING_H
#define SHOAL_BASE_OS_BLOCKING_H

#include <stdbool.h>

enum { BLOCKING_WAIT_MS = 250 };

struct blocking;

struct blocking *blocking_open(void);
void blocking_close(struct blocking *blocking); /* waits for the last call; NULL: nothing */
bool blocking_is_busy(struct blocking *blocking);
/* False: it has not returned yet; or an earlier call has not, and this one was not made. */
bool blocking_call(struct blocking *blocking, void (*call)(void *context), void *context);
void blocking_finish(struct blocking *blocking); /* waits for the last call, however long it takes */

#endif
