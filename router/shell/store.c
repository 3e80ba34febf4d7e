/* store: see store.h. Here: the thread. */
#include "router/shell/store.h"

#include "base/mem.h"
#include "net/background.h"

struct store {
    struct store_config config;
    struct store_folder folder; /* the thread's */
    struct background *thread;
};

static void run(void *context, struct list *job)
{
    struct store *store = context;
    store_folder_do(&store->folder, LIST_ENTRY(job, struct store_job, node));
}

static void done(void *context, struct list *job)
{
    struct store *store = context;
    store->config.done(store->config.context, LIST_ENTRY(job, struct store_job, node));
}

struct store *store_open(struct loop *loop, const struct store_config *config)
{
    struct store *store = mem_new(struct store);
    store->config = *config;
    store_folder_open(&store->folder, config->folder, config->tenant_bytes_max);
    store->thread =
        background_open(&(struct background_config){.context = store, .run = run, .done = done, .loop = loop});
    return store;
}

void store_ask(struct store *store, struct store_job *job)
{
    background_add(store->thread, &job->node);
}

void store_close(struct store *store)
{
    background_close(store->thread);
    store_folder_close(&store->folder);
    mem_free(store);
}
