/* encoder: opens the weights and the memory of a call, checks texts, and has them computed (encoder_step.c).
 *
 * Everything is allocated at open. Several texts are put into groups that stay in the caches. Each thread takes a group
 * and computes it alone, in a part of the memory that is its own, so that nobody waits for others between two phases. Groups
 * that are too few for all threads are divided further. A long text, and what is still too little, is computed by all together. */
#include "worker/engine/compute/encoder/encoder.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "worker/engine/compute/cpu/cpu.h"
#include "worker/engine/compute/encoder/encoder_parts.h"
#include "worker/engine/compute/rope.h"

enum { TOGETHER_SPEEDUP_MAX = 12 /* some products of a small model have no more pieces to deal */ };

static size_t tokens_max(const struct encoder_config *config)
{
    return config->tokens_max != 0 ? config->tokens_max : config->desc->context_tokens;
}

static size_t padded(size_t head_dim)
{
    return (head_dim + 15) / 16 * 16;
}

static size_t key_block_bytes(const struct model_desc *desc)
{
    return DECODER_BLOCK_TOKENS * (padded(desc->head_dim) + desc->head_dim) * sizeof(float);
}

struct backend_kv encoder_keys(const struct encoder *encoder, size_t head)
{
    const size_t d = encoder->shape.head_dim, bytes = key_block_bytes(&encoder->shape);
    return (struct backend_kv){.blocks = encoder->keys + head * encoder->blocks_max * bytes,
                               .block_bytes = bytes,
                               .type = DECODER_KV_F32,
                               .head_dim = d,
                               .head_dim_padded = padded(d),
                               .values = DECODER_BLOCK_TOKENS * d * sizeof(float)};
}

/* ── opening ─────────────────────────────────────────────────────────────────────────────────────────────────── */

static size_t columns_max(const struct model_desc *desc)
{
    const size_t columns = MAX_OF(MAX_OF(desc->hidden, desc->ffn), desc->q_heads * desc->head_dim);
    return (columns + BACKEND_BLOCK - 1) / BACKEND_BLOCK * BACKEND_BLOCK;
}

/* Each text begins with a block of its own. */
static size_t blocks_max(size_t tokens)
{
    return tokens / DECODER_BLOCK_TOKENS + ENCODER_TEXTS_MAX;
}

static size_t counters(const struct model_desc *shape)
{
    return shape->layers * ENCODER_PHASES_PER_LAYER;
}

static void take_memory(struct encoder *encoder)
{
    const struct model_desc *shape = &encoder->shape;
    const size_t tokens = encoder->tokens_max, width = shape->q_heads * shape->head_dim;
    const size_t columns = columns_max(shape), blocks = tokens * columns / BACKEND_BLOCK;
    encoder->tiles = mem_new_array(struct encoder_tile, tokens);
    encoder->text_of = mem_new_array(uint32_t, tokens);
    encoder->counters = mem_new_array(_Atomic size_t, pool_threads(encoder->pool) * counters(shape) + 1);
    encoder->groups_taken = encoder->counters + pool_threads(encoder->pool) * counters(shape);
    encoder->x = mem_new_array(float, tokens * shape->hidden);
    encoder->block = mem_new_array(float, tokens * shape->hidden);
    encoder->q = mem_new_array(float, tokens *width);
    encoder->k = mem_new_array(float, tokens *width);
    encoder->v = mem_new_array(float, tokens *width);
    encoder->attended = mem_new_array(float, tokens *width);
    encoder->middle = mem_new_array(float, tokens * shape->ffn);
    encoder->up = shape->act == MODEL_ACT_SILU ? mem_new_array(float, tokens * shape->ffn) : NULL;
    encoder->act.q = mem_new_array(int8_t, tokens * columns);
    encoder->act.d = mem_new_array(float, blocks);
    encoder->act.dsum = mem_new_array(float, blocks);
    encoder->act.sum = mem_new_array(int32_t, blocks);
    encoder->act.pairs = mem_alloc_array(blocks, sizeof *encoder->act.pairs);
    const size_t tiles = backend_tiles_bytes(encoder->backend, tokens, columns);
    encoder->tiles_memory = tiles > 0 ? mem_alloc(tiles + 64) : NULL;
    encoder->act.tiles = tiles > 0 ? backend_line(encoder->tiles_memory) : NULL;
    encoder->keys = mem_alloc_array(encoder->blocks_max * shape->q_heads, key_block_bytes(shape));
    encoder->table = mem_new_array(uint32_t, encoder->blocks_max);
    for (uint32_t i = 0; i < encoder->blocks_max; i++)
        encoder->table[i] = i;
}

/* Angles of all positions. */
static void take_angles(struct encoder *encoder)
{
    const size_t half = encoder->shape.rope_dim / 2, context = encoder->shape.context_tokens;
    double *frequencies = mem_new_array(double, half);
    encoder->cosines = mem_new_array(float, context *half);
    encoder->sines = mem_new_array(float, context *half);
    rope_frequencies(&encoder->shape, MODEL_ROPE_GLOBAL, frequencies);
    for (size_t i = 0; i < context; i++)
        rope_angles(frequencies, half, 1, (uint32_t)i, encoder->cosines + i * half, encoder->sines + i * half);
    mem_free(frequencies);
}

enum status encoder_open(const struct encoder_config *config, struct encoder **out, struct error *error)
{
    const struct model_desc *desc = config->desc;
    if (!desc->encoder || desc->encoder_tensors_count == 0)
        return error_set(error, STATUS_INVALID, "The model is not an encoder, or was opened without its weights.");
    if (desc->head_dim > BACKEND_HEAD_DIM_MAX)
        return error_set(error, STATUS_UNSUPPORTED, "Heads of %zu are not supported (up to %d).", desc->head_dim,
                         BACKEND_HEAD_DIM_MAX);
    struct encoder *encoder = mem_new(struct encoder);
    encoder->shape = *desc;
    encoder->pool = config->pool;
    encoder->progress = config->progress;
    encoder->tokens_max = tokens_max(config);
    encoder->blocks_max = blocks_max(encoder->tokens_max);
    enum status status = cpu_backend(config->cpu_path, &encoder->backend, error);
    if (status == STATUS_OK)
        status = encoder_weights_open(&encoder->weights, desc, config->pool, error);
    if (status != STATUS_OK) {
        encoder_close(encoder);
        return status;
    }
    encoder->shape.layer = NULL;
    encoder->shape.encoder_tensors = NULL;
    take_memory(encoder);
    if (encoder->weights.positions_stride == 0)
        take_angles(encoder);
    *out = encoder;
    return STATUS_OK;
}

void encoder_close(struct encoder *encoder)
{
    if (encoder == NULL)
        return;
    void *const memory[] = {
        encoder->tiles, encoder->text_of, encoder->counters,    encoder->x,        encoder->block,   encoder->q,
        encoder->k,     encoder->v,       encoder->attended,    encoder->middle,   encoder->up,      encoder->cosines,
        encoder->sines, encoder->act.q,   encoder->act.d,       encoder->act.dsum, encoder->act.sum, encoder->act.pairs,
        encoder->keys,  encoder->table,   encoder->tiles_memory};
    for (size_t i = 0; i < COUNT_OF(memory); i++)
        mem_free(memory[i]);
    encoder_weights_close(&encoder->weights);
    mem_free(encoder);
}

uint64_t encoder_bytes(const struct encoder_config *config)
{
    const struct model_desc *desc = config->desc;
    const uint64_t tokens = tokens_max(config), width = desc->q_heads * desc->head_dim;
    const uint64_t floats = tokens * (2 * desc->hidden + 4 * width + 2 * desc->ffn);
    const uint64_t angles = desc->context_tokens * desc->rope_dim; /* of models that turn heads */
    return encoder_weights_bytes(desc) + (floats + angles) * sizeof(float) + 2 * tokens * columns_max(desc) +
           blocks_max(tokens) * desc->q_heads * key_block_bytes(desc);
}

/* ── texts ───────────────────────────────────────────────────────────────────────────────────────────────────── */

static enum status check_text(const struct encoder *encoder, const struct encoder_text *text, struct error *error)
{
    if (text->count == 0)
        return error_set(error, STATUS_INVALID, "A text has no tokens.");
    if (text->count > encoder->shape.context_tokens)
        return error_set(error, STATUS_INVALID, "A text has %zu tokens; the model accepts up to %zu.", text->count,
                         encoder->shape.context_tokens);
    for (size_t i = 0; i < text->count; i++) {
        if (text->ids[i] >= encoder->shape.vocab_size)
            return error_set(error, STATUS_INVALID, "A text has token id %u of %zu.", text->ids[i],
                             encoder->shape.vocab_size);
    }
    return STATUS_OK;
}

/* A document begins after the first separator, which no client's text is tokenized to. */
static size_t find_second(const struct encoder *encoder, const struct encoder_text *text)
{
    const struct vocab_tokenizer *tokenizer = &encoder->shape.tokenizer;
    for (size_t i = 0; i < text->count && encoder->weights.second_type != NULL; i++) {
        if (text->ids[i] == tokenizer->between[0])
            return i + tokenizer->between_count;
    }
    return text->count;
}

/* Lists where the text lies, and its tiles. */
static void take_text(struct encoder *encoder, size_t index, size_t *blocks)
{
    const size_t count = encoder->texts[index].count;
    encoder->places[index] =
        (struct encoder_place){encoder->tokens, *blocks, find_second(encoder, &encoder->texts[index])};
    for (size_t i = 0; i < count; i += BACKEND_QUERIES_MAX)
        encoder->tiles[encoder->tiles_count++] =
            (struct encoder_tile){.text = (uint32_t)index,
                                  .token = (uint32_t)(encoder->tokens + i),
                                  .count = (uint32_t)MIN_OF(count - i, (size_t)BACKEND_QUERIES_MAX)};
    for (size_t i = 0; i < count; i++)
        encoder->text_of[encoder->tokens++] = (uint32_t)index;
    *blocks += (count + DECODER_BLOCK_TOKENS - 1) / DECODER_BLOCK_TOKENS;
}

/* Lists texts that pass the layers together. */
static void take_texts(struct encoder *encoder, const struct encoder_text *texts, size_t count, float *vectors)
{
    size_t blocks = 0;
    encoder->texts = texts;
    encoder->texts_count = count;
    encoder->vectors = vectors;
    encoder->tokens = encoder->tiles_count = 0;
    for (size_t i = 0; i < count; i++)
        take_text(encoder, i, &blocks);
    for (size_t i = 0; i < counters(&encoder->shape); i++)
        atomic_store_explicit(&encoder->counters[i], 0, memory_order_relaxed);
}

/* ── groups ──────────────────────────────────────────────────────────────────────────────────────────────────── */

/* How much of the memory is each thread's, in tokens: whole tiles of a matrix unit. */
static size_t own_tokens(const struct encoder *encoder)
{
    return encoder->tokens_max / pool_threads(encoder->pool) / 16 * 16;
}

static size_t own_blocks(const struct encoder *encoder)
{
    return encoder->blocks_max / pool_threads(encoder->pool);
}

/* The encoder as a thread sees it that computes alone: its arrays are the thread's part of the memory. */
static void take_own(const struct encoder *encoder, unsigned thread, struct encoder *own)
{
    const struct model_desc *shape = &encoder->shape;
    const size_t token = thread * own_tokens(encoder), width = shape->q_heads * shape->head_dim;
    const size_t columns = columns_max(shape), block = token * columns / BACKEND_BLOCK;
    *own = *encoder;
    own->tiles += token;
    own->text_of += token;
    own->counters += thread * counters(shape);
    own->x += token * shape->hidden;
    own->block += token * shape->hidden;
    own->q += token * width;
    own->k += token * width;
    own->v += token * width;
    own->attended += token * width;
    own->middle += token * shape->ffn;
    own->up = encoder->up != NULL ? encoder->up + token * shape->ffn : NULL;
    own->act.q += token * columns;
    own->act.d += block;
    own->act.dsum += block;
    own->act.sum += block;
    own->act.pairs += block;
    if (encoder->act.tiles != NULL)
        own->act.tiles += backend_tiles_bytes(encoder->backend, token, columns);
    own->keys += thread * own_blocks(encoder) * key_block_bytes(shape);
}

static void run_apart(void *context, unsigned thread)
{
    struct encoder *encoder = context, own;
    struct pool_range group;
    take_own(encoder, thread, &own);
    while (group = pool_take(encoder->groups_taken, encoder->groups_count, 1), group.first < group.last) {
        const struct pool_range texts = encoder->groups[group.first];
        take_texts(&own, encoder->all + texts.first, texts.last - texts.first,
                   encoder->all_vectors + texts.first * encoder->shape.hidden);
        encoder_forward_alone(&own);
    }
}

static void run_together(struct encoder *encoder, struct pool_range texts)
{
    take_texts(encoder, encoder->all + texts.first, texts.last - texts.first,
               encoder->all_vectors + texts.first * encoder->shape.hidden);
    pool_run(encoder->pool, encoder_forward, encoder);
}

/* Whether a thread may compute the text alone. */
static bool is_short(const struct encoder *encoder, size_t text)
{
    return pool_threads(encoder->pool) > 1 && own_tokens(encoder) >= ENCODER_GROUP_TOKENS &&
           encoder->all[text].count <= ENCODER_GROUP_TOKENS;
}

/* The first group of these texts: one text, and as many more as `limit` tokens allow. */
static struct pool_range next_group(const struct encoder *encoder, struct pool_range texts, size_t limit)
{
    struct pool_range group = {texts.first, texts.first};
    const size_t blocks_limit = is_short(encoder, texts.first) ? own_blocks(encoder) : encoder->blocks_max;
    size_t tokens = 0, blocks = 0;
    while (group.last < texts.last) {
        const size_t more = encoder->all[group.last].count;
        tokens += more;
        blocks += (more + DECODER_BLOCK_TOKENS - 1) / DECODER_BLOCK_TOKENS;
        if (group.last > group.first && (tokens > limit || blocks > blocks_limit))
            break;
        group.last++;
    }
    return group;
}

/* Lists the groups of the short ones among these texts in encoder->groups, from `at` on. Returns how many there are. */
static size_t list_groups(struct encoder *encoder, struct pool_range texts, size_t limit, size_t at)
{
    size_t count = 0;
    while (texts.first < texts.last) {
        const struct pool_range group = next_group(encoder, texts, limit);
        if (is_short(encoder, group.first))
            encoder->groups[at + count++] = group;
        texts.first = group.last;
    }
    return count;
}

/* Adds the smallest groups of these texts that need no more threads than there are. False: all threads together are faster, which
 * are taken to work at a little over half their speed. */
static bool spread(struct encoder *encoder, struct pool_range texts)
{
    const size_t threads = pool_threads(encoder->pool), speedup = MIN_OF(1 + threads / 2, (size_t)TOGETHER_SPEEDUP_MAX);
    size_t tokens = 0, longest = 0;
    for (size_t i = texts.first; i < texts.last; i++) {
        const size_t count = is_short(encoder, i) ? encoder->all[i].count : 0;
        tokens += count;
        longest = MAX_OF(longest, count);
    }
    if (tokens <= ENCODER_GROUP_TOKENS) /* each thread would read all weights for very few */
        return false;
    for (size_t limit = longest; limit <= MIN_OF(tokens / speedup, (size_t)ENCODER_GROUP_TOKENS); limit++) {
        const size_t groups = list_groups(encoder, texts, limit, encoder->groups_count);
        if (groups <= threads) {
            encoder->groups_count += groups;
            return true;
        }
    }
    return false;
}

static void run_groups(struct encoder *encoder, size_t count)
{
    const size_t threads = pool_threads(encoder->pool);
    struct pool_range texts = {0, count};
    const size_t groups = list_groups(encoder, texts, ENCODER_GROUP_TOKENS, 0);
    encoder->groups_count = groups / threads * threads;
    /* The short texts before this one are computed apart. */
    size_t rest = encoder->groups_count < groups ? encoder->groups[encoder->groups_count].first : count;
    if (spread(encoder, (struct pool_range){rest, count}))
        rest = count;
    atomic_store_explicit(encoder->groups_taken, 0, memory_order_relaxed);
    if (encoder->groups_count > 0)
        pool_run(encoder->pool, run_apart, encoder);
    while (texts.first < count) {
        const struct pool_range group = next_group(encoder, texts, ENCODER_GROUP_TOKENS);
        if (group.first >= rest || !is_short(encoder, group.first))
            run_together(encoder, group);
        texts.first = group.last;
    }
}

enum status encoder_run(struct encoder *encoder, const struct encoder_text *texts, size_t count, float *vectors,
                        struct error *error)
{
    size_t tokens = 0;
    for (size_t i = 0; i < count; i++) {
        enum status status = check_text(encoder, &texts[i], error);
        if (status != STATUS_OK)
            return status;
        tokens += texts[i].count;
    }
    if (tokens > encoder->tokens_max || count > ENCODER_TEXTS_MAX)
        return error_set(error, STATUS_INVALID, "%zu texts have %zu tokens; at most %d and %zu are possible.", count,
                         tokens, ENCODER_TEXTS_MAX, encoder->tokens_max);
    encoder->all = texts;
    encoder->all_vectors = vectors;
    run_groups(encoder, count);
    return STATUS_OK;
}
