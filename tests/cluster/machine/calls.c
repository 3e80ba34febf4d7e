/* calls: time, chance, threads and locks, as simulated processes see them. CMakeLists.txt gives the linker a --wrap for each
 * WRAP in this folder. Mutexes stay real: no thread is interrupted while it holds one. */
#include <errno.h>
#include <pthread.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <unistd.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/log.h"
#include "base/os/blocking.h"
#include "tests/cluster/machine/os.h"
#include "tests/cluster/machine/wrap.h"
#include "tests/cluster/retries.h"
#include "tests/cluster/verdict.h"
#include "worker/proxy/proxy_state.h"

enum { DESCRIPTORS_MAX = 1 << 14, CORES = 2 };

static const uint64_t wall_start_us = 1801440000 * OS_SECOND - OS_MIDNIGHT_US;
static const struct os_process *lockers[DESCRIPTORS_MAX];

static uint64_t us_of(const struct timespec *time)
{
    return (uint64_t)time->tv_sec * OS_SECOND + (uint64_t)time->tv_nsec / 1000;
}

static uint64_t wall_us(void)
{
    return wall_start_us + os.now_us + (uint64_t)(os.current != NULL ? os.current->host->wall_ahead_us : 0);
}

WRAP(int, clock_gettime, clockid_t clock, struct timespec *out)
{
    const uint64_t us = clock == CLOCK_MONOTONIC ? os.now_us : clock == CLOCK_REALTIME ? wall_us() : 0;
    *out = (struct timespec){.tv_sec = (time_t)(us / OS_SECOND), .tv_nsec = (long)(us % OS_SECOND) * 1000};
    return 0;
}

WRAP(time_t, time, time_t *out)
{
    CHECK(out == NULL);
    return (time_t)(wall_us() / OS_SECOND);
}

WRAP(int, nanosleep, const struct timespec *pause, struct timespec *left)
{
    os_wait(NULL, os.now_us + us_of(pause));
    return 0;
}

WRAP(ssize_t, getrandom, void *out, size_t length, unsigned flags)
{
    for (size_t i = 0; i < length; i++) {
        ((uint8_t *)out)[i] = (uint8_t)rng_u64(&os.rng);
    }
    return (ssize_t)length;
}

WRAP(void, randombytes_buf, void *out, size_t length)
{
    (void)__wrap_getrandom(out, length, 0);
}

WRAP(void, crypto_curve_keypair, uint8_t *public_key, uint8_t *secret_key)
{
    crypto_random(secret_key, CURVE_KEY_BYTES);
    crypto_curve_public(public_key, secret_key);
}

/* A simulated thread would lower the priority of the whole simulation. */
WRAP(int, nice, int increment)
{
    return 0;
}

WRAP(int, getloadavg, double *loads, int count)
{
    return -1;
}

WRAP(long, sysconf, int name)
{
    return name == _SC_NPROCESSORS_ONLN ? CORES : __real_sysconf(name);
}

/* ---- threads ---- */

WRAP(int, pthread_create, pthread_t *thread, const pthread_attr_t *attributes, void *(*run)(void *), void *argument)
{
    *thread = (pthread_t)os_start_thread(run, argument);
    return 0;
}

WRAP(int, pthread_detach, pthread_t thread)
{
    return 0;
}

WRAP(int, pthread_join, pthread_t thread, void **result)
{
    while (!os_thread_has_ended((void *)thread)) {
        if (!os_yield_loop()) {
            os_wait((void *)thread, OS_NEVER);
        }
    }
    return 0;
}

static int await(pthread_cond_t *condition, pthread_mutex_t *mutex, uint64_t deadline_us)
{
    pthread_mutex_unlock(mutex);
    if (!os_yield_loop()) {
        os_wait(condition, deadline_us);
    }
    pthread_mutex_lock(mutex);
    return os.now_us >= deadline_us ? ETIMEDOUT : 0;
}

WRAP(int, pthread_cond_wait, pthread_cond_t *condition, pthread_mutex_t *mutex)
{
    return await(condition, mutex, OS_NEVER);
}

WRAP(int, pthread_cond_timedwait, pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *until)
{
    return await(condition, mutex, us_of(until)); /* all of shoal's use the monotonic clock */
}

WRAP(int, pthread_cond_broadcast, pthread_cond_t *condition)
{
    os_notify(condition);
    return 0;
}

WRAP(int, pthread_cond_signal, pthread_cond_t *condition)
{
    return __wrap_pthread_cond_broadcast(condition);
}

/* ---- processes and files ---- */

/* An agent knows its engines by it. The other programs look into /proc with theirs. */
WRAP(pid_t, getpid, void)
{
    return os.current != NULL && os_is(os.current, "shoal-engine") ? os.current->pid : __real_getpid();
}

/* A coordinator then writes its snapshots itself. */
WRAP(pid_t, fork, void)
{
    errno = EAGAIN;
    return os.current == NULL ? __real_fork() : -1;
}

WRAP(void, _exit, int status)
{
    PROMISE("alive", os.current == NULL, "%s on %s gave up", os.current->argv[0], os.current->host->name);
    __real__exit(status);
}

/* Routers use it only for uploads and results. Their small records still fit, which is the harder case. */
WRAP(ssize_t, pwrite, int fd, const void *data, size_t length, off_t offset)
{
    if (os.current != NULL && os.current->host->full_us != 0) {
        errno = ENOSPC;
        return -1;
    }
    return __real_pwrite(fd, data, length, offset);
}

WRAP(enum status, file_write_atomic, const char *path, struct bytes data, unsigned mode, struct error *error)
{
    if (strstr(path, "/proc/") == path) { /* a server's settings, by way of a simulated process ID */
        return STATUS_OK;
    }
    const bool is_full = os.current != NULL && os.current->host->full_us != 0 && os_is(os.current, "shoal-worker");
    return is_full ? error_set(error, STATUS_IO, "%s: %s", path, strerror(ENOSPC))
                   : __real_file_write_atomic(path, data, mode, error);
}

WRAP(int, fsync, int fd)
{
    return 0;
}

WRAP(char *, getenv, const char *name)
{
    static char boot[16];
    if (os.current == NULL || strcmp(name, "SHOAL_BOOT_ID") != 0) {
        return __real_getenv(name);
    }
    snprintf(boot, sizeof(boot), "%u", os.current->host->boots);
    return boot;
}

WRAP(int, fdatasync, int fd)
{
    if (os.sync_us != 0 && os.current != NULL && os_is(os.current, "shoal-coordinator") && !os_is_loop()) {
        os_wait(NULL, os.now_us + os.sync_us / 2 + os_below(os.sync_us));
    }
    return 0;
}

WRAP(int, flock, int fd, int operation)
{
    CHECK(fd >= 0 && fd < DESCRIPTORS_MAX);
    lockers[fd] = os.current;
    return __real_flock(fd, operation);
}

void calls_forget(const struct os_process *process)
{
    for (int fd = 0; fd < DESCRIPTORS_MAX; fd++) {
        if (lockers[fd] == process) {
            (void)__real_flock(fd, LOCK_UN);
        }
    }
}

WRAP(void, log_event, enum log_level level, const char *room, const char *event, const char *format, ...)
{
    const bool is_retry = strcmp(event, "resubmit") == 0;
    const bool is_failure = strcmp(event, "request_failed") == 0;
    if (level == LOG_ERROR || is_retry || is_failure || ((os.is_loud || os.never != NULL) && level != LOG_DEBUG)) {
        char text[1024];
        va_list args;
        va_start(args, format);
        (void)vsnprintf(text, sizeof(text), format, args);
        va_end(args);
        os_log("%s %s %s", room, event, text);
        if (is_retry) {
            retries_note(text);
        } else if (is_failure) {
            retries_note_failure(text);
        }
        PROMISE("alive", strstr(event, "unencodable") == NULL, "%s can't encode a message: %s", room, text);
        PROMISE("expected", os.never == NULL || strstr(text, os.never) == NULL, "%s logs %s %s", room, event, text);
    }
}

/* It sets a process's own state, and all simulated agents share one process. */
WRAP(void, model_folder_protect, const char *path)
{
    (void)path;
}

WRAP(void, log_queue_start, void)
{
}

static void check_cancel(void *subject, uint64_t closed_before)
{
    PROMISE("cancelled", os.current->closed_calls > closed_before, "a server on %s still computes a cancelled stream",
            os.current->host->name);
}

/* The proxy also closes calls to pause streams. This tells those from the ones that a router takes away. */
WRAP(void, proxy_cancel, struct proxy *proxy, uint64_t handle, uint64_t now_us)
{
    const struct entry *entry = map_get_u64(&proxy->by_handle, handle);
    if (entry != NULL && entry->call != 0) {
        os_after(os.current, 0, check_cancel, NULL, os.current->closed_calls);
    }
    os.current->cancelled_us = os.now_us;
    __real_proxy_cancel(proxy, handle, now_us);
}

/* No simulated disk hangs. */
WRAP(bool, blocking_call, struct blocking *blocking, void (*call)(void *context), void *context)
{
    call(context);
    return true;
}
