/* grammar/automaton/lock: a spin lock that yields, for sections of microseconds that few threads enter.
 *
 * The room makes no threads and waits for nothing; this only keeps callers' threads apart. */
#ifndef SHOAL_GRAMMAR_AUTOMATON_LOCK_H
#define SHOAL_GRAMMAR_AUTOMATON_LOCK_H

#include <sched.h>
#include <stdatomic.h>

struct lock {
    atomic_flag taken;
};

static inline void lock_init(struct lock *lock)
{
    atomic_flag_clear(&lock->taken);
}

static inline void lock_take(struct lock *lock)
{
    for (unsigned tries = 1; atomic_flag_test_and_set_explicit(&lock->taken, memory_order_acquire); tries++)
        if (tries % 64 == 0)
            sched_yield();
}

static inline void lock_give(struct lock *lock)
{
    atomic_flag_clear_explicit(&lock->taken, memory_order_release);
}

#endif
