/* net/http/http1_pool.c: see http1_pool.h. */
#include "net/http/http1_pool.h"

#include "base/mem.h"

struct http1_pooled {
    struct list node; /* in no list while it is BUSY */
    struct http1_pool *pool;
    struct http1_call *call;
    struct http1_call_config config; /* the caller's */
    bool may_be_unread;              /* on a reused connection, until the answer begins */
    uint64_t since_us;
};

static void on_ended(void *context, unsigned status, const struct error *error);

void http1_pool_init(struct http1_pool *pool, struct loop *loop)
{
    *pool = (struct http1_pool){.loop = loop};
    list_init(&pool->ending);
    list_init(&pool->idle);
}

void http1_pool_close(struct http1_pooled *pooled)
{
    http1_call_close(pooled->call);
    list_remove(&pooled->node);
    loop_release(pooled->pool->loop, pooled, mem_free); /* on_ended may still look at it */
}

void http1_pool_release(struct http1_pooled *pooled)
{
    pooled->since_us = loop_now_us(pooled->pool->loop);
    pooled->may_be_unread = false;
    list_push_front(&pooled->pool->ending, &pooled->node);
}

void http1_pool_tick(struct http1_pool *pool, uint64_t now_us)
{
    LIST_FOR_EACH (node, &pool->ending) {
        if (now_us >= LIST_ENTRY(node, struct http1_pooled, node)->since_us + HTTP1_POOL_IDLE_US) {
            http1_pool_close(LIST_ENTRY(node, struct http1_pooled, node));
        }
    }
    LIST_FOR_EACH (node, &pool->idle) {
        struct http1_pooled *pooled = LIST_ENTRY(node, struct http1_pooled, node);
        const bool is_judged = !pool->is_trusted && now_us >= pooled->since_us + HTTP1_POOL_PROOF_US;
        pool->is_trusted |= is_judged && http1_call_is_idle(pooled->call);
        if ((is_judged && !pool->is_trusted) || now_us >= pooled->since_us + HTTP1_POOL_IDLE_US) {
            http1_pool_close(pooled);
        }
    }
}

static void distrust(struct http1_pool *pool)
{
    LIST_FOR_EACH (node, &pool->idle) {
        http1_pool_close(LIST_ENTRY(node, struct http1_pooled, node));
    }
    pool->is_trusted = false;
}

static void on_received(void *context, unsigned status, struct bytes data)
{
    struct http1_pooled *pooled = context;
    pooled->may_be_unread = false;
    if (list_empty(&pooled->node)) {
        pooled->config.received(pooled->config.context, status, data);
    }
}

/* The caller's, with the pool's callbacks. */
static struct http1_call_config config_of(struct http1_pooled *pooled)
{
    struct http1_call_config config = pooled->config;
    config.context = pooled;
    config.received = on_received;
    config.ended = on_ended;
    return config;
}

static void on_ended(void *context, unsigned status, const struct error *error)
{
    struct http1_pooled *pooled = context;
    struct http1_pool *pool = pooled->pool;
    if (error != NULL && pooled->may_be_unread) {
        distrust(pool);
        pooled->may_be_unread = false;
        struct http1_call *next = http1_call_repeat(pooled->call);
        if (next != NULL) {
            pooled->call = next;
            return;
        }
    }
    if (list_empty(&pooled->node)) {
        pooled->config.ended(pooled->config.context, status, error);
    }
    if (list_empty(&pooled->node)) { /* closed, or still the caller's */
        return;
    }
    if ((pool->is_trusted || list_empty(&pool->idle)) && http1_call_is_idle(pooled->call)) {
        list_remove(&pooled->node);
        list_push_front(&pool->idle, &pooled->node);
    } else {
        http1_pool_close(pooled);
    }
}

struct http1_pooled *http1_pool_open(struct http1_pool *pool, const struct http1_call_config *config)
{
    struct http1_pooled *pooled = mem_new(struct http1_pooled);
    *pooled = (struct http1_pooled){.pool = pool, .config = *config};
    list_init(&pooled->node);
    const struct http1_call_config own = config_of(pooled);
    if (config->keeps_alive && pool->is_trusted && !list_empty(&pool->idle)) {
        struct http1_pooled *idle = LIST_ENTRY(pool->idle.next, struct http1_pooled, node);
        if (http1_call_again(idle->call, &own)) {
            pooled->call = idle->call;
            list_remove(&idle->node);
            mem_free(idle);
            pooled->may_be_unread = true;
            return pooled;
        }
        distrust(pool);
    }
    pooled->call = http1_call_open(pool->loop, &own);
    return pooled;
}
