/* background: one lock guards both lists and both flags, and is never held during a callback. */
#include "net/background.h"

#include <pthread.h>
#include <time.h>

#include "base/mem.h"
#include "net/loop.h"

struct background {
    struct background_config config;
    struct loop_wake wake;
    pthread_t thread;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    struct list waiting, done;
    bool is_due, is_closing;
};

static struct list *pop(struct list *jobs)
{
    struct list *job = list_first(jobs);
    if (job != NULL)
        list_remove(job);
    return job;
}

/* Under the lock. */
static void wait_for(struct background *background, const bool *flag, uint64_t wait_us)
{
    struct timespec until;
    CHECK(clock_gettime(CLOCK_MONOTONIC, &until) == 0);
    const uint64_t fraction_ns = (uint64_t)until.tv_nsec + wait_us % 1000000 * 1000;
    until.tv_sec += (time_t)(wait_us / 1000000 + fraction_ns / 1000000000);
    until.tv_nsec = (long)(fraction_ns % 1000000000);
    for (int result = 0; result == 0 && !*flag;) {
        result = wait_us == BACKGROUND_NEVER ? pthread_cond_wait(&background->changed, &background->lock)
                                             : pthread_cond_timedwait(&background->changed, &background->lock, &until);
    }
}

static void *run_rounds(void *context)
{
    struct background *background = context;
    const struct background_config *config = &background->config;
    uint64_t wait_us = 0;
    for (bool is_last = false; !is_last;) {
        struct list jobs;
        pthread_mutex_lock(&background->lock);
        wait_for(background, &background->is_due, wait_us);
        background->is_due = false;
        is_last = background->is_closing;
        list_insert_before(&background->waiting, &jobs); /* as the new head of all that wait */
        list_remove(&background->waiting);
        pthread_mutex_unlock(&background->lock);
        for (struct list *job; (job = pop(&jobs)) != NULL;) {
            config->run(config->context, job);
            if (config->done != NULL) {
                pthread_mutex_lock(&background->lock);
                list_push_back(&background->done, job);
                pthread_mutex_unlock(&background->lock);
                loop_wake_send(&background->wake);
            }
        }
        wait_us = config->tick != NULL ? config->tick(config->context) : BACKGROUND_NEVER;
    }
    return NULL;
}

/* One job for each turn of the loop, since it may lead to the next at once. */
static void on_woken(struct loop_wake *wake)
{
    struct background *background = wake->context;
    pthread_mutex_lock(&background->lock);
    struct list *job = pop(&background->done);
    if (!list_empty(&background->done))
        loop_wake_send(wake);
    pthread_mutex_unlock(&background->lock);
    if (job != NULL)
        background->config.done(background->config.context, job);
}

struct background *background_open(const struct background_config *config)
{
    struct background *background = mem_new(struct background);
    background->config = *config;
    list_init(&background->waiting);
    list_init(&background->done);
    if (config->done != NULL)
        loop_wake_init(config->loop, &background->wake, background, on_woken);
    pthread_condattr_t monotonic;
    CHECK(pthread_condattr_init(&monotonic) == 0 && pthread_condattr_setclock(&monotonic, CLOCK_MONOTONIC) == 0);
    CHECK(pthread_mutex_init(&background->lock, NULL) == 0 && pthread_cond_init(&background->changed, &monotonic) == 0);
    CHECK(pthread_create(&background->thread, NULL, run_rounds, background) == 0);
    pthread_condattr_destroy(&monotonic);
    return background;
}

static void ask_for_round(struct background *background, struct list *job, bool is_last)
{
    pthread_mutex_lock(&background->lock);
    if (job != NULL)
        list_push_back(&background->waiting, job);
    background->is_due = true;
    background->is_closing |= is_last;
    pthread_cond_signal(&background->changed);
    pthread_mutex_unlock(&background->lock);
}

void background_add(struct background *background, struct list *job)
{
    ask_for_round(background, job, false);
}

void background_wake(struct background *background)
{
    ask_for_round(background, NULL, false);
}

void background_pause(struct background *background, uint64_t pause_us)
{
    pthread_mutex_lock(&background->lock);
    wait_for(background, &background->is_closing, pause_us);
    pthread_mutex_unlock(&background->lock);
}

void background_close(struct background *background)
{
    ask_for_round(background, NULL, true);
    CHECK(pthread_join(background->thread, NULL) == 0);
    pthread_cond_destroy(&background->changed);
    pthread_mutex_destroy(&background->lock);
    if (background->config.done != NULL) {
        loop_wake_close(&background->wake);
        loop_release(background->config.loop, background, mem_free);
    } else {
        mem_free(background);
    }
}
