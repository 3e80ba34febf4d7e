/* saver: see saver.h. The blocks wait in a ring, and leave it when they are delivered. */
#include "worker/engine/compute/decoder/saver.h"

#include <limits.h>
#include <pthread.h>

#include "base/check.h"
#include "base/mem.h"
#include "worker/engine/threads/pool.h"

enum { BATCH_BLOCKS = 8 }; /* few, since a step's results may wait behind them on the bus */

struct saver {
    struct saver_config config;
    struct pool_thread *thread;
    struct pool *hashers;
    pthread_mutex_t mutex; /* for what follows */
    pthread_cond_t changed;
    uint32_t *ring;
    size_t first, count;
    bool is_closing;
    struct error failure;
};

struct saver_batch {
    const struct saver_config *config;
    const uint32_t *blocks;
    size_t count;
    bool is_copied;
};

static void hash_batch(void *context, unsigned thread)
{
    const struct saver_batch *batch = context;
    const struct kvpool *pool = batch->config->pool;
    const struct group_slice heads = batch->config->heads;
    const struct pool_range share = pool_share(batch->count, thread, batch->config->threads);
    for (size_t i = share.first; i < share.last; i++) {
        const uint32_t block = batch->blocks[i];
        for (size_t own = 0; own < pool->layers * heads.count; own++) {
            const size_t unit = own / heads.count * pool->kv_heads + heads.first + own % heads.count;
            const uint64_t checksum = kvpool_checksum(pool, block, unit);
            kvpool_checksums(pool, block)[unit] = batch->is_copied ? checksum : ~checksum;
        }
        kvpool_deliver(pool, block);
    }
}

static void run(void *argument)
{
    struct saver *saver = argument;
    const struct saver_config *config = &saver->config;
    struct error failure = {0};
    pthread_mutex_lock(&saver->mutex);
    while (saver->count > 0 || !saver->is_closing) {
        if (saver->count == 0) {
            pthread_cond_wait(&saver->changed, &saver->mutex);
            continue;
        }
        const size_t in_a_row = MIN_OF(saver->count, config->blocks_max - saver->first);
        struct saver_batch batch = {
            .config = config, .blocks = saver->ring + saver->first, .count = MIN_OF(in_a_row, (size_t)BATCH_BLOCKS)};
        pthread_mutex_unlock(&saver->mutex);
        batch.is_copied = failure.status == STATUS_OK &&
                          config->ops->save(config->device, batch.blocks, batch.count, &failure) == STATUS_OK;
        pool_run(saver->hashers, hash_batch, &batch);
        pthread_mutex_lock(&saver->mutex);
        saver->first = (saver->first + batch.count) % config->blocks_max;
        saver->count -= batch.count;
        saver->failure = failure;
        pthread_cond_signal(&saver->changed);
    }
    pthread_mutex_unlock(&saver->mutex);
}

enum status saver_open(const struct saver_config *config, struct saver **out, struct error *error)
{
    struct saver *saver = mem_new(struct saver);
    saver->config = *config;
    saver->ring = mem_new_array(uint32_t, config->blocks_max);
    CHECK(pthread_mutex_init(&saver->mutex, NULL) == 0 && pthread_cond_init(&saver->changed, NULL) == 0);
    enum status status = pool_open(config->threads, UINT_MAX /* they never spin */, &saver->hashers, error);
    if (status == STATUS_OK) {
        status = pool_thread_start(run, saver, &saver->thread, error);
    }
    if (status != STATUS_OK) {
        saver_close(saver);
        return status;
    }
    *out = saver;
    return STATUS_OK;
}

void saver_close(struct saver *saver)
{
    if (saver == NULL) {
        return;
    }
    pthread_mutex_lock(&saver->mutex);
    saver->is_closing = true;
    pthread_cond_signal(&saver->changed);
    pthread_mutex_unlock(&saver->mutex);
    if (saver->thread != NULL) {
        pool_thread_join(saver->thread);
    }
    pool_close(saver->hashers);
    pthread_cond_destroy(&saver->changed);
    pthread_mutex_destroy(&saver->mutex);
    mem_free(saver->ring);
    mem_free(saver);
}

enum status saver_add(struct saver *saver, uint32_t block, struct error *error)
{
    kvpool_expect(saver->config.pool, block);
    pthread_mutex_lock(&saver->mutex);
    while (saver->count == saver->config.blocks_max) {
        pthread_cond_wait(&saver->changed, &saver->mutex);
    }
    saver->ring[(saver->first + saver->count++) % saver->config.blocks_max] = block;
    pthread_cond_signal(&saver->changed);
    const enum status status = saver->failure.status;
    if (status != STATUS_OK) {
        (void)error_set(error, status, "%s", saver->failure.text);
    }
    pthread_mutex_unlock(&saver->mutex);
    return status;
}
