/* decoder_sparse: sparse attention: which of its stream's KV blocks a token reads.
 *
 * A stream that fails over, or a later turn, computes an answer again as a prompt. So what a token reads follows from its
 * queries, its position and the stored keys alone, in prompts as in decoding:
 *
 *   the first block │ the best of the complete blocks between (backend.h, kv_choose) │ the blocks of the last 256 tokens
 *
 * They become a block table of the token's own, one for each kv head, and decoder_attend.c reads that table as if it were a
 * shorter stream. Its length is a share of the position, with a floor (Nawrot et al., "The Sparse Frontier", 2025). Everything
 * is read at early positions, in the model's first layers, and in layers that have a window.
 *
 * A block's summary is written with its last token, and lies in the block: it is sealed, lent and kept with it. */
#include "worker/engine/compute/decoder/decoder_walk.h"

#include <string.h>

#include "base/bytes.h"
#include "base/hash.h"
#include "worker/engine/compute/probe.h"

enum { DENSE_LAYERS = 2, RECENT_TOKENS = 256, BLOCKS_MIN = 64 };

static const uint32_t divisors[] = {[DECODER_SPARSE] = 4, [DECODER_SPARSE_HALF] = 2, [DECODER_SPARSE_EIGHTH] = 8};

/* Of so many blocks, the number that a sparse token reads. */
static uint32_t budget(enum decoder_attention attention, uint32_t blocks)
{
    return MAX_OF(blocks / divisors[attention], (uint32_t)BLOCKS_MIN);
}

uint64_t decoder_sparse_class(const struct decoder *decoder, uint64_t dense_class)
{
    const uint64_t values[] = {
        divisors[decoder->config.attention], DECODER_DENSE_TOKENS, DENSE_LAYERS, RECENT_TOKENS, BLOCKS_MIN,
        probe_choosing(decoder->backend)};
    uint8_t numbers[sizeof(values)];
    for (size_t i = 0; i < COUNT_OF(values); i++)
        store_u64le(numbers + 8 * i, values[i]);
    return hash_xx64(numbers, sizeof(numbers), dense_class);
}

struct decoder_sparse_sizes decoder_sparse_sizes(const struct decoder_config *config, const struct model_desc *desc,
                                                 size_t kv_heads)
{
    if (config->attention == DECODER_DENSE)
        return (struct decoder_sparse_sizes){0};
    const size_t tokens = config->tokens_max, blocks = config->blocks_per_slot_max;
    return (struct decoder_sparse_sizes){.queries = tokens * desc->q_heads * desc->head_dim,
                                         .tables = tokens * kv_heads * budget(config->attention, (uint32_t)blocks),
                                         .thread_floats = (BACKEND_QUERIES_MAX + 1) * backend_packs(blocks) * 16};
}

static bool is_sparse_layer(const struct decoder *decoder, size_t layer)
{
    return decoder->config.attention != DECODER_DENSE && decoder->weights.layer[layer].window == 0 &&
           decoder->weights.slices.layers.first + layer >= DENSE_LAYERS;
}

static uint32_t *own_table(const struct decoder *decoder, size_t token, size_t kv_head)
{
    const size_t length = budget(decoder->config.attention, decoder->config.blocks_per_slot_max);
    return decoder->sparse.tables + (token * decoder->weights.slices.kv_heads.count + kv_head) * length;
}

struct decoder_context decoder_context_of(const struct decoder *decoder, size_t layer, size_t token, size_t kv_head)
{
    const uint32_t position = decoder->token_position[token];
    if (position < DECODER_DENSE_TOKENS || !is_sparse_layer(decoder, layer))
        return (struct decoder_context){decoder_table(decoder, layer, token, kv_head), position};
    const uint32_t blocks = budget(decoder->config.attention, position / DECODER_BLOCK_TOKENS + 1);
    return (struct decoder_context){own_table(decoder, token, kv_head),
                                    (blocks - 1) * DECODER_BLOCK_TOKENS + position % DECODER_BLOCK_TOKENS};
}

bool decoder_sparse_prepare(struct walk *walk, size_t layer)
{
    struct decoder *decoder = walk->decoder;
    const struct weights_slices *slices = &decoder->weights.slices;
    const size_t d = decoder->shape.head_dim, width = slices->q_heads.count * d;
    const struct pool_range own = pool_share(decoder->tokens, walk->thread, walk->threads);
    bool chooses = false;
    if (!is_sparse_layer(decoder, layer))
        return false;
    for (size_t token = 0; token < decoder->tokens; token++)
        chooses = chooses || decoder->token_position[token] >= DECODER_DENSE_TOKENS;
    for (size_t token = own.first; token < own.last; token++) {
        const uint32_t position = decoder->token_position[token];
        for (size_t h = 0; (position + 1) % DECODER_BLOCK_TOKENS == 0 && h < slices->kv_heads.count; h++) {
            const struct backend_kv view = decoder_view(decoder, layer, h);
            if (decoder_stores(decoder, layer, h))
                decoder->backend->kv_summarize(
                    &view, decoder_table(decoder, layer, token, h)[position / DECODER_BLOCK_TOKENS]);
        }
        if (chooses) /* another rank may have other q heads of the same kv head */
            memcpy(decoder->sparse.queries + (token * decoder->shape.q_heads + slices->q_heads.first) * d,
                   decoder->q + token * width, width * sizeof(float));
    }
    return chooses;
}

static void choose_blocks(const struct walk *walk, size_t layer, size_t token, size_t kv_head)
{
    const struct decoder *decoder = walk->decoder;
    const uint32_t position = decoder->token_position[token], blocks = position / DECODER_BLOCK_TOKENS + 1;
    const uint32_t first_recent = (position + 1 - RECENT_TOKENS) / DECODER_BLOCK_TOKENS, recent = blocks - first_recent;
    const size_t per_kv = decoder->shape.q_heads / decoder->shape.kv_heads;
    const size_t q_head = (decoder->weights.slices.kv_heads.first + kv_head) * per_kv;
    const struct backend_kv view = decoder_view(decoder, layer, kv_head);
    const uint32_t *all = decoder_table(decoder, layer, token, kv_head);
    uint32_t *table = own_table(decoder, token, kv_head);
    const struct backend_choice choice = {
        .q = decoder->sparse.queries + (token * decoder->shape.q_heads + q_head) * decoder->shape.head_dim,
        .heads = per_kv,
        .blocks = all + 1,
        .count = first_recent - 1,
        .wanted = budget(decoder->config.attention, blocks) - 1 - recent,
        .chosen = table + 1,
        .scratch = decoder->sparse.scratch + walk->thread * decoder->sparse.thread_floats};
    table[0] = all[0];
    decoder->backend->kv_choose(&view, &choice);
    memcpy(table + 1 + choice.wanted, all + first_recent, recent * sizeof(*table));
}

/* A prompt's tokens follow each other within a kv head, whose summaries so stay in the core's cache. */
void decoder_sparse_choose(struct walk *walk, size_t layer)
{
    const struct decoder *decoder = walk->decoder;
    const struct pool_range own =
        pool_share(decoder->weights.slices.kv_heads.count * decoder->tokens, walk->thread, walk->threads);
    for (size_t item = own.first; item < own.last; item++) {
        if (decoder->token_position[item % decoder->tokens] >= DECODER_DENSE_TOKENS)
            choose_blocks(walk, layer, item % decoder->tokens, item / decoder->tokens);
        walk_beat(walk);
    }
    walk_meet(walk);
}
