/* group_event: see group_event.h. The futex is not private: the memory may be a mapping of several processes. */
#include "worker/engine/group/group_event.h"

#include <linux/futex.h>
#include <stddef.h>
#include <sys/syscall.h>
#include <unistd.h>

void group_event_notify(struct group_event *event)
{
    if (atomic_load(&event->sleepers) == 0)
        return;
    atomic_fetch_add(&event->sequence, 1);
    syscall(SYS_futex, &event->sequence, FUTEX_WAKE, INT32_MAX, NULL, NULL, 0);
}

uint32_t group_event_prepare(struct group_event *event)
{
    atomic_fetch_add(&event->sleepers, 1);
    return atomic_load(&event->sequence);
}

void group_event_sleep(struct group_event *event, uint32_t sequence)
{
    syscall(SYS_futex, &event->sequence, FUTEX_WAIT, sequence, NULL, NULL, 0);
}

void group_event_done(struct group_event *event)
{
    atomic_fetch_sub(&event->sleepers, 1);
}
