/* waiting: see waiting.h. */
#include "cli/common/waiting.h"

#include <pthread.h>
#include <signal.h>
#include <stdbool.h>
#include <stdio.h>
#include <time.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/os/terminal.h"

enum { FIRST_MS = 500, COLUMNS_MAX = 60, FEW_TOKENS = 200 };

struct waiting {
    pthread_t thread;
    pthread_mutex_t lock;
    pthread_cond_t ended;
    size_t tokens;
    bool is_over; /* under the lock */
};

/* Two digits are as much as is known: 3187 is 3,200. */
static uint64_t round_off(uint64_t tokens)
{
    uint64_t unit = 1;
    while (tokens / unit >= 100)
        unit *= 10;
    return (tokens + unit / 2) / unit * unit;
}

void waiting_text(size_t tokens, uint64_t seconds, char out[WAITING_TEXT_BYTES])
{
    char time[32] = "";
    const unsigned long long about = round_off(MIN_OF(tokens, 999000000U));
    if (seconds > 0)
        snprintf(time, sizeof(time), " %llu s", (unsigned long long)seconds);
    if (about < FEW_TOKENS)
        snprintf(out, WAITING_TEXT_BYTES, "waiting …%s", time);
    else if (about < 1000)
        snprintf(out, WAITING_TEXT_BYTES, "reading about %llu tokens …%s", about, time);
    else if (about < 1000000)
        snprintf(out, WAITING_TEXT_BYTES, "reading about %llu,%03llu tokens …%s", about / 1000, about % 1000, time);
    else
        snprintf(out, WAITING_TEXT_BYTES, "reading about %.1f million tokens …%s", (double)about / 1e6, time);
}

/* Blanks do it on every terminal. */
static void erase(void)
{
    printf("\r%*s\r", COLUMNS_MAX, "");
    fflush(stdout);
}

static void *run(void *context)
{
    struct waiting *waiting = context;
    struct timespec next;
    bool is_shown = false;
    (void)clock_gettime(CLOCK_MONOTONIC, &next);
    next.tv_nsec += FIRST_MS * 1000000L;
    next.tv_sec += next.tv_nsec / 1000000000;
    next.tv_nsec %= 1000000000;
    pthread_mutex_lock(&waiting->lock);
    for (uint64_t seconds = 0; !waiting->is_over;) {
        if (pthread_cond_timedwait(&waiting->ended, &waiting->lock, &next) == 0)
            continue; /* it is over, or nothing happened */
        char text[WAITING_TEXT_BYTES];
        waiting_text(waiting->tokens, seconds++, text);
        printf("\r%s", text);
        fflush(stdout);
        is_shown = true;
        next.tv_sec++;
    }
    pthread_mutex_unlock(&waiting->lock);
    if (is_shown)
        erase();
    return NULL;
}

struct waiting *waiting_begin(size_t tokens)
{
    if (terminal_columns(stdout, 0) <= COLUMNS_MAX)
        return NULL;
    struct waiting *waiting = mem_new(struct waiting);
    pthread_condattr_t monotonic;
    sigset_t all, before;
    waiting->tokens = tokens;
    CHECK(pthread_condattr_init(&monotonic) == 0 && pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC) == 0);
    CHECK(pthread_mutex_init(&waiting->lock, NULL) == 0 && pthread_cond_init(&waiting->ended, &monotonic) == 0);
    pthread_condattr_destroy(&monotonic);
    sigfillset(&all);
    CHECK(pthread_sigmask(SIG_SETMASK, &all, &before) == 0);
    CHECK(pthread_create(&waiting->thread, NULL, run, waiting) == 0);
    CHECK(pthread_sigmask(SIG_SETMASK, &before, NULL) == 0);
    return waiting;
}

void waiting_end(struct waiting *waiting)
{
    if (waiting == NULL)
        return;
    pthread_mutex_lock(&waiting->lock);
    waiting->is_over = true;
    pthread_cond_signal(&waiting->ended);
    pthread_mutex_unlock(&waiting->lock);
    CHECK(pthread_join(waiting->thread, NULL) == 0);
    pthread_cond_destroy(&waiting->ended);
    pthread_mutex_destroy(&waiting->lock);
    mem_free(waiting);
}
