/* batch_kinds: the windows and saved states of streams. See batch.h.
 *
 * Their blocks are in the same index as all others, each as a chain of its own under a name that follows from the hash of
 * its 16 tokens (prefix_name). So sched/engine/kv knows no kinds, and a hit checks that every block it needs is there.
 *
 * A *border* is a position between two blocks, counted in blocks. A *mark* is a border at which a later request is likely to
 * resume: states are saved there, and the window before it stays in the cache as long as anything else. */
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "sched/engine/batch.h"
#include "sched/engine/batch_state.h"

enum {
    HEADER_TOKENS_MAX = 64, /* what a chat template puts after the last message */
    OPENING_BLOCKS = 256    /* a prompt's first ones may be a system prompt, which can end anywhere */
};

/* The first block of the window of the token at that border. */
static uint32_t window_start(const struct batch *batch, uint32_t border)
{
    return border - MIN_OF(border, prefix_window_span(&batch->config.kinds));
}

static uint32_t *window_entry(const struct batch *batch, const struct batch_stream *stream, uint32_t at)
{
    return stream->window + (size_t)at * batch->config.kinds.window_blocks;
}

uint32_t batch_blocks_needed(const struct prefix_kinds *kinds, uint64_t tokens, uint32_t chunk_tokens)
{
    const uint32_t blocks = batch_blocks_of(tokens);
    const uint32_t entries = MIN_OF(blocks, prefix_window_span(kinds) + 2 + batch_blocks_of(chunk_tokens));
    return blocks + entries * kinds->window_blocks + kinds->state_blocks;
}

/* Templates rewrite what follows the last end of a turn, such as the opening of a thought. */
static uint32_t prompt_border(const struct batch *batch, const struct batch_stream *stream)
{
    const uint32_t last = stream->prompt_tokens - 1;
    for (uint32_t at = last; at > 0 && last - at < HEADER_TOKENS_MAX; at--) {
        for (size_t i = 0; i < batch->config.end_ids_count; i++) {
            if (stream->ids[at - 1] == batch->end_ids[i])
                return at / KV_BLOCK_TOKENS;
        }
    }
    return last / KV_BLOCK_TOKENS;
}

void batch_kinds_open(const struct batch *batch, struct batch_stream *stream)
{
    const struct prefix_kinds *kinds = &batch->config.kinds;
    if (!batch_has_kinds(batch))
        return;
    const size_t blocks = batch_blocks_of((uint64_t)stream->prompt_tokens + stream->max_tokens);
    stream->window = mem_new_array(uint32_t, blocks * kinds->window_blocks + 2 * (size_t)kinds->state_blocks);
    stream->loaded = stream->window + blocks * kinds->window_blocks;
    stream->saved = stream->loaded + kinds->state_blocks;
    stream->prompt_border = prompt_border(batch, stream);
}

/* ── hits ────────────────────────────────────────────────────────────────────────────────────────────────────── */

struct search {
    struct batch *batch;
    const struct batch_elsewhere *elsewhere;
    bool arriving; /* a block that was asked for is being pulled */
};

static bool is_there(void *context, const uint8_t name[PREFIX_HASH_BYTES])
{
    struct search *search = context;
    const uint8_t(*names)[PREFIX_HASH_BYTES] = (const uint8_t(*)[PREFIX_HASH_BYTES])name;
    batch_verify_kept(search->batch, names, 1);
    const struct kv_match match = kv_match(&search->batch->kv, names, 1);
    search->arriving = search->arriving || match.computing;
    return match.hits > 0 || (search->elsewhere != NULL && search->elsewhere->has(search->elsewhere->context, name));
}

uint32_t batch_resumable(struct batch *batch, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count,
                         const struct batch_elsewhere *elsewhere)
{
    struct search search = {.batch = batch, .elsewhere = elsewhere};
    return prefix_resumable(&batch->config.kinds, hashes, count, is_there, &search);
}

struct batch_hit batch_find(struct batch *batch, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count)
{
    const struct prefix_kinds *kinds = &batch->config.kinds;
    batch_verify_kept(batch, hashes, count);
    const struct kv_match chain = kv_match(&batch->kv, hashes, count);
    struct batch_hit hit = {.blocks = chain.hits,
                            .chain = chain.hits,
                            .idle = chain.idle,
                            .spare = chain.spare,
                            .computing = chain.computing};
    if (!batch_has_kinds(batch) || hit.computing)
        return hit;
    struct search search = {.batch = batch};
    hit.blocks = prefix_resumable(kinds, hashes, chain.hits, is_there, &search);
    hit.computing = search.arriving;
    const struct kv_match used = kv_match(&batch->kv, hashes, hit.blocks);
    hit.idle = used.idle;
    hit.spare = used.spare;
    for (uint32_t i = 0; i < prefix_resume_count(kinds, hit.blocks); i++) {
        uint8_t name[1][PREFIX_HASH_BYTES];
        prefix_resume_name(kinds, hashes, hit.blocks, i, name[0]);
        const struct kv_match further = kv_match(&batch->kv, (const uint8_t(*)[PREFIX_HASH_BYTES])name, 1);
        hit.idle += further.idle;
        hit.spare += further.spare;
    }
    return hit;
}

uint32_t batch_window_growth(const struct batch *batch, uint32_t hits, uint32_t blocks)
{
    const uint32_t span = prefix_window_span(&batch->config.kinds);
    return (MIN_OF(blocks, span + 2) - MIN_OF(hits, span)) * batch->config.kinds.window_blocks;
}

void batch_kinds_resume(struct batch *batch, struct batch_stream *stream, const struct batch_hit *hit)
{
    const struct prefix_kinds *kinds = &batch->config.kinds;
    stream->window_first = stream->window_sent = window_start(batch, hit->blocks);
    stream->window_end = hit->blocks;
    stream->branch_border = hit->chain;
    stream->is_loaded = stream->must_load = hit->blocks > 0 && kinds->state_blocks > 0;
    for (uint32_t i = 0; i < prefix_resume_count(kinds, hit->blocks); i++) {
        uint8_t name[PREFIX_HASH_BYTES];
        prefix_resume_name(kinds, (const uint8_t(*)[PREFIX_HASH_BYTES])stream->hashes, hit->blocks, i, name);
        uint32_t *to = i < kinds->state_blocks
                           ? stream->loaded + i
                           : window_entry(batch, stream, stream->window_first) + (i - kinds->state_blocks);
        *to = kv_share(&batch->kv, name);
    }
}

/* ── saved states ────────────────────────────────────────────────────────────────────────────────────────────── */

/* A waiting stream has this one's tokens up to the border, and not the next block. */
static bool another_branches(const struct batch *batch, const struct batch_stream *stream, uint32_t border)
{
    if (border > stream->hashes_count)
        return false;
    const size_t beyond = border < stream->hashes_count ? kv_wanted_by(&batch->kv, stream->hashes[border]) : 0;
    return kv_wanted_by(&batch->kv, stream->hashes[border - 1]) > beyond;
}

static bool is_mark(const struct batch *batch, const struct batch_stream *stream, uint32_t border)
{
    return border == stream->prompt_border || border == stream->branch_border || border % BATCH_MARK_BLOCKS == 0 ||
           batch_pins_at(stream, border) || another_branches(batch, stream, border);
}

/* The first border in (from, to], which are positions, where the state is saved: a mark, or the last one that is known,
 * since the stream may end or move before the next. 0: none. */
static uint32_t next_save(const struct batch *batch, const struct batch_stream *stream, uint32_t from, uint32_t to)
{
    if (batch->config.kinds.state_blocks == 0 || stream->apart)
        return 0;
    for (uint32_t border = from / KV_BLOCK_TOKENS + 1; border <= to / KV_BLOCK_TOKENS; border++) {
        if (border >= stream->known / KV_BLOCK_TOKENS || is_mark(batch, stream, border))
            return border;
    }
    return 0;
}

/* A plan in flight saves at a mark. Its blocks are the stream's only ones for that. */
static bool is_saving_mark(const struct batch_stream *stream)
{
    return stream->saved_border > 0 && stream->saved_at_mark &&
           stream->saved_border * KV_BLOCK_TOKENS <= stream->planned;
}

/* Blocks that are not needed for a stream to go on are taken only while every running one could still get its next. */
static uint32_t spare_blocks(const struct batch *batch)
{
    const uint32_t reserve = batch->running_count * (1 + batch->config.kinds.window_blocks);
    return kv_spare(&batch->kv) - MIN_OF(kv_spare(&batch->kv), reserve);
}

static void plan_save(struct batch *batch, struct batch_stream *stream, uint32_t border, struct batch_row *row)
{
    const uint32_t count = batch->config.kinds.state_blocks;
    if (border == 0 || is_saving_mark(stream) || (stream->saved_border == 0 && spare_blocks(batch) < count))
        return;
    for (uint32_t i = 0; i < count && stream->saved_border == 0; i++)
        stream->saved[i] = kv_take(&batch->kv);
    stream->saved_border = border;
    stream->saved_at_mark = is_mark(batch, stream, border);
    row->save = (struct batch_blocks){stream->saved, count};
    row->save_at = border * KV_BLOCK_TOKENS;
}

/* The first block is evicted first: routers look for that one. */
static void drop_entry(struct batch *batch, const uint32_t *blocks, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        kv_drop(&batch->kv, blocks + i, 1);
}

/* Whether any of them was replaced by a twin. */
static bool publish_entry(struct batch *batch, const uint8_t hash[PREFIX_HASH_BYTES], uint32_t first_number,
                          uint32_t *blocks, uint32_t count)
{
    bool replaced = false;
    for (uint32_t i = 0; i < count; i++) {
        uint8_t name[PREFIX_HASH_BYTES];
        prefix_name(name, hash, first_number + i);
        const uint32_t block = kv_publish(&batch->kv, blocks[i], KV_NONE, name);
        replaced = replaced || block != blocks[i];
        blocks[i] = block;
    }
    return replaced;
}

static bool has_saved(const struct batch_stream *stream)
{
    return stream->saved_border > 0 && stream->saved_border <= stream->published;
}

bool batch_release_saved(struct batch *batch, struct batch_stream *stream)
{
    const uint32_t count = batch->config.kinds.state_blocks;
    if (stream->saved_border == 0)
        return false;
    if (has_saved(stream))
        (void)publish_entry(batch, stream->hashes[stream->saved_border - 1], 0, stream->saved, count);
    drop_entry(batch, stream->saved, count);
    stream->saved_border = 0;
    return true;
}

void batch_offer_saved(struct batch *batch, const uint8_t hash[PREFIX_HASH_BYTES])
{
    LIST_FOR_EACH (node, &batch->running) {
        struct batch_stream *stream = BATCH_STREAM(node);
        if (has_saved(stream) && memcmp(stream->hashes[stream->saved_border - 1], hash, PREFIX_HASH_BYTES) == 0)
            (void)batch_release_saved(batch, stream);
    }
}

/* ── rows ────────────────────────────────────────────────────────────────────────────────────────────────────── */

bool batch_window_covers(const struct batch *batch, const struct batch_stream *stream, uint32_t tokens)
{
    return batch->config.kinds.window_blocks == 0 || tokens <= stream->window_end * KV_BLOCK_TOKENS;
}

void batch_window_extend(struct batch *batch, struct batch_stream *stream, uint32_t tokens)
{
    while (!batch_window_covers(batch, stream, tokens)) {
        uint32_t *entry = window_entry(batch, stream, stream->window_end++);
        for (uint32_t i = 0; i < batch->config.kinds.window_blocks; i++) {
            entry[i] = kv_take(&batch->kv);
            CHECK(entry[i] != KV_NONE);
        }
    }
}

uint32_t batch_kinds_room(const struct batch *batch, const struct batch_stream *stream, uint32_t most)
{
    const uint32_t per_entry = batch->config.kinds.window_blocks, from = stream->planned;
    uint64_t end = (uint64_t)from + most;
    if (per_entry > 0) {
        const bool needs_one = !batch_window_covers(batch, stream, from + 1) && kv_available(&batch->kv) >= per_entry;
        const uint64_t entries = MAX_OF(spare_blocks(batch) / per_entry, (uint32_t)needs_one);
        end = MIN_OF(end, (stream->window_end + entries) * KV_BLOCK_TOKENS);
    }
    uint32_t stop = next_save(batch, stream, from, (uint32_t)end); /* a row saves once */
    if (stop > 0 && !is_saving_mark(stream))
        stop = next_save(batch, stream, stop * KV_BLOCK_TOKENS, (uint32_t)end);
    if (stop > 0)
        end = MAX_OF((stop - 1) * KV_BLOCK_TOKENS, from);
    return (uint32_t)(end - from);
}

void batch_kinds_plan(struct batch *batch, struct batch_stream *stream, uint32_t from, uint32_t to,
                      struct batch_row *row)
{
    const struct prefix_kinds *kinds = &batch->config.kinds;
    batch_window_extend(batch, stream, to);
    if (kinds->window_blocks > 0 && stream->window_sent < stream->window_end) {
        if (row->window.count == 0)
            row->window_first = MAX_OF(stream->window_sent, stream->window_first);
        row->window = (struct batch_blocks){window_entry(batch, stream, row->window_first),
                                            (stream->window_end - row->window_first) * kinds->window_blocks};
        stream->window_sent = stream->window_end;
    }
    if (stream->must_load)
        row->load = (struct batch_blocks){stream->loaded, kinds->state_blocks};
    stream->must_load = false;
    if (row->save_at == 0)
        plan_save(batch, stream, next_save(batch, stream, from, to), row);
}

/* ── results ─────────────────────────────────────────────────────────────────────────────────────────────────── */

void batch_window_publish(struct batch *batch, struct batch_stream *stream, uint32_t at)
{
    const struct prefix_kinds *kinds = &batch->config.kinds;
    if (kinds->window_blocks > 0 && publish_entry(batch, stream->hashes[at], kinds->state_blocks,
                                                  window_entry(batch, stream, at), kinds->window_blocks))
        stream->window_sent = MIN_OF(stream->window_sent, at);
}

/* Entries that no mark needs are evicted before anything else, or one long prompt would empty the cache. */
static void drop_window_before(struct batch *batch, struct batch_stream *stream, uint32_t end, bool is_marked)
{
    const uint32_t count = batch->config.kinds.window_blocks, span = prefix_window_span(&batch->config.kinds);
    for (; count > 0 && stream->window_first < end; stream->window_first++) {
        const uint32_t at = stream->window_first, *entry = window_entry(batch, stream, at);
        bool is_kept = is_marked || at < OPENING_BLOCKS;
        for (uint32_t border = at + 1; border <= at + span && !is_kept; border++)
            is_kept = is_mark(batch, stream, border);
        if (is_kept)
            drop_entry(batch, entry, count);
        else
            kv_discard(&batch->kv, entry, count);
    }
}

static void drop_loaded(struct batch *batch, struct batch_stream *stream)
{
    if (stream->is_loaded)
        drop_entry(batch, stream->loaded, batch->config.kinds.state_blocks);
    stream->is_loaded = stream->must_load = false;
}

void batch_kinds_advance(struct batch *batch, struct batch_stream *stream)
{
    drop_loaded(batch, stream);
    drop_window_before(batch, stream, window_start(batch, stream->published), false);
    if (stream->saved_at_mark && has_saved(stream))
        (void)batch_release_saved(batch, stream);
}

void batch_kinds_give_back(struct batch *batch, struct batch_stream *stream)
{
    drop_loaded(batch, stream);
    drop_window_before(batch, stream, stream->window_end, true);
    (void)batch_release_saved(batch, stream);
    stream->window_first = stream->window_end = stream->window_sent = 0;
}

void batch_kinds_check(const struct batch *batch, const struct batch_stream *stream, uint32_t *holders)
{
    const struct prefix_kinds *kinds = &batch->config.kinds;
    for (uint32_t at = stream->window_first; at < stream->window_end; at++) {
        for (uint32_t i = 0; i < kinds->window_blocks; i++) {
            const uint32_t block = window_entry(batch, stream, at)[i];
            holders[block]++;
            CHECK((batch->kv.blocks[block].state == KV_FINDABLE) == (at < stream->published));
        }
    }
    for (uint32_t i = 0; i < kinds->state_blocks; i++) {
        holders[stream->is_loaded ? stream->loaded[i] : 0] += stream->is_loaded;
        holders[stream->saved_border > 0 ? stream->saved[i] : 0] += stream->saved_border > 0;
    }
    if (stream->state == BATCH_RUNNING && kinds->window_blocks > 0)
        CHECK(stream->window_first == window_start(batch, stream->published) &&
              batch_window_covers(batch, stream, stream->planned));
}
