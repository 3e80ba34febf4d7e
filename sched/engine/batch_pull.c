/* batch_pull: prefixes that come from other replicas, and those that go there. See batch.h. */
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "sched/engine/batch.h"
#include "sched/engine/batch_state.h"

/* Blocks that a pull leaves to those who compute. */
static uint32_t reserve(const struct batch *batch)
{
    return batch->running_count + 1;
}

uint32_t batch_pull_reach(const struct prefix_kinds *kinds, uint32_t there, uint32_t most)
{
    most = most > 0 ? most : BATCH_PULL_BLOCKS_MAX;
    const uint32_t further = prefix_resume_count(kinds, MIN_OF(there, most));
    const uint32_t room = most - MIN_OF(further, most);
    return there <= room ? there : room / BATCH_MARK_BLOCKS * BATCH_MARK_BLOCKS;
}

/* How many blocks a pull can add to the hit in a chain of `there`. With kinds, a part of a run would be of no use. */
static uint32_t gain(struct batch *batch, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t there,
                     struct batch_hit hit)
{
    const uint32_t available = kv_spare(&batch->kv);
    if (!batch_has_kinds(batch)) {
        const uint32_t kept_back = hit.spare + reserve(batch);
        return hit.computing || hit.blocks >= there || available <= kept_back
                   ? 0
                   : MIN_OF(there - hit.blocks, available - kept_back);
    }
    const uint32_t further = prefix_resume_count(&batch->config.kinds, there);
    const struct kv_match match = kv_match(&batch->kv, hashes, there);
    const bool fits = available >= match.spare + there - match.hits + further + reserve(batch);
    return hit.computing || hit.blocks >= there || !fits ? 0 : there - hit.blocks;
}

uint32_t batch_pull_missing(struct batch *batch, uint64_t handle, uint32_t there)
{
    const struct batch_stream *stream = map_get_u64(&batch->by_handle, handle);
    if (stream == NULL || stream->state != BATCH_WAITING || stream->apart)
        return 0;
    const uint32_t hits_max = (stream->known - 1) / KV_BLOCK_TOKENS;
    return gain(batch, stream->hashes, MIN_OF(there, hits_max), batch_find(batch, stream->hashes, hits_max));
}

uint32_t batch_chain(struct batch *batch, uint64_t handle, const uint8_t (**hashes)[PREFIX_HASH_BYTES], uint32_t *hits)
{
    const struct batch_stream *stream = map_get_u64(&batch->by_handle, handle);
    if (stream == NULL || stream->state != BATCH_WAITING)
        return 0;
    const uint32_t count = (stream->known - 1) / KV_BLOCK_TOKENS;
    batch_verify_kept(batch, stream->hashes, count);
    const struct kv_match match = kv_match(&batch->kv, stream->hashes, count);
    *hashes = (const uint8_t(*)[PREFIX_HASH_BYTES])stream->hashes;
    *hits = match.hits;
    return match.computing ? 0 : count;
}

bool batch_awaits_another(const struct batch *batch, uint64_t handle)
{
    const struct batch_stream *stream = map_get_u64(&batch->by_handle, handle);
    return stream != NULL && stream->state == BATCH_WAITING &&
           kv_match(&batch->kv, stream->hashes, (stream->known - 1) / KV_BLOCK_TOKENS).computing;
}

/* Names the chain's first `end` blocks, then those of the window and state after them that are not here. Those that are
 * count as just used, so that the pull does not evict them. Returns how many names there are. */
static uint32_t name_blocks(struct batch *batch, struct batch_stream *stream, uint32_t end)
{
    const uint32_t further = prefix_resume_count(&batch->config.kinds, end);
    uint32_t count = stream->pulled_chain = end;
    mem_free(stream->pulled);
    stream->pulled = mem_alloc_array(end + further, sizeof(*stream->pulled));
    memcpy(stream->pulled, stream->hashes, end * sizeof(*stream->pulled));
    for (uint32_t i = 0; i < further; i++) {
        prefix_resume_name(&batch->config.kinds, stream->hashes, end, i, stream->pulled[count]);
        batch_verify_kept(batch, stream->pulled + count, 1);
        if (kv_match(&batch->kv, stream->pulled + count, 1).hits == 0) {
            count++;
            continue;
        }
        const uint32_t block = kv_share(&batch->kv, stream->pulled[count]);
        kv_drop(&batch->kv, &block, 1);
    }
    return count;
}

/* The stream, in no list, holds what is here of its first `end` blocks, and takes blocks for the rest. */
static void begin(struct batch *batch, struct batch_stream *stream, uint32_t end, struct batch_pull *out)
{
    const struct kv_match match = kv_match(&batch->kv, stream->hashes, end);
    CHECK(!match.computing && end <= stream->hashes_count);
    const uint32_t count = name_blocks(batch, stream, end) - match.hits;
    for (uint32_t i = 0; i < match.hits; i++)
        stream->table[i] = kv_share(&batch->kv, stream->pulled[i]);
    for (uint32_t i = match.hits; i < match.hits + count; i++) {
        stream->table[i] = kv_take(&batch->kv);
        CHECK(stream->table[i] != KV_NONE);
        kv_claim(&batch->kv, stream->table[i], stream->pulled[i]);
    }
    stream->table_count = match.hits + count;
    stream->published = match.hits;
    stream->planned = stream->computed = match.hits * KV_BLOCK_TOKENS;
    stream->state = BATCH_PULLING;
    list_push_back(&batch->pulling, &stream->node);
    batch->pulling_count++;
    *out = (struct batch_pull){.first = match.hits,
                               .count = count,
                               .hashes = (const uint8_t(*)[PREFIX_HASH_BYTES])stream->pulled,
                               .blocks = stream->table + match.hits};
}

void batch_pull_begin(struct batch *batch, uint64_t handle, uint32_t count, struct batch_pull *out)
{
    struct batch_stream *stream = map_get_u64(&batch->by_handle, handle);
    CHECK(stream != NULL && stream->state == BATCH_WAITING && count > 0);
    const struct batch_hit hit = batch_find(batch, stream->hashes, (stream->known - 1) / KV_BLOCK_TOKENS);
    batch_stop_waiting(batch, stream);
    begin(batch, stream, hit.blocks + count, out);
}

bool batch_pull_ahead(struct batch *batch, uint64_t handle, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count,
                      struct batch_pull *out)
{
    const struct batch_hit hit = batch_find(batch, hashes, count);
    const uint32_t missing = gain(batch, hashes, count, hit);
    struct list *node = list_first(&batch->spare);
    if (missing == 0 || node == NULL)
        return false;
    struct batch_stream *stream = BATCH_STREAM(node);
    CHECK(map_put_u64(&batch->by_handle, handle, stream) == STATUS_OK);
    list_remove(node);
    *stream = (struct batch_stream){
        .handle = handle,
        .ahead = true,
        .known = count * KV_BLOCK_TOKENS,
        .prompt_tokens = count * KV_BLOCK_TOKENS,
        .hashes = mem_dup(hashes, (size_t)count * PREFIX_HASH_BYTES),
        .hashes_count = count,
        .table = mem_new_array(uint32_t, count + prefix_resume_count(&batch->config.kinds, count))};
    list_init(&stream->node);
    begin(batch, stream, hit.blocks + missing, out);
    return true;
}

void batch_pull_end(struct batch *batch, uint64_t handle, uint32_t good)
{
    struct batch_stream *stream = map_get_u64(&batch->by_handle, handle);
    CHECK(stream != NULL && stream->state == BATCH_PULLING && stream->published + good <= stream->table_count);
    if (stream->published > 0 && batch->kv.blocks[stream->table[0]].revoked)
        good = 0;
    for (uint32_t left = good; left > 0; left--) {
        uint32_t at = stream->published++;
        uint32_t parent = at == 0 || at >= stream->pulled_chain ? KV_NONE : stream->table[at - 1];
        stream->table[at] = kv_publish(&batch->kv, stream->table[at], parent, stream->pulled[at]);
    }
    kv_drop(&batch->kv, stream->table, stream->table_count);
    stream->table_count = stream->published = stream->planned = stream->computed = 0;
    list_remove(&stream->node);
    batch->pulling_count--;
    if (stream->ahead) {
        batch_forget(batch, stream);
        return;
    }
    if (stream->cancelled) {
        stream->state = BATCH_ENDING;
        stream->finish = BATCH_FINISH_CANCELLED;
        list_push_back(&batch->ending, &stream->node);
        return;
    }
    batch_wait(batch, stream);
}

uint32_t batch_lend(struct batch *batch, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count, uint32_t *blocks)
{
    batch_verify_kept(batch, hashes, count);
    struct kv_match match = kv_match(&batch->kv, hashes, count);
    if (match.hits > 0 && match.hits < count && batch->config.kinds.state_blocks > 0) { /* a stream may be moving */
        batch_offer_saved(batch, hashes[match.hits - 1]);
        batch_verify_kept(batch, hashes, count);
        match = kv_match(&batch->kv, hashes, count);
    }
    for (uint32_t i = 0; i < match.hits; i++)
        blocks[i] = kv_share(&batch->kv, hashes[i]);
    batch->lent += match.hits;
    return match.hits;
}

void batch_unlend(struct batch *batch, const uint32_t *blocks, uint32_t count)
{
    CHECK(batch->lent >= count);
    kv_drop(&batch->kv, blocks, count);
    batch->lent -= count;
}
