/* blocking: see blocking.h. The thread starts with the first call. */
#include "base/os/blocking.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdatomic.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"

enum { WAITS = 5 }; /* a pause of the whole process uses up only one */

struct blocking {
    pthread_t thread;
    sem_t asked, done;
    void (*call)(void *context); /* NULL: the thread ends */
    void *context;
    atomic_bool is_running;
    bool has_thread;
};

static void *serve(void *context)
{
    struct blocking *blocking = context;
    for (;;) {
        while (sem_wait(&blocking->asked) != 0) {
        }
        if (blocking->call == NULL) {
            return NULL;
        }
        blocking->call(blocking->context);
        blocking->is_running = false;
        sem_post(&blocking->done);
    }
}

struct blocking *blocking_open(void)
{
    struct blocking *blocking = mem_new(struct blocking);
    CHECK(sem_init(&blocking->asked, 0, 0) == 0 && sem_init(&blocking->done, 0, 0) == 0);
    return blocking;
}

bool blocking_is_busy(struct blocking *blocking)
{
    return blocking->is_running;
}

/* `done` only wakes the caller: it may still count calls that ended late. */
static bool await_call(struct blocking *blocking)
{
    int timeouts = 0;
    do {
        const uint64_t until_us = clock_mono_us() + BLOCKING_WAIT_MS * 1000 / WAITS;
        const struct timespec until = {(time_t)(until_us / 1000000), (long)(until_us % 1000000 * 1000)};
        timeouts += sem_clockwait(&blocking->done, CLOCK_MONOTONIC, &until) != 0 && errno == ETIMEDOUT;
    } while (blocking->is_running && timeouts < WAITS);
    return !blocking->is_running;
}

bool blocking_call(struct blocking *blocking, void (*call)(void *context), void *context)
{
    if (atomic_exchange(&blocking->is_running, true)) {
        return false;
    }
    CHECK(blocking->has_thread || pthread_create(&blocking->thread, NULL, serve, blocking) == 0);
    blocking->has_thread = true;
    blocking->call = call;
    blocking->context = context;
    sem_post(&blocking->asked);
    return await_call(blocking);
}

void blocking_finish(struct blocking *blocking)
{
    while (blocking->is_running && !await_call(blocking)) {
    }
}

void blocking_close(struct blocking *blocking)
{
    if (blocking != NULL && blocking->has_thread) {
        blocking_finish(blocking);
        blocking->call = NULL;
        sem_post(&blocking->asked);
        CHECK(pthread_join(blocking->thread, NULL) == 0);
    }
    mem_free(blocking);
}
