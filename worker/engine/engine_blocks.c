/* engine_blocks: KV blocks that are kept beyond a step, or travel. The batch knows which there are (sched/engine/kv); the
 * ranks have their bytes, and seal them with their names, so that another engine can find them in the pool's file, and
 * a sibling that it got the right ones. */
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"
#include "worker/engine/compute/kvpool.h"
#include "worker/engine/engine_state.h"

void engine_adopt_kept(struct engine *engine, uint32_t blocks)
{
    struct kv_kept *kept = mem_new_array(struct kv_kept, blocks);
    uint32_t count = 0;
    for (uint32_t block = 0; block < blocks; block++) {
        kept[count].block = block;
        count += ranks_sealed(engine->ranks, block, kept[count].hash, kept[count].parent);
    }
    engine->info.blocks_kept = batch_adopt(engine->batch, kept, count);
    /* Their seals are an earlier engine's: to seal them again would vouch for bytes that nobody has looked at. */
    size_t events;
    (void)batch_kv_events(engine->batch, &events);
    engine->kv_events_sealed = events;
    mem_free(kept);
}

void engine_seal_published(struct engine *engine, bool fetched)
{
    static const uint8_t no_parent[16];
    size_t count;
    const struct kv_event *events = batch_kv_events(engine->batch, &count);
    const struct kv *kv = batch_kv(engine->batch);
    size_t seals = 0;
    if (count == engine->kv_events_sealed)
        return;
    ARRAY_RESERVE(engine->seals, engine->seals_capacity, count);
    for (size_t i = engine->kv_events_sealed; i < count; i++) {
        struct pipe_seal *seal = &engine->seals[seals];
        if (!events[i].stored)
            continue;
        seal->block = events[i].block;
        memcpy(seal->hash, events[i].hash, sizeof(seal->hash));
        memcpy(seal->parent, events[i].parent_block == KV_NONE ? no_parent : kv->blocks[events[i].parent_block].hash,
               sizeof(seal->parent));
        seals++;
    }
    ranks_seal(engine->ranks, engine->seals, seals, fetched);
    ARRAY(uint32_t) revoked = {0};
    for (size_t i = engine->kv_events_sealed; i < count; i++) {
        if (events[i].revoked)
            *ARRAY_PUSH(&revoked) = events[i].block;
    }
    ranks_unseal(engine->ranks, revoked.items, revoked.count);
    ARRAY_FREE(&revoked);
    engine->kv_events_sealed = count;
}

/* Nobody has written to what was evicted, as yet. A chain goes from its end; its beginning is worth the most. */
void engine_tell_evicted(struct engine *engine)
{
    size_t count, seals = 0;
    const struct kv_event *events = batch_kv_events(engine->batch, &count);
    ARRAY_RESERVE(engine->seals, engine->seals_capacity, count);
    for (size_t i = count; i > engine->kv_events_told && engine->evicted != NULL; i--) {
        const struct kv_event *event = &events[i - 1];
        if (event->stored || event->revoked || !engine->evicted(engine->evicted_context, event->hash, event->block))
            continue;
        struct pipe_seal *seal = &engine->seals[seals++];
        *seal = (struct pipe_seal){.block = event->block};
        memcpy(seal->hash, event->hash, sizeof(seal->hash));
    }
    ranks_evicted(engine->ranks, engine->seals, seals);
    engine->kv_events_told = count;
}

const struct kvpool *engine_pool(const struct engine *engine)
{
    return ranks_pool(engine->ranks);
}

uint32_t engine_pull_missing(struct engine *engine, uint64_t handle, uint32_t there)
{
    return engine_pool(engine) == NULL ? 0 : batch_pull_missing(engine->batch, handle, there);
}

bool engine_pull_is_worth(struct engine *engine, uint64_t handle, const struct pull_link *link, uint32_t there,
                          uint32_t count)
{
    struct batch_load load;
    const uint8_t(*hashes)[16];
    uint32_t hits = 0;
    const uint32_t chain = batch_chain(engine->batch, handle, &hashes, &hits);
    batch_load(engine->batch, &load);
    const uint64_t own = (uint64_t)(MAX_OF(chain, hits) + 1 - hits) * KV_BLOCK_TOKENS;
    const uint64_t position = (uint64_t)(there - count) * KV_BLOCK_TOKENS, tokens = (uint64_t)count * KV_BLOCK_TOKENS;
    const uint64_t bytes =
        ((uint64_t)count + prefix_resume_count(&engine->info.kinds, there)) * engine_pool(engine)->block_bytes;
    return pull_is_worth(link, &engine->cost, position, tokens, bytes, load.running > 0) ||
           pull_frees_engine(link, &engine->cost, position, tokens, bytes,
                             load.queued_tokens - MIN_OF(own, load.queued_tokens));
}

uint32_t engine_chain(struct engine *engine, uint64_t handle, const uint8_t (**hashes)[16], uint32_t *hits)
{
    return engine_pool(engine) == NULL ? 0 : batch_chain(engine->batch, handle, hashes, hits);
}

uint32_t engine_resumable(struct engine *engine, const uint8_t (*hashes)[16], uint32_t count,
                          const struct batch_elsewhere *elsewhere)
{
    return batch_resumable(engine->batch, hashes, count, elsewhere);
}

static void prepare_pull(struct engine *engine, const struct batch_pull *pull)
{
    engine_tell_evicted(engine);
    ranks_unseal(engine->ranks, pull->blocks, pull->count);
}

void engine_pull_begin(struct engine *engine, uint64_t handle, uint32_t count, struct batch_pull *out)
{
    batch_pull_begin(engine->batch, handle, count, out);
    prepare_pull(engine, out);
}

bool engine_pull_ahead(struct engine *engine, uint64_t handle, const uint8_t (*hashes)[16], uint32_t count,
                       struct batch_pull *out)
{
    if (engine_pool(engine) == NULL || !batch_pull_ahead(engine->batch, handle, hashes, count, out))
        return false;
    prepare_pull(engine, out);
    return true;
}

bool engine_awaits_another(const struct engine *engine, uint64_t handle)
{
    return batch_awaits_another(engine->batch, handle);
}

void engine_pull_end(struct engine *engine, uint64_t handle, uint32_t good)
{
    batch_pull_end(engine->batch, handle, good);
    engine_seal_published(engine, true);
}

uint32_t engine_lend(struct engine *engine, const uint8_t (*hashes)[16], uint32_t count, uint32_t *blocks)
{
    const uint32_t lent = engine_pool(engine) == NULL ? 0 : batch_lend(engine->batch, hashes, count, blocks);
    engine_seal_published(engine, false); /* a running stream's state may have been published for it */
    return lent;
}

void engine_unlend(struct engine *engine, const uint32_t *blocks, uint32_t count)
{
    batch_unlend(engine->batch, blocks, count);
}

void engine_revoke_blocks(struct engine *engine)
{
    batch_revoke_all(engine->batch);
    engine_seal_published(engine, false);
}

void engine_kv_snapshot(const struct engine *engine, void *context, void (*each)(void *context, const uint8_t hash[16]))
{
    kv_each_findable(batch_kv(engine->batch), context, each);
}
