/* log_queue: see log_queue.h. The thread writes one buffer while lines go into the other. */
#include "base/os/log_queue.h"

#include <inttypes.h>
#include <limits.h>
#include <pthread.h>
#include <signal.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/log.h"

enum { WAIT_US_MAX = 100000, WAIT_SHARE = 50, EXIT_WAIT_US = 1000000 };

static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t added = PTHREAD_COND_INITIALIZER, written = PTHREAD_COND_INITIALIZER;
static char buffers[2][LOG_QUEUE_BYTES];
static uint64_t filling, finished; /* numbers of buffers: the one that takes lines, and the first that is not written */
static uint64_t repaid_us;         /* when the waits so far will have been their share of the time */
static _Atomic size_t filled;
static _Atomic uint64_t dropped;
static bool is_started;
static _Thread_local bool is_writer;

static void drop(const char *lines, size_t length)
{
    for (size_t i = 0; i < length; i++) {
        if (lines[i] == '\n') {
            dropped++;
        }
    }
}

/* In pieces that a pipe takes whole, so that the lines of several processes don't mix. */
static bool write_out(const char *lines, size_t length)
{
    for (size_t at = 0, piece; at < length; at += piece) {
        piece = MIN_OF(length - at, (size_t)PIPE_BUF);
        const char *end = memrchr(lines + at, '\n', piece);
        piece = end != NULL ? (size_t)(end + 1 - (lines + at)) : piece;
        if (!file_write_all(STDERR_FILENO, bytes_of(lines + at, piece))) {
            drop(lines + at, length - at);
            return false;
        }
    }
    return true;
}

static void *serve(void *unused)
{
    is_writer = true;
    for (uint64_t told = 0;;) {
        pthread_mutex_lock(&lock);
        while (filled == 0) {
            pthread_cond_wait(&added, &lock); /* lint: allow own-thread: base lies below net */
        }
        const char *lines = buffers[filling++ % 2];
        const size_t length = filled;
        const uint64_t untold = dropped - told;
        filled = 0;
        pthread_mutex_unlock(&lock);
        if (write_out(lines, length) && untold > 0) {
            LOG_E("log", "lines_dropped", "count=%" PRIu64, untold);
            told += untold;
        }
        pthread_mutex_lock(&lock);
        finished++;
        pthread_mutex_unlock(&lock);
        pthread_cond_broadcast(&written);
    }
    return unused;
}

/* Under the lock. */
static void await_written(uint64_t until_us)
{
    const uint64_t end = filling + (filled > 0);
    const struct timespec until = {(time_t)(until_us / 1000000), (long)(until_us % 1000000 * 1000)};
    for (int late = 0; finished < end && late == 0;) {
        late = pthread_cond_clockwait(&written, &lock, CLOCK_MONOTONIC, &until); /* lint: allow own-thread: likewise */
    }
}

void log_queue_write(const char *lines, size_t length)
{
    if (!is_started || is_writer) {
        (void)write_out(lines, length);
        return;
    }
    pthread_mutex_lock(&lock);
    if (length > LOG_QUEUE_BYTES - filled) {
        drop(lines, length);
    } else {
        memcpy(buffers[filling % 2] + filled, lines, length);
        filled += length;
    }
    pthread_mutex_unlock(&lock);
    pthread_cond_signal(&added);
    pthread_mutex_lock(&lock);
    const uint64_t now_us = clock_mono_us();
    if (repaid_us < now_us + (uint64_t)WAIT_US_MAX / 2 * WAIT_SHARE) {
        await_written(now_us + WAIT_US_MAX / 2);
        repaid_us = MAX_OF(repaid_us, now_us) + MIN_OF(clock_mono_us() - now_us, (uint64_t)WAIT_US_MAX) * WAIT_SHARE;
    }
    pthread_mutex_unlock(&lock);
}

static void drain(void)
{
    if (is_started) {
        pthread_mutex_lock(&lock);
        await_written(clock_mono_us() + EXIT_WAIT_US);
        pthread_mutex_unlock(&lock);
    }
}

static void stop_in_child(void)
{
    is_started = false;
}

void log_queue_start(void)
{
    pthread_t thread;
    sigset_t all, before;
    sigfillset(&all);
    pthread_sigmask(SIG_SETMASK, &all, &before);
    is_started = true;
    CHECK(pthread_create(&thread, NULL, serve, NULL) == 0 && pthread_detach(thread) == 0);
    CHECK(pthread_atfork(NULL, NULL, stop_in_child) == 0 && atexit(drain) == 0);
    pthread_sigmask(SIG_SETMASK, &before, NULL);
    log_set_output(log_queue_write);
}

bool log_queue_has_room(void)
{
    return filled <= LOG_QUEUE_BYTES / 2;
}

uint64_t log_queue_dropped(void)
{
    return dropped;
}
