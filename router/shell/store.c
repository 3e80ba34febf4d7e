/* store: see store.h. Here: the thread. */
#include "router/shell/store.h"

#include <pthread.h>

#include "base/mem.h"

struct store {
    struct loop *loop;
    struct store_config config;
    struct store_folder folder; /* the thread's */
    struct loop_wake wake;
    pthread_t thread;
    pthread_mutex_t lock;
    pthread_cond_t changed;
    /* Under the lock: */
    struct list waiting, done;
    bool closing;
};

static struct store_job *pop(struct list *jobs)
{
    struct list *node = list_first(jobs);
    if (node == NULL) {
        return NULL;
    }
    list_remove(node);
    return LIST_ENTRY(node, struct store_job, node);
}

static void *run(void *context)
{
    struct store *store = context;
    pthread_mutex_lock(&store->lock);
    while (!list_empty(&store->waiting) || !store->closing) {
        struct store_job *job = pop(&store->waiting);
        if (job == NULL) {
            pthread_cond_wait(&store->changed, &store->lock);
            continue;
        }
        pthread_mutex_unlock(&store->lock);
        store_folder_do(&store->folder, job);
        pthread_mutex_lock(&store->lock);
        list_push_back(&store->done, &job->node);
        loop_wake_send(&store->wake);
    }
    pthread_mutex_unlock(&store->lock);
    return NULL;
}

/* One job for each turn of the loop, since it may lead to the next at once. */
static void woken(struct loop_wake *wake)
{
    struct store *store = wake->context;
    pthread_mutex_lock(&store->lock);
    struct store_job *job = pop(&store->done);
    if (!list_empty(&store->done)) {
        loop_wake_send(wake);
    }
    pthread_mutex_unlock(&store->lock);
    if (job != NULL) {
        store->config.done(store->config.context, job);
    }
}

struct store *store_open(struct loop *loop, const struct store_config *config)
{
    struct store *store = mem_new(struct store);
    store->loop = loop;
    store->config = *config;
    store_folder_open(&store->folder, config->folder, config->tenant_bytes_max);
    list_init(&store->waiting);
    list_init(&store->done);
    loop_wake_init(loop, &store->wake, store, woken);
    CHECK(pthread_mutex_init(&store->lock, NULL) == 0 && pthread_cond_init(&store->changed, NULL) == 0);
    CHECK(pthread_create(&store->thread, NULL, run, store) == 0);
    return store;
}

void store_ask(struct store *store, struct store_job *job)
{
    pthread_mutex_lock(&store->lock);
    list_push_back(&store->waiting, &job->node);
    pthread_cond_signal(&store->changed);
    pthread_mutex_unlock(&store->lock);
}

void store_close(struct store *store)
{
    pthread_mutex_lock(&store->lock);
    store->closing = true;
    pthread_cond_signal(&store->changed);
    pthread_mutex_unlock(&store->lock);
    CHECK(pthread_join(store->thread, NULL) == 0);
    pthread_cond_destroy(&store->changed);
    pthread_mutex_destroy(&store->lock);
    store_folder_close(&store->folder);
    loop_wake_close(&store->wake);
    loop_release(store->loop, store, mem_free);
}
