/* decoder: opens what a member of a group needs (threads, weights, KV pool, step memory), checks and executes plans.
 *
 * Everything is allocated at open, by the configuration's maxima; a plan that breaks them is refused (INVALID) before
 * anything is changed. decoder_step.c computes. */
#include "worker/engine/compute/decoder_walk.h"

#include <math.h>
#include <stdio.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/hash.h"
#include "base/mem.h"
#include "worker/engine/compute/cpu/cpu.h"
#include "worker/engine/compute/probe.h"
#include "worker/engine/compute/probe_device.h"

/* ── opening ─────────────────────────────────────────────────────────────────────────────────────────────────── */

static size_t columns_max(const struct model_desc *desc)
{
    const size_t columns = MAX_OF(MAX_OF(desc->hidden, desc->ffn), desc->q_heads * desc->head_dim);
    return (columns + BACKEND_BLOCK - 1) / BACKEND_BLOCK * BACKEND_BLOCK;
}

/* Memory of the step: from the stage's ranks where `shared`, else the decoder's own, which begins at a line. */
static void *take(struct decoder *decoder, size_t count, size_t size, bool shared)
{
    void *memory = shared ? decoder->group->ops->shared(decoder->group, count * size) : NULL;
    if (memory != NULL)
        return memory;
    CHECK(decoder->memory_count < COUNT_OF(decoder->memory));
    memory = mem_alloc_array(count + 64 / size + 1, size);
    decoder->memory[decoder->memory_count++] = memory;
    return backend_line(memory);
}

/* The step's, which the ranks fill together. */
static void take_act(struct decoder *decoder, struct backend_act *act, size_t tokens)
{
    const size_t columns = decoder->columns_max, blocks = columns / BACKEND_BLOCK;
    act->q = take(decoder, tokens * columns, sizeof *act->q, true);
    act->d = take(decoder, tokens * blocks, sizeof *act->d, true);
    act->dsum = take(decoder, tokens * blocks, sizeof *act->dsum, true);
    act->sum = take(decoder, tokens * blocks, sizeof *act->sum, true);
    act->pairs = take(decoder, tokens * blocks, sizeof *act->pairs, true);
    const size_t tiles = backend_tiles_bytes(decoder->backend, tokens, columns);
    act->tiles = tiles > 0 ? backend_line(take(decoder, tiles + 64, 1, true)) : NULL;
}

/* A thread's own. */
static void open_act(struct backend_act *act, size_t columns, size_t tokens)
{
    const size_t blocks = columns / BACKEND_BLOCK;
    act->q = mem_alloc_array(tokens * columns, sizeof *act->q);
    act->d = mem_alloc_array(tokens * blocks, sizeof *act->d);
    act->dsum = mem_alloc_array(tokens * blocks, sizeof *act->dsum);
    act->sum = mem_alloc_array(tokens * blocks, sizeof *act->sum);
    act->pairs = mem_alloc_array(tokens * blocks, sizeof *act->pairs);
}

static void close_act(struct backend_act *act)
{
    mem_free(act->q);
    mem_free(act->d);
    mem_free(act->dsum);
    mem_free(act->sum);
    mem_free(act->pairs);
}

/* For products of many tokens, if the path has its own order for them. */
static size_t tiles_bytes(const struct decoder_config *config, size_t tokens)
{
    const struct backend *backend;
    if (cpu_backend(config->cpu_path, &backend, NULL) != STATUS_OK)
        return 0; /* nor will a decoder open */
    return backend_tiles_bytes(backend, tokens, columns_max(config->desc)) + 64;
}

static size_t act_bytes(const struct decoder_config *config, size_t tokens)
{
    const struct backend_act *act = NULL; /* for its types */
    const size_t columns = columns_max(config->desc);
    return tiles_bytes(config, tokens) + tokens * columns * sizeof *act->q +
           tokens * (columns / BACKEND_BLOCK) *
               (sizeof *act->d + sizeof *act->dsum + sizeof *act->sum + sizeof *act->pairs);
}

static bool has_post_norms(const struct model_desc *desc)
{
    return desc->layer != NULL && desc->layer[0].tensor[ROLE_ATTN_POST_NORM].data != NULL;
}

size_t decoder_shared_bytes(const struct decoder_config *config)
{
    const struct model_desc *desc = config->desc;
    const size_t tokens = config->tokens_max, width = desc->q_heads * desc->head_dim;
    const size_t streams = has_post_norms(desc) ? 3 : 1;
    const size_t floats = tokens * ((streams + 1) * desc->hidden + width + desc->ffn) +
                          config->slots * desc->vocab_size + decoder_sparse_sizes(config, desc, 0).queries;
    return floats * sizeof(float) + act_bytes(config, tokens) + 14 * 64; /* each of the fourteen begins at a line */
}

static void take_partials(struct decoder *decoder)
{
    const size_t width = (decoder->shape.head_dim + 15) / 16 * 16;
    decoder->partials_count =
        decoder_attend_partials(&decoder->config, &decoder->weights.slices, pool_threads(decoder->pool));
    decoder->partials = take(decoder, decoder->partials_count, sizeof(struct backend_partial), false);
    float *found = take(decoder, decoder->partials_count * width, sizeof(float), false);
    for (size_t i = 0; i < decoder->partials_count; i++)
        decoder->partials[i].acc = found + i * width;
}

static void take_sparse(struct decoder *decoder)
{
    const struct decoder_sparse_sizes sizes =
        decoder_sparse_sizes(&decoder->config, &decoder->shape, decoder->weights.slices.kv_heads.count);
    decoder->sparse.queries = take(decoder, sizes.queries, sizeof(float), true);
    decoder->sparse.tables = take(decoder, sizes.tables, sizeof(uint32_t), false);
    decoder->sparse.scratch = take(decoder, sizes.thread_floats * pool_threads(decoder->pool), sizeof(float), false);
    decoder->sparse.thread_floats = sizes.thread_floats;
}

/* Activations that threads compute with. */
static void take_activations(struct decoder *decoder)
{
    const struct model_desc *shape = &decoder->shape;
    const struct weights_slices *slices = &decoder->weights.slices;
    const size_t tokens = decoder->config.tokens_max;
    decoder->attended = take(decoder, tokens * shape->q_heads * shape->head_dim, sizeof(float), true);
    decoder->gate = take(decoder, tokens * shape->ffn, sizeof(float), true);
    if (has_post_norms(shape)) {
        decoder->x_other = take(decoder, tokens * shape->hidden, sizeof(float), true);
        decoder->block = take(decoder, tokens * shape->hidden, sizeof(float), true);
    }
    decoder->normed = take(decoder, tokens * shape->hidden, sizeof(float), true);
    take_act(decoder, &decoder->act, tokens);
    decoder->q = take(decoder, tokens * slices->q_heads.count * shape->head_dim, sizeof(float), false);
    decoder->k = take(decoder, tokens * slices->kv_heads.count * shape->head_dim, sizeof(float), false);
    decoder->v = take(decoder, tokens * slices->kv_heads.count * shape->head_dim, sizeof(float), false);
    take_partials(decoder);
    if (decoder->config.attention != DECODER_DENSE)
        take_sparse(decoder);
    decoder->counters_count = slices->layers.count * DECODER_PHASES_PER_LAYER + DECODER_PHASES_PER_LAYER;
    decoder->counters = take(decoder, decoder->counters_count, sizeof(_Atomic size_t), false);
}

static size_t gating_bytes(const struct decoder_config *config)
{
    return 2 * sizeof(float) * config->tokens_max * DECODER_GATING_PACKS * BACKEND_PACK + 64;
}

static void take_threads(struct decoder *decoder)
{
    const bool samples = decoder->weights.slices.vocab.count > 0 && decoder->group->rank == 0;
    decoder->thread = mem_new_array(struct decoder_thread, pool_threads(decoder->pool));
    for (unsigned i = 0; i < pool_threads(decoder->pool); i++) {
        struct decoder_thread *own = &decoder->thread[i];
        if (decoder->device == NULL && decoder->encoder == NULL) {
            own->normed = mem_new_array(float, DECODER_PRIVATE_TOKENS * decoder->columns_max);
            own->sum = mem_new_array(float, decoder->columns_max);
            own->gating = mem_alloc(gating_bytes(&decoder->config));
            open_act(&own->act, decoder->columns_max, DECODER_PRIVATE_TOKENS);
        }
        if (samples)
            sampler_open(&own->sampler, decoder->shape.vocab_size);
    }
}

static void take_memory(struct decoder *decoder)
{
    const struct model_desc *shape = &decoder->shape;
    const size_t tokens = decoder->config.tokens_max, slots = decoder->config.slots, half = shape->rope_dim / 2;
    const size_t rows = decoder->encoder != NULL ? MAX_OF(tokens, (size_t)ENCODER_TEXTS_MAX) : tokens;
    decoder->x = take(decoder, rows * shape->hidden, sizeof(float), true);
    if (decoder->weights.slices.vocab.count > 0 && shape->pooling == MODEL_POOLING_NONE && decoder->device == NULL)
        decoder->logits = take(decoder, slots * shape->vocab_size, sizeof(float), true);
    if (decoder->device != NULL)
        decoder->device->id = take(decoder, DEVICE_ID_BYTES, 1, true);
    else if (decoder->encoder == NULL)
        take_activations(decoder);
    decoder->cosines = take(decoder, decoder->ropes * tokens * half, sizeof(float), false);
    decoder->sines = take(decoder, decoder->ropes * tokens * half, sizeof(float), false);
    decoder->frequencies = take(decoder, decoder->ropes * half, sizeof(double), false);
    decoder->tables = take(decoder, slots * decoder->config.blocks_per_slot_max, sizeof(uint32_t), false);
    decoder->table_count = take(decoder, slots, sizeof(uint32_t), false);
    decoder->token_id = take(decoder, tokens, sizeof(uint32_t), false);
    decoder->token_position = take(decoder, tokens, sizeof(uint32_t), false);
    decoder->token_row = take(decoder, tokens, sizeof(uint32_t), false);
    decoder->tiles = take(decoder, tokens, sizeof(struct decoder_tile), false);
    decoder->wanted = take(decoder, slots, sizeof(uint32_t), false);
    take_threads(decoder);
}

/* What besides ids and class decides a block's content. */
static void layout_hash(const struct decoder *decoder, const struct decoder_config *config, uint8_t out[32])
{
    const struct model_desc *desc = config->desc;
    const struct kvlayout_kinds kinds = decoder_kinds(config);
    uint8_t numbers[64];
    const uint64_t values[] = {(uint64_t)decoder->config.kv_type,
                               DECODER_BLOCK_TOKENS,
                               BACKEND_SPAN,
                               desc->layers,
                               desc->kv_heads,
                               desc->head_dim,
                               desc->rope_dim,
                               kinds.is_plain ? 1 : 2 + (kinds.window_blocks > 0) /* version of the layout */};
    for (size_t i = 0; i < COUNT_OF(values); i++)
        store_u64le(numbers + 8 * i, values[i]);
    const struct bytes parts[] = {BYTES_LITERAL("shoal kv layout"), bytes_of(desc->hash, sizeof desc->hash),
                                  bytes_of(numbers, sizeof numbers),
                                  bytes_of(decoder->frequencies, decoder->ropes * desc->rope_dim / 2 * sizeof(double))};
    crypto_blake2b(out, bytes_of(NULL, 0), parts, COUNT_OF(parts));
}

enum status decoder_check(const struct decoder_config *config, struct error *error)
{
    if (config->desc->pooling != MODEL_POOLING_NONE && config->device != NULL)
        return error_set(error, STATUS_UNSUPPORTED, "Embedding models run on the CPU, not on %s.", config->device);
    if (config->attention != DECODER_DENSE && config->device != NULL)
        return error_set(error, STATUS_UNSUPPORTED,
                         "--attention sparse runs on the CPU, not on %s; use --attention dense.", config->device);
    if (config->attention != DECODER_DENSE && config->desc->encoder)
        return error_set(error, STATUS_UNSUPPORTED, "--attention sparse needs a KV cache, and an encoder has none.");
    return STATUS_OK;
}

static enum status check_config(const struct decoder_config *config, struct error *error)
{
    CHECK(config->desc != NULL);
    if (config->blocks == 0 || config->slots == 0 || config->tokens_max == 0 || config->blocks_per_slot_max == 0)
        return error_set(error, STATUS_INVALID, "A decoder needs blocks, slots and tokens.");
    if (config->desc->layer == NULL || config->desc->embedding.data == NULL || config->desc->output.data == NULL)
        return error_set(error, STATUS_INVALID, "The model was opened without its weights.");
    return decoder_check(config, error);
}

/* Whether it is there is known before anything large is taken. */
static enum status find_device(struct decoder *decoder, struct error *error)
{
    struct decoder_device *device = decoder->device = mem_new(struct decoder_device);
    uint64_t available, total;
    enum status status =
        device_find(decoder->config.device, decoder->config.device_next, &device->ops, &device->index, error);
    return status == STATUS_OK ? device->ops->memory(device->index, &available, &total, error) : status;
}

enum status decoder_open(const struct decoder_config *config, struct decoder **out, struct error *error)
{
    enum status status = check_config(config, error);
    if (status != STATUS_OK)
        return status;
    if (crypto_init() != STATUS_OK)
        return error_set(error, STATUS_IO, "libsodium could not be initialised.");
    struct decoder *decoder = mem_new(struct decoder);
    decoder->config = *config;
    decoder->config.desc = NULL; /* not needed any more once open */
    decoder->shape = *config->desc;
    decoder->self = group_self();
    decoder->group = config->group != NULL ? config->group : &decoder->self;
    decoder->progress = decoder->group->progress != NULL ? decoder->group->progress : config->progress;
    decoder->columns_max = columns_max(config->desc);
    decoder->ropes = config->desc->rope[MODEL_ROPE_LOCAL].base != 0 ? MODEL_ROPES : 1;
    decoder->query_scale =
        config->desc->query_scale != 0 ? config->desc->query_scale : 1.0f / sqrtf((float)config->desc->head_dim);
    const unsigned members = decoder->group->ranks * decoder->group->stages;
    struct weights_slices slices;
    status = cpu_backend(config->cpu_path, &decoder->backend, error);
    if (status == STATUS_OK && config->device != NULL)
        status = find_device(decoder, error);
    if (status == STATUS_OK)
        status = weights_slices(config->desc, decoder->group, &slices, error);
    if (status == STATUS_OK)
        status = pool_open(config->threads, config->threads * members, &decoder->pool, error);
    if (status == STATUS_OK && config->desc->encoder)
        status = decoder_texts_open(decoder, config, error);
    else if (status == STATUS_OK)
        status = weights_open(&decoder->weights, config->desc, &slices, decoder->pool, error);
    if (status != STATUS_OK) {
        decoder_close(decoder);
        return status;
    }
    decoder->activate = config->desc->act == MODEL_ACT_GELU ? decoder->backend->geglu : decoder->backend->swiglu;
    take_memory(decoder);
    for (unsigned i = 0; i < decoder->ropes; i++)
        rope_frequencies(config->desc, i, decoder->frequencies + i * config->desc->rope_dim / 2);
    decoder->info.class_id = probe_class(decoder->backend, model_types(config->desc));
    if (config->attention != DECODER_DENSE)
        decoder->info.class_id = decoder_sparse_class(decoder, decoder->info.class_id);
    if (decoder->device != NULL && config->device_probed != NULL)
        decoder->device->products = *config->device_probed;
    else if (decoder->device != NULL)
        status = probe_device(config, &decoder->device->products, &decoder->info.class_id, error);
    layout_hash(decoder, config, decoder->info.layout_hash);
    if (status == STATUS_OK)
        status = decoder_pool_open(decoder, config, &slices, error);
    if (status == STATUS_OK && decoder->device != NULL)
        status = decoder_device_open(decoder, config->desc, error);
    if (status != STATUS_OK) {
        decoder_close(decoder);
        return status;
    }
    const char *computes = decoder->device != NULL ? config->device : decoder->backend->name;
    (void)snprintf(decoder->info.cpu_path, sizeof(decoder->info.cpu_path), "%s", computes);
    decoder->info.block_bytes = decoder->kv.block_bytes;
    decoder->info.weights_bytes = decoder->encoder != NULL ? config->desc->weights_bytes : decoder->weights.slab_bytes;
    decoder->info.weights = decoder->weights.found ? "found" : decoder->weights.shared.file > 0 ? "shared" : "own";
    decoder->shape.layer = NULL;
    decoder->shape.encoder_tensors = NULL;
    decoder->shape.embedding.data = decoder->shape.output.data = NULL;
    *out = decoder;
    return STATUS_OK;
}

void decoder_close(struct decoder *decoder)
{
    if (decoder == NULL)
        return;
    for (unsigned i = 0; decoder->thread != NULL && i < pool_threads(decoder->pool); i++) {
        mem_free(decoder->thread[i].normed);
        mem_free(decoder->thread[i].sum);
        mem_free(decoder->thread[i].gating);
        close_act(&decoder->thread[i].act);
        sampler_close(&decoder->thread[i].sampler);
    }
    mem_free(decoder->thread);
    decoder_device_close(decoder->device);
    decoder_adapters_close(decoder->adapters);
    for (size_t i = 0; i < decoder->memory_count; i++)
        mem_free(decoder->memory[i]);
    decoder_pool_close(decoder);
    encoder_close(decoder->encoder);
    mem_free(decoder->text_ids);
    weights_close(&decoder->weights);
    pool_close(decoder->pool);
    mem_free(decoder);
}

void decoder_info(const struct decoder *decoder, struct decoder_info *out)
{
    *out = decoder->info;
}

void decoder_estimate(const struct decoder_config *config, uint64_t *fixed_bytes, uint64_t *block_bytes)
{
    const struct model_desc *desc = config->desc;
    const struct group self = group_self();
    const struct group *group = config->group != NULL ? config->group : &self;
    struct weights_slices slices;
    *fixed_bytes = *block_bytes = 0;
    if (weights_slices(desc, group, &slices, NULL) != STATUS_OK)
        return;
    *block_bytes = decoder_pool_block_bytes(config, &slices);
    if (desc->encoder) {
        *fixed_bytes = decoder_texts_bytes(config);
        return;
    }
    const uint64_t per_token = sizeof(float) * (5 * desc->hidden + desc->ffn + 2 * desc->q_heads * desc->head_dim +
                                                2 * desc->kv_heads * desc->head_dim + desc->rope_dim) +
                               2 * columns_max(desc);
    const uint64_t per_slot =
        sizeof(uint32_t) * config->blocks_per_slot_max * (1 + decoder_kinds(config).window_blocks) +
        sizeof(float) * (desc->vocab_size + desc->hidden);
    const uint64_t threads = config->threads != 0 ? config->threads : pool_cores();
    const uint64_t partials = decoder_attend_partials(config, &slices, threads) *
                              (sizeof(struct backend_partial) + sizeof(float) * (desc->head_dim + 15));
    const struct decoder_sparse_sizes sparse = decoder_sparse_sizes(config, desc, slices.kv_heads.count);
    *fixed_bytes = weights_bytes(desc, &slices) + per_token * config->tokens_max + per_slot * config->slots + partials +
                   tiles_bytes(config, config->tokens_max) + sizeof(uint32_t) * sparse.tables +
                   sizeof(float) * (sparse.queries + threads * sparse.thread_floats) +
                   threads * (gating_bytes(config) + desc->vocab_size * 2 * (sizeof(float) + sizeof(uint64_t)));
}

uint64_t decoder_present(const struct decoder_config *config, uint64_t *shareable)
{
    const struct group self = group_self();
    struct weights_slices slices;
    *shareable = 0;
    if (config->desc->encoder ||
        weights_slices(config->desc, config->group != NULL ? config->group : &self, &slices, NULL) != STATUS_OK)
        return 0;
    return weights_present(config->desc, &slices, shareable);
}

/* ── plans ───────────────────────────────────────────────────────────────────────────────────────────────────── */

enum status decoder_run(struct decoder *decoder, const struct plan *plan, struct plan_result *result,
                        struct error *error)
{
    enum status status = decoder_plan_check(decoder, plan, error);
    if (status == STATUS_OK)
        status = decoder_adapters_plan(decoder, plan, error);
    if (status != STATUS_OK)
        return status;
    /* The last stage writes ids after it got activations from the first, so the head's clearing comes before. */
    for (size_t i = 0; i < plan->rows_count && group_is_head(decoder->group); i++)
        result->ids[i] = UINT32_MAX;
    decoder_plan_take(decoder, plan);
    decoder->plan = plan;
    decoder->result = result;
    atomic_store(&decoder->failed, STATUS_OK);
    for (size_t i = 0; i < decoder->counters_count; i++)
        atomic_store_explicit(&decoder->counters[i], 0, memory_order_relaxed);
    if (decoder->tokens > 0 && decoder->encoder != NULL)
        return decoder_texts_run(decoder, error);
    if (decoder->tokens > 0 && decoder->device != NULL)
        return decoder_device_run(decoder, error);
    if (decoder->tokens > 0)
        pool_run(decoder->pool, decoder_forward, decoder);
    status = (enum status)atomic_load(&decoder->failed);
    return status == STATUS_OK ? STATUS_OK : error_set(error, status, "The group is lost.");
}
