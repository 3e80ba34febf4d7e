/* batch_prefill: the prompts' part of a step: who gets how much of it, and who is admitted for that.
 *
 * Prompts go one after the other, in the order of sched/waiting, and what one leaves of a step goes to the next. A prompt that makes way
 * keeps its slot and its blocks.
 *
 * An admitted stream holds blocks for its whole prompt, so a stream is admitted only if it gets tokens at once. Chunks are whole blocks or end
 * their prompt: a row has its price in every kernel, and a full block is findable. */
#include <string.h>

#include "base/check.h"
#include "sched/engine/batch.h"
#include "sched/engine/batch_state.h"
#include "sched/waiting.h"

enum { PIECE_TOKENS = 64 }; /* of a prompt, at least, when several plans share it */

static uint32_t left_of(const struct batch_stream *stream)
{
    return stream->known - stream->planned;
}

/* How many of the stream's `left` tokens from `position` on this step takes. */
static uint32_t chunk_of(const struct batch *batch, const struct cost *cost, const struct batch_stream *stream,
                         uint32_t position, uint32_t left)
{
    if (!batch->prefill_open)
        return 0;
    uint32_t most = MIN_OF(left, batch->config.step_tokens_max - batch->plan.tokens);
    if (stream->apart)
        most = MIN_OF(most, batch->config.slots - (uint32_t)batch_next_flight(batch)->rows_count);
    if (batch->config.plans_max > 1) { /* a prompt in one piece would keep one stage busy at a time */
        const uint32_t piece = batch_blocks_of(left) / batch->config.plans_max * KV_BLOCK_TOKENS;
        most = MIN_OF(most, MAX_OF(piece, (uint32_t)PIECE_TOKENS));
    }
    if (stream->state == BATCH_RUNNING)
        most = batch_kinds_room(batch, stream, most);
    uint32_t chunk =
        cost_chunk_within(cost, batch->plan.tokens, batch->plan.kv_tokens, position, most, batch->budget_s);
    if (!batch->prefill_begun)
        chunk = MAX_OF(chunk, MIN_OF(most, (uint32_t)KV_BLOCK_TOKENS));
    if (chunk == left)
        return chunk;
    const uint32_t end = (position + chunk) / KV_BLOCK_TOKENS * KV_BLOCK_TOKENS;
    if (end > position)
        return end - position;
    return batch->prefill_begun ? 0 : chunk;
}

static void add_chunk(struct batch *batch, struct batch_stream *stream, uint32_t chunk)
{
    fair_charge(&stream->seat, batch_seconds(batch, stream->planned, chunk));
    batch_add_row(batch, stream, chunk);
    batch_set_prefill(batch, stream, stream->planned);
    batch->prefill_begun = true;
    if (stream->apart || batch->plan.tokens == batch->config.step_tokens_max) /* apart: there may be no row left */
        batch->prefill_open = false;
}

void batch_verify_kept(struct batch *batch, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count)
{
    if (batch->config.verify == NULL)
        return;
    uint32_t block;
    while ((block = kv_unverified(&batch->kv, hashes, count)) != KV_NONE) {
        if (batch->config.verify(batch->config.verify_context, block))
            kv_trust(&batch->kv, block);
        else
            kv_forget(&batch->kv, block);
    }
}

/* The waiting stream begins to run with its hits, and blocks for all other known ids. */
static void take_blocks(struct batch *batch, struct batch_stream *stream, const struct batch_hit *hit)
{
    const uint32_t blocks = batch_blocks_of(stream->known), hits = hit->blocks;
    batch_kinds_resume(batch, stream, hit);
    for (uint32_t i = 0; i < hits; i++)
        stream->table[i] = kv_share(&batch->kv, stream->hashes[i]);
    for (uint32_t i = hits; i < blocks; i++) {
        stream->table[i] = kv_take(&batch->kv);
        CHECK(stream->table[i] != KV_NONE);
        if (i < stream->hashes_count)
            kv_claim(&batch->kv, stream->table[i], stream->hashes[i]);
    }
    stream->table_count = blocks;
    stream->table_sent = 0;
    stream->reset = true;
    stream->published = hits;
    stream->planned = stream->computed = hits * KV_BLOCK_TOKENS;
    stream->life = ++batch->lives;
    stream->slot = batch->free_slots[--batch->free_slots_count];
    if (!stream->admitted) {
        stream->cached_tokens = MIN_OF(stream->computed, stream->prompt_tokens);
        stream->admitted = true;
    }
    stream->seat.cost_s = batch_seconds(batch, stream->planned, left_of(stream));
    batch_set_prefill(batch, stream, stream->planned);
    fair_set(&stream->seat, FAIR_STARTS, stream->known);
}

static void run(struct batch *batch, struct batch_stream *stream, const struct batch_hit *hit)
{
    take_blocks(batch, stream, hit);
    batch_stop_waiting(batch, stream);
    batch_unqueue(batch, stream);
    stream->state = BATCH_RUNNING;
    batch->running_count++;
    batch_insert_sorted(&batch->running, stream);
}

/* Whoever computes the block that the stream waits for goes first, or less important ones would keep it waiting. */
static void hurry(struct batch *batch, const struct batch_stream *waits, uint32_t block)
{
    LIST_FOR_EACH (node, &batch->running) {
        struct batch_stream *stream = BATCH_STREAM(node);
        if (stream->priority <= waits->priority || stream->hashes_count <= block ||
            memcmp(stream->hashes[block], waits->hashes[block], PREFIX_HASH_BYTES) != 0)
            continue;
        stream->is_awaited = true;
        return;
    }
}

static bool has_memory(const struct batch *batch, const struct batch_stream *stream, const struct batch_hit *hit)
{
    const uint32_t blocks = batch_blocks_of(stream->known);
    const uint32_t spare = batch_blocks_of((uint64_t)stream->prompt_tokens + stream->max_tokens) > blocks;
    return kv_available(&batch->kv) - hit->idle >=
               blocks - hit->blocks + spare + batch_window_growth(batch, hit->blocks, blocks + spare) &&
           batch_pins_admit(batch, stream, hit);
}

static bool may_admit(const struct fair_seat *seat, const void *context)
{
    const struct batch *batch = context;
    const struct batch_stream *stream = BATCH_STREAM_AT(seat);
    return stream->state == BATCH_WAITING && stream->seen != batch->plans &&
           !(stream->awaited > 0 && kv_is_computing(&batch->kv, stream->hashes[stream->awaited - 1]));
}

static struct batch_stream *next_to_admit(const struct batch *batch)
{
    struct fair_seat *seat = fair_next(&batch->account, may_admit, batch);
    return seat != NULL ? BATCH_STREAM_AT(seat) : NULL;
}

struct batch_stream *batch_find_blocked(struct batch *batch)
{
    struct batch_stream *stream = batch->account.is_full ? next_to_admit(batch) : NULL;
    if (stream == NULL || batch->free_slots_count == 0)
        return stream;
    const struct batch_hit hit = batch_find(batch, stream->hashes, batch_pins_hits_max(batch, stream));
    return hit.computing || has_memory(batch, stream, &hit) ? NULL : stream;
}

/* PASSED_BY: it waits for another's block. The others let nobody behind them pass. */
enum admission { ADMITTED, PASSED_BY, NO_MEMORY, NO_TOKENS };

/* Lets the waiting stream run, if there are blocks for all of it and the step has room for some. */
static enum admission admit(struct batch *batch, struct batch_stream *stream, const struct cost *cost)
{
    const struct batch_hit hit = batch_find(batch, stream->hashes, batch_pins_hits_max(batch, stream));
    stream->awaited = hit.computing ? hit.blocks + 1 : 0;
    const uint32_t position = hit.blocks * KV_BLOCK_TOKENS, left = stream->known - position;
    if (hit.computing) {
        batch_resize(batch, stream);
        hurry(batch, stream, hit.blocks);
        stream->seen = batch->plans;
        return PASSED_BY;
    }
    if (!has_memory(batch, stream, &hit))
        return NO_MEMORY;
    if (chunk_of(batch, cost, stream, position, left) == 0)
        return NO_TOKENS;
    run(batch, stream, &hit);
    return ADMITTED;
}

/* A prompt that a higher tier waits for goes before all others. */
static bool interrupts(const struct batch_stream *stream, const struct batch_stream *under_way)
{
    if (under_way->is_awaited || stream->is_awaited)
        return !under_way->is_awaited;
    return waiting_makes_way(&under_way->seat, &stream->seat, 0);
}

static bool awaits_chunk(const struct batch *batch, const struct batch_stream *stream)
{
    return batch_is_prefill(stream) && stream->seen != batch->plans;
}

/* Or more and more prompts would be begun and put aside, and hold their memory. */
static bool interrupts_all(const struct batch *batch, const struct batch_stream *stream)
{
    LIST_FOR_EACH (node, &batch->running) {
        if (awaits_chunk(batch, BATCH_STREAM(node)) && !interrupts(stream, BATCH_STREAM(node)))
            return false;
    }
    return true;
}

/* The prompt that goes before all others that have nothing of this step yet. NULL: there is none. */
static struct batch_stream *first_prompt(struct batch *batch, const struct cost *cost)
{
    struct batch_stream *under_way = NULL;
    LIST_FOR_EACH (node, &batch->running) {
        struct batch_stream *stream = BATCH_STREAM(node);
        if (awaits_chunk(batch, stream) && (under_way == NULL || interrupts(stream, under_way)))
            under_way = stream;
    }
    while (batch->admitting && batch->free_slots_count > 0) {
        struct batch_stream *stream = next_to_admit(batch);
        if (stream == NULL || !interrupts_all(batch, stream))
            break;
        const enum admission admission = admit(batch, stream, cost);
        if (admission == ADMITTED)
            return stream;
        if (admission == NO_TOKENS)
            return NULL;
        batch->admitting = admission != NO_MEMORY;
    }
    return under_way;
}

void batch_add_prompts(struct batch *batch, const struct cost *cost)
{
    struct batch_stream *first;
    while (batch->prefill_open && (first = first_prompt(batch, cost)) != NULL) {
        first->seen = batch->plans;
        const uint32_t left = left_of(first), chunk = chunk_of(batch, cost, first, first->planned, left);
        if (chunk > 0)
            add_chunk(batch, first, chunk);
        if (chunk < left)
            batch->prefill_open = false;
    }
}
