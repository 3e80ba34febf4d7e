/* store: see store.h. Here: the threads. */
#include "router/shell/store.h"

#include "base/format.h"
#include "base/hash.h"
#include "base/inflight.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "net/background.h"
#include "router/shell/store_responses.h"

enum { TENANT_JOBS_MAX = 4 };

enum { FOR_BATCHES, FOR_RESPONSES, THREADS };

struct thread {
    struct background *background;
    struct inflight clients; /* their jobs; those of running batches and of sweeps are few */
};

struct store {
    struct store_config config;
    struct store_folder folder; /* these two are the threads' */
    struct store_responses responses;
    struct thread threads[THREADS];
    struct store_health health;
    struct metric *blocked;
};

static size_t thread_of(const struct store_job *job)
{
    return job->op >= STORE_GET_RESPONSE && job->op != STORE_REMOVE ? FOR_RESPONSES : FOR_BATCHES;
}

static bool is_of_client(const struct store_job *job)
{
    return job->op < (thread_of(job) == FOR_RESPONSES ? STORE_SWEEP_RESPONSES : STORE_POLL);
}

static void run(void *context, struct list *node)
{
    struct store *store = context;
    struct store_job *job = LIST_ENTRY(node, struct store_job, node);
    if (thread_of(job) == FOR_RESPONSES) {
        store_responses_do(&store->responses, job);
    } else {
        store_folder_do(&store->folder, job);
    }
}

static void done(void *context, struct list *node)
{
    struct store *store = context;
    struct store_job *job = LIST_ENTRY(node, struct store_job, node);
    struct thread *thread = &store->threads[thread_of(job)];
    struct list *next = is_of_client(job) ? inflight_done(&thread->clients, job->tenant_hash) : NULL;
    if (next != NULL) {
        background_add(thread->background, next);
    }
    if (job->health.is_known) {
        store->health = job->health;
        metric_set(store->blocked, job->health.warning[0] != '\0');
    }
    store->config.done(store->config.context, job);
}

struct store *store_open(struct loop *loop, const struct store_config *config)
{
    struct store *store = mem_new(struct store);
    store->config = *config;
    store->blocked = metrics_gauge(
        config->metrics, "shoal_batch_store_blocked",
        "1 while batches are paused or refused because their folder is full or can't be written", NULL, NULL);
    store_folder_open(&store->folder, config->folder, config->tenant_bytes_max);
    store_responses_open(&store->responses, config->folder, config->tenant_responses_bytes_max);
    for (struct thread *thread = store->threads; thread < store->threads + THREADS; thread++) {
        inflight_init(&thread->clients, TENANT_JOBS_MAX);
        thread->background =
            background_open(&(struct background_config){.context = store, .run = run, .done = done, .loop = loop});
    }
    return store;
}

void store_ask(struct store *store, struct store_job *job)
{
    job->tenant_hash = hash_xx64(job->tenant, strlen(job->tenant), 0);
    struct thread *thread = &store->threads[thread_of(job)];
    if (!is_of_client(job) || inflight_add(&thread->clients, job->tenant_hash, &job->node)) {
        background_add(thread->background, &job->node);
    }
}

void store_report(const struct store *store, char *warning, size_t warning_size, struct proto_disk *disk)
{
    const struct store_health *health = &store->health;
    const size_t length = strlen(warning);
    if (health->warning[0] != '\0') {
        (void)format_into(warning + length, warning_size - length, "%s%s", length > 0 ? "; " : "", health->warning);
        warning[utf8_valid_prefix(bytes_of_text(warning))] = '\0';
    }
    if (health->is_disk_low && health->disk.free_bytes < disk->free_bytes) {
        *disk = health->disk;
    }
}

void store_close(struct store *store)
{
    for (struct thread *thread = store->threads; thread < store->threads + THREADS; thread++) {
        struct list rest;
        list_init(&rest);
        inflight_free(&thread->clients, &rest);
        LIST_FOR_EACH (node, &rest) {
            list_remove(node);
            background_add(thread->background, node);
        }
        background_close(thread->background);
    }
    store_responses_close(&store->responses);
    store_folder_close(&store->folder);
    mem_free(store);
}
