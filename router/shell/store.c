/* store: see store.h. Here: the thread. */
#include "router/shell/store.h"

#include "base/format.h"
#include "base/hash.h"
#include "base/inflight.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "net/background.h"

enum { TENANT_JOBS_MAX = 4 };

struct store {
    struct store_config config;
    struct store_folder folder; /* the thread's */
    struct background *thread;
    struct inflight clients; /* their jobs; those of running batches are few */
    struct store_health health;
    struct metric *blocked;
};

static void run(void *context, struct list *job)
{
    struct store *store = context;
    store_folder_do(&store->folder, LIST_ENTRY(job, struct store_job, node));
}

static void done(void *context, struct list *node)
{
    struct store *store = context;
    struct store_job *job = LIST_ENTRY(node, struct store_job, node);
    struct list *next = job->op < STORE_POLL ? inflight_done(&store->clients, job->tenant_hash) : NULL;
    if (next != NULL) {
        background_add(store->thread, next);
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
    inflight_init(&store->clients, TENANT_JOBS_MAX);
    store->blocked = metrics_gauge(
        config->metrics, "shoal_batch_store_blocked",
        "1 while batches are paused or refused because their folder is full or can't be written", NULL, NULL);
    store_folder_open(&store->folder, config->folder, config->tenant_bytes_max);
    store->thread =
        background_open(&(struct background_config){.context = store, .run = run, .done = done, .loop = loop});
    return store;
}

void store_ask(struct store *store, struct store_job *job)
{
    job->tenant_hash = hash_xx64(job->tenant, strlen(job->tenant), 0);
    if (job->op >= STORE_POLL || inflight_add(&store->clients, job->tenant_hash, &job->node)) {
        background_add(store->thread, &job->node);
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
    struct list rest;
    list_init(&rest);
    inflight_free(&store->clients, &rest);
    LIST_FOR_EACH (node, &rest) {
        list_remove(node);
        background_add(store->thread, node);
    }
    background_close(store->thread);
    store_folder_close(&store->folder);
    mem_free(store);
}
