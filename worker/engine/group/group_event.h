/* group_event: waiting for a change in memory that several processes or threads share: spin briefly, then sleep on a
 * futex.
 *
 * Who changes the state stores it with sequential consistency and calls group_event_notify; who waits looks between
 * group_event_prepare and group_event_sleep, so that no change is missed: either the notifier sees the sleeper, or the
 * sleeper sees the change. A waiter that was killed leaves a count behind which costs later notifiers a system call and
 * nothing else. Zeroed memory is an event that nobody waits for. Never fails. */
#ifndef SHOAL_WORKER_ENGINE_GROUP_GROUP_EVENT_H
#define SHOAL_WORKER_ENGINE_GROUP_GROUP_EVENT_H

#include <stdatomic.h>
#include <stdint.h>

enum { GROUP_EVENT_SPINS = 2000 };

struct group_event {
    _Alignas(64) _Atomic uint32_t sequence;
    _Atomic uint32_t sleepers;
};

void group_event_notify(struct group_event *event);
/* Announces a sleeper; the result goes to group_event_sleep, or to nobody when the state is there after all. */
uint32_t group_event_prepare(struct group_event *event);
void group_event_sleep(struct group_event *event, uint32_t sequence); /* may return early */
void group_event_done(struct group_event *event);                     /* ends what prepare began */

#endif
