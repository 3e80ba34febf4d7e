/* pulls: the link thread, its queues, and its life. See pulls.h. */
#include "worker/engine/links/pulls.h"

#include <stdio.h>
#include <sys/resource.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/log.h"
#include "base/mem.h"
#include "worker/engine/links/pulls_internal.h"

static const uint64_t WAIT_US = 20000, SAVING_WAIT_US = 1000, REST_AFTER_US = 2000000, REST_WAIT_US = 1000000;

void pulls_result_free(struct pulls_result *result)
{
    mem_free(result->blocks);
    mem_free(result->hashes);
    mem_free(result);
}

struct pulls_result *pulls_result_new(enum pulls_result_kind kind, uint64_t id)
{
    struct pulls_result *result = mem_new(struct pulls_result);
    result->kind = kind;
    result->id = id;
    return result;
}

void pulls_report(struct pulls *pulls, struct pulls_result *result)
{
    if (pulls->config.stage > 0) {
        pulls_send_report(pulls, result);
        pulls_result_free(result);
        return;
    }
    pthread_mutex_lock(&pulls->mutex);
    *pulls->results_end = result;
    pulls->results_end = &result->next;
    pthread_mutex_unlock(&pulls->mutex);
    pulls->config.notify(pulls->config.context);
}

void pulls_note_step(struct pulls *pulls, uint64_t step_us)
{
    atomic_store(&pulls->step_us, step_us);
}

struct pulls_result *pulls_receive(struct pulls *pulls)
{
    pthread_mutex_lock(&pulls->mutex);
    struct pulls_result *result = pulls->results;
    if (result != NULL) {
        pulls->results = result->next;
        if (pulls->results == NULL)
            pulls->results_end = &pulls->results;
    }
    pthread_mutex_unlock(&pulls->mutex);
    return result;
}

/* ── the thread ──────────────────────────────────────────────────────────────────────────────────────────────── */

void pulls_free_task(struct task *task)
{
    mem_free(task->hashes);
    mem_free(task->blocks);
    mem_free(task);
}

static void perform(struct pulls *pulls, const struct task *task)
{
    switch (task->kind) {
    case TASK_FETCH:
        fetch_begin(pulls, task);
        break;
    case TASK_CANCEL:
        fetch_cancel(pulls, task->id);
        break;
    case TASK_PINNED:
        lend_pinned(pulls, task);
        break;
    }
}

/* Under the mutex: whatever came since the last look. */
static struct task *take_tasks(struct pulls *pulls, bool *stopping)
{
    pthread_mutex_lock(&pulls->mutex);
    pulls_take_siblings(pulls);
    struct task *tasks = pulls->tasks;
    pulls->tasks = NULL;
    pulls->tasks_end = &pulls->tasks;
    *stopping = pulls->stopping;
    pthread_mutex_unlock(&pulls->mutex);
    return tasks;
}

/* Where this thread shares a core with one that computes it has 29 % of it while both are busy, and all when nobody
 * decodes: a pull may take 3.4 times as long, which its deadline allows, and running streams hardly notice. */
static void give_way(void)
{
    const id_t self = (id_t)gettid();
    if (setpriority(PRIO_PROCESS, self, getpriority(PRIO_PROCESS, self) + PULLS_NICE) != 0)
        LOG_W("pulls", "nice_refused", "nice=+%d", PULLS_NICE);
}

/* Whether anything is under way that has a deadline, or is tried again. */
static bool is_busy(const struct pulls *pulls)
{
    bool busy = !list_empty(&pulls->fetches) || !list_empty(&pulls->lends);
    LIST_FOR_EACH (node, &pulls->siblings) {
        const struct sibling *sibling = LIST_ENTRY(node, struct sibling, node);
        busy = busy || sibling->gone;
        for (unsigned i = 0; i < sibling->sources_count; i++)
            busy = busy || !sibling->sources[i].joined;
    }
    return busy;
}

static void run(void *argument)
{
    struct pulls *pulls = argument;
    give_way();
    pulls_fabric_open(pulls);
    uint64_t busy_us = clock_mono_us();
    for (bool stopping = false; !stopping;) {
        for (struct task *task = take_tasks(pulls, &stopping), *next; task != NULL; task = next) {
            next = task->next;
            perform(pulls, task);
            pulls_free_task(task);
        }
        const uint64_t now_us = clock_mono_us();
        pulls_tend_siblings(pulls, now_us);
        fetch_tick(pulls, now_us);
        const uint64_t wait_us = lend_tick(pulls, now_us) ? SAVING_WAIT_US : WAIT_US;
        busy_us = is_busy(pulls) ? now_us : busy_us;
        const bool rests = now_us - busy_us >= REST_AFTER_US; /* or n replicas would exchange 20 n² beats a second */
        link_rest(pulls->link, rests);
        (void)link_wait(pulls->link, rests && !stopping ? REST_WAIT_US : wait_us, 0);
    }
    pulls_fabric_close(pulls);
}

void pulls_push_task(struct pulls *pulls, struct task *task)
{
    pthread_mutex_lock(&pulls->mutex);
    *pulls->tasks_end = task;
    pulls->tasks_end = &task->next;
    pulls_wake(pulls);
    pthread_mutex_unlock(&pulls->mutex);
}

/* ── life ────────────────────────────────────────────────────────────────────────────────────────────────────── */

enum status pulls_open(const struct pulls_config *config, struct pulls **out, struct error *error)
{
    struct pulls *pulls = mem_new(struct pulls);
    pulls->config = *config;
    snprintf(pulls->host, sizeof(pulls->host), "%s", config->host);
    list_init(&pulls->siblings);
    list_init(&pulls->fetches);
    list_init(&pulls->lends);
    list_init(&pulls->pullings);
    pulls->tasks_end = &pulls->tasks;
    pulls->results_end = &pulls->results;
    const char *own = pulls->host; /* until we are told of siblings */
    struct link_config link = {.listen_host = pulls->host,
                               .listen_port = config->port,
                               .devices = config->devices,
                               .plain = config->plain,
                               .admit = &own,
                               .admit_count = 1,
                               .epoch = config->epoch,
                               .incarnation = config->incarnation,
                               .member = pulls_member(config->replica, config->stage),
                               .message_max = MESSAGE_MAX,
                               .peers_max = PEERS_MAX,
                               .beat_us = BEAT_US,
                               .silence_us = SILENCE_US,
                               .calls = pulls_link_calls(pulls)};
    pulls_link_token(config->token, link.token);
    CHECK(pthread_mutex_init(&pulls->mutex, NULL) == 0);
    enum status status = link_open(&link, &pulls->link, error);
    if (status != STATUS_OK) {
        pthread_mutex_destroy(&pulls->mutex);
        mem_free(pulls);
        return status;
    }
    pulls->waking = pulls->link;
    *out = pulls;
    return STATUS_OK;
}

enum status pulls_start(struct pulls *pulls, const struct pulls_memory *memory, struct error *error)
{
    CHECK(pulls->thread == NULL);
    pulls->memory = *memory;
    if (memory->pool->is_opaque) /* its blocks mean nothing to a replica that is cut elsewhere */
        pulls->memory.salt[0] ^= (uint8_t)MAX_OF(pulls->config.stages, 1u);
    return pool_thread_start(run, pulls, &pulls->thread, error);
}

uint16_t pulls_port(const struct pulls *pulls)
{
    return link_port(pulls->link);
}

const struct pulls_counters *pulls_counters(const struct pulls *pulls)
{
    return &pulls->counters;
}

static void forget_all(struct pulls *pulls)
{
    fetch_forget(pulls);
    pulls_forget_siblings(pulls);
    for (struct task *task = pulls->tasks, *next; task != NULL; task = next) {
        next = task->next;
        pulls_free_task(task);
    }
    for (struct list *node; (node = list_first(&pulls->lends)) != NULL;) { /* those that waited for pins */
        struct lend *lend = LIST_ENTRY(node, struct lend, node);
        list_remove(node);
        mem_free(lend->blocks);
        mem_free(lend->keys);
        mem_free(lend);
    }
    for (struct list *node; (node = list_first(&pulls->pullings)) != NULL;) { /* those that wait for other stages */
        list_remove(node);
        mem_free(LIST_ENTRY(node, struct pulling, node));
    }
    for (struct pulls_result *result; (result = pulls_receive(pulls)) != NULL;)
        pulls_result_free(result);
}

void pulls_wake(struct pulls *pulls)
{
    if (pulls->waking != NULL)
        link_wake(pulls->waking);
}

void pulls_stop(struct pulls *pulls)
{
    if (pulls == NULL || pulls->link == NULL)
        return;
    pthread_mutex_lock(&pulls->mutex);
    pulls->stopping = true;
    pulls_wake(pulls);
    pulls->waking = NULL;
    pthread_mutex_unlock(&pulls->mutex);
    if (pulls->thread != NULL)
        pool_thread_join(pulls->thread);
    link_close(pulls->link); /* ends every fetch */
    pulls->link = NULL;
}

void pulls_close(struct pulls *pulls)
{
    if (pulls == NULL)
        return;
    pulls_stop(pulls);
    forget_all(pulls);
    pthread_mutex_destroy(&pulls->mutex);
    mem_free(pulls);
}
