/* decoder_memory: what a decoder takes besides its weights and its KV pool.
 *
 * One walk serves to allocate and to estimate: for a decoder that only counts, decoder_take adds the bytes up and returns
 * NULL. All ranks of a stage take the same shared memory in the same order. */
#include "worker/engine/compute/decoder/decoder_walk.h"

#include "base/mem.h"
#include "model/roles.h"
#include "worker/engine/compute/cpu/cpu.h"

enum { LINE = 64 };

/* The start of each of the decoder's own allocations. */
struct decoder_taken {
    struct decoder_taken *next;
};

void *decoder_take(struct decoder *decoder, size_t count, size_t size, bool shared)
{
    if (decoder->counted != NULL) {
        decoder->counted->all += count * size + LINE;
        decoder->counted->shared += shared ? count * size + LINE : 0;
        return NULL;
    }
    void *memory = shared ? decoder->group->ops->shared(decoder->group, count * size) : NULL;
    if (memory != NULL)
        return memory;
    struct decoder_taken *taken = mem_alloc_array(count + (sizeof *taken + LINE) / size + 1, size);
    taken->next = decoder->taken;
    decoder->taken = taken;
    return backend_line(taken + 1);
}

struct backend_act decoder_take_act(struct decoder *decoder, size_t rows, size_t tiled_rows, size_t columns,
                                    bool shared)
{
    const size_t blocks = rows * ((columns + BACKEND_BLOCK - 1) / BACKEND_BLOCK);
    const size_t tiles = backend_tiles_bytes(decoder->backend, tiled_rows, columns);
    struct backend_act act = {.columns = columns};
    act.q = decoder_take(decoder, blocks * BACKEND_BLOCK, sizeof *act.q, shared);
    act.d = decoder_take(decoder, blocks, sizeof *act.d, shared);
    act.dsum = decoder_take(decoder, blocks, sizeof *act.dsum, shared);
    act.sum = decoder_take(decoder, blocks, sizeof *act.sum, shared);
    act.pairs = decoder_take(decoder, blocks, sizeof *act.pairs, shared);
    uint8_t *memory = tiles > 0 ? decoder_take(decoder, tiles + LINE, 1, shared) : NULL;
    act.tiles = memory != NULL ? backend_line(memory) : NULL;
    return act;
}

size_t decoder_widest(const struct decoder *decoder, enum model_role role)
{
    const struct group_slice layers = decoder->weights.slices.layers;
    size_t widest = 0;
    for (size_t i = layers.first; i < layers.first + layers.count; i++) {
        const struct model_layer *layer = &decoder->shape.layer[i];
        if (layer->tensor[role].columns > 0)
            widest = MAX_OF(widest, model_layer_dim(&decoder->shape, layer, model_role(role)->columns));
    }
    return widest;
}

static float *take_rows(struct decoder *decoder, size_t columns)
{
    return decoder_take(decoder, decoder->config.tokens_max * columns, sizeof(float), true);
}

static void take_mixers(struct decoder *decoder)
{
    const struct group_slice layers = decoder->weights.slices.layers;
    unsigned kinds = 0;
    for (size_t i = layers.first; i < layers.first + layers.count; i++) {
        const enum model_mixer kind = decoder->shape.layer[i].mixer;
        if ((kinds >> kind & 1) == 0)
            decoder_mixers[kind].take(decoder);
        kinds |= 1U << kind;
    }
}

static void take_threads(struct decoder *decoder, size_t columns)
{
    const size_t gating = 2 * (size_t)decoder->config.tokens_max * DECODER_GATING_PACKS * BACKEND_PACK;
    const size_t tiled = decoder->backend->tiled_tokens_min <= DECODER_PRIVATE_TOKENS ? DECODER_PRIVATE_TOKENS : 0;
    for (size_t i = 0; i < decoder->threads; i++) {
        const struct decoder_thread own = {
            .normed = decoder_take(decoder, DECODER_PRIVATE_TOKENS * columns, sizeof(float), false),
            .sum = decoder_take(decoder, columns, sizeof(float), false),
            .gating = decoder_take(decoder, gating, sizeof(float), false),
            .act = decoder_take_act(decoder, DECODER_PRIVATE_TOKENS, tiled, columns, false)};
        if (decoder->thread != NULL)
            decoder->thread[i] = own;
    }
}

/* Activations that threads compute with. */
static void take_activations(struct decoder *decoder)
{
    const struct model_desc *shape = &decoder->shape;
    const size_t tokens = decoder->config.tokens_max, layers = decoder->weights.slices.layers.count;
    size_t columns = shape->hidden, normed = shape->hidden;
    for (enum model_role role = 0; role < ROLE_COUNT; role++) {
        if (model_role(role)->norm)
            normed = MAX_OF(normed, decoder_widest(decoder, role));
        if (model_role(role)->stack == DIM_ONE)
            columns = MAX_OF(columns, decoder_widest(decoder, role));
    }
    decoder->attended = take_rows(decoder, decoder_widest(decoder, ROLE_O));
    decoder->gate = take_rows(decoder, MAX_OF(decoder_widest(decoder, ROLE_DOWN), shape->ple_dim));
    if (decoder_widest(decoder, ROLE_ATTN_POST_NORM) > 0) {
        decoder->x_other = take_rows(decoder, shape->hidden);
        decoder->block = take_rows(decoder, shape->hidden);
    }
    if (shape->ple_dim > 0)
        decoder->ple = take_rows(decoder, layers * shape->ple_dim);
    if (decoder_widest(decoder, ROLE_PREDICT_JOIN) > 0)
        decoder->joined = take_rows(decoder, 2 * shape->hidden);
    decoder->normed = take_rows(decoder, normed);
    decoder->act = decoder_take_act(decoder, tokens, tokens, columns, true);
    take_mixers(decoder);
    if (decoder_widest(decoder, ROLE_ROUTER) > 0)
        decoder_experts_take(decoder);
    take_threads(decoder, columns);
    decoder->counters_count = (layers + 1) * DECODER_PHASES_PER_LAYER;
    decoder->counters = decoder_take(decoder, decoder->counters_count, sizeof(_Atomic size_t), false);
}

static bool samples(const struct decoder *decoder)
{
    return decoder->weights.slices.vocab.count > 0 && decoder->group->rank == 0;
}

void decoder_memory_open(struct decoder *decoder)
{
    const struct model_desc *shape = &decoder->shape;
    const size_t tokens = decoder->config.tokens_max, slots = decoder->config.slots, half = shape->rope_dim / 2;
    const size_t rows = shape->encoder ? MAX_OF(tokens, (size_t)ENCODER_TEXTS_MAX) : tokens;
    decoder->thread = decoder_take(decoder, decoder->threads, sizeof *decoder->thread, false);
    decoder->x = decoder_take(decoder, rows * shape->hidden, sizeof(float), true);
    if (group_is_last_stage(decoder->group) && shape->pooling == MODEL_POOLING_NONE && decoder->device == NULL)
        decoder->logits = decoder_take(decoder, slots * shape->vocab_size, sizeof(float), true);
    if (decoder->device != NULL)
        decoder->device->meeting = decoder_take(decoder, 1, sizeof(struct decoder_meeting), true);
    else if (!shape->encoder)
        take_activations(decoder);
    decoder->cosines = decoder_take(decoder, decoder->ropes * tokens * half, sizeof(float), false);
    decoder->sines = decoder_take(decoder, decoder->ropes * tokens * half, sizeof(float), false);
    decoder->frequencies = decoder_take(decoder, decoder->ropes * half, sizeof(double), false);
    decoder->tables = decoder_take(decoder, slots * decoder->config.blocks_per_slot_max, sizeof(uint32_t), false);
    decoder->table_count = decoder_take(decoder, slots, sizeof(uint32_t), false);
    decoder->token_id = decoder_take(decoder, tokens, sizeof(uint32_t), false);
    decoder->token_position = decoder_take(decoder, tokens, sizeof(uint32_t), false);
    decoder->token_row = decoder_take(decoder, tokens, sizeof(uint32_t), false);
    decoder->tiles = decoder_take(decoder, tokens, sizeof(struct decoder_tile), false);
    decoder->wanted = decoder_take(decoder, slots, sizeof(uint32_t), false);
    for (size_t i = 0; decoder->thread != NULL && samples(decoder) && i < decoder->threads; i++)
        sampler_open(&decoder->thread[i].sampler, shape->vocab_size);
}

void decoder_memory_close(struct decoder *decoder)
{
    for (size_t i = 0; decoder->thread != NULL && i < decoder->threads; i++)
        sampler_close(&decoder->thread[i].sampler);
    while (decoder->taken != NULL) {
        struct decoder_taken *taken = decoder->taken;
        decoder->taken = taken->next;
        mem_free(taken);
    }
}

/* A device's activations count as if threads computed them: it has much the same in its own memory. */
struct decoder_counted decoder_memory_count(const struct decoder_config *config, const struct weights_slices *slices)
{
    static const struct backend unknown; /* for a path that no decoder will open with */
    struct decoder_counted counted = {.shared = sizeof(struct decoder_meeting)};
    struct decoder *decoder = mem_new(struct decoder);
    decoder_describe(decoder, config);
    decoder->counted = &counted;
    decoder->weights.slices = *slices;
    decoder->threads = config->threads != 0 ? config->threads : pool_cores();
    if (cpu_backend(config->cpu_path, &decoder->backend, NULL) != STATUS_OK)
        decoder->backend = &unknown;
    decoder_memory_open(decoder);
    counted.all += decoder->threads * config->desc->vocab_size * 2 * (sizeof(float) + sizeof(uint64_t)); /* samplers */
    mem_free(decoder);
    return counted;
}
