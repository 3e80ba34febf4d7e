/* decoder: opens what a member of a group needs (threads, weights, KV pool, step memory), checks and executes plans.
 *
 * Everything is allocated at open, by the configuration's maxima; a plan that breaks them is refused (INVALID) before
 * anything is changed. decoder_step.c computes. */
#include "worker/engine/compute/decoder/decoder_walk.h"

#include <math.h>
#include <stdio.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/hash.h"
#include "base/mem.h"
#include "model/features.h"
#include "worker/engine/compute/cpu/cpu.h"
#include "worker/engine/compute/decoder/probe_device.h"
#include "worker/engine/compute/encoder/onnx_encoder.h"
#include "worker/engine/compute/probe.h"

/* ── opening ─────────────────────────────────────────────────────────────────────────────────────────────────── */

static const unsigned DEVICE_FEATURES = MODEL_HAS_SCALES | MODEL_HAS_LONG_ROPE | MODEL_HAS_QUERY_GROWTH;
static const unsigned SPARSE_FEATURES =
    MODEL_HAS_ALL & ~(MODEL_HAS_RECURRENT | MODEL_HAS_LATENT | MODEL_HAS_LAYER_SIZES | MODEL_HAS_SHARED_KV);
/* A tap sees four inputs a layer, of the model's own sizes. */
static const unsigned TAP_FEATURES = MODEL_HAS_SCALES | MODEL_HAS_LONG_ROPE | MODEL_HAS_QUERY_GROWTH | MODEL_HAS_SINKS;
static const unsigned GATES_FEATURES = MODEL_HAS_EXPERTS | MODEL_HAS_ATTN_GATE | MODEL_HAS_CLAMPED_ACT;

static size_t context_of(const struct decoder_config *config)
{
    return (size_t)config->blocks_per_slot_max * DECODER_BLOCK_TOKENS;
}

void decoder_describe(struct decoder *decoder, const struct decoder_config *config)
{
    struct model_desc *shape = &decoder->shape;
    decoder->config = *config;
    *shape = *config->desc;
    decoder->self = group_self();
    decoder->group = config->group != NULL ? config->group : &decoder->self;
    decoder->progress = decoder->group->progress != NULL ? decoder->group->progress : config->progress;
    decoder->ropes = shape->rope[MODEL_ROPE_LOCAL].base != 0 ? MODEL_ROPES : 1;
    decoder->query_scale = shape->query_scale != 0 ? shape->query_scale : 1.0f / sqrtf((float)shape->head_dim);
    shape->rope_freq_factors = model_rope_factors(config->desc, context_of(config));
    /* The stream is kept divided by the residual scale, so that layers add to it as in any model. Only norms read it, and
     * they give the same if their epsilon is divided as the squares are. Models with this scale have no other norms. */
    if (shape->residual_scale != 0) {
        shape->embedding_scale = (shape->embedding_scale != 0 ? shape->embedding_scale : 1) / shape->residual_scale;
        shape->rms_epsilon /= shape->residual_scale * shape->residual_scale;
    }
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

static enum status check_device(const struct decoder_config *config, struct error *error)
{
    const struct model_desc *desc = config->desc;
    if (device_check_types(config->device, desc, error) != STATUS_OK)
        return STATUS_UNSUPPORTED;
    const char *feature = model_feature_beyond(desc, DEVICE_FEATURES);
    if (feature == NULL && desc->head_dim > BACKEND_DEVICE_HEAD_DIM_MAX)
        feature = "heads of more than 256";
    if (feature != NULL)
        return error_set(error, STATUS_UNSUPPORTED,
                         "The model has %s, which --device %s can't compute; use --engine vllm, or the CPU. On GPUs, "
                         "run " DEVICE_OTHER_SERVER ".",
                         feature, config->device);
    if (desc->query_growth != 0 && context_of(config) > desc->query_growth_tokens)
        return error_set(error, STATUS_UNSUPPORTED,
                         "Beyond %zu tokens the model has queries scaled by position, which --device %s can't compute; "
                         "use --context %zu, --engine vllm, or the CPU.",
                         desc->query_growth_tokens, config->device, desc->query_growth_tokens);
    return STATUS_OK;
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
    const char *feature = model_feature_beyond(config->desc, SPARSE_FEATURES);
    if (config->attention != DECODER_DENSE && feature != NULL)
        return error_set(error, STATUS_UNSUPPORTED,
                         "The model has %s, which --attention sparse doesn't support; use --attention dense.", feature);
    feature = model_feature_beyond(config->desc, TAP_FEATURES);
    if (config->tap.input != NULL && feature != NULL)
        return error_set(error, STATUS_UNSUPPORTED, "The model has %s, which calibration doesn't support.", feature);
    if (config->device != NULL && check_device(config, error) != STATUS_OK)
        return STATUS_UNSUPPORTED;
    return STATUS_OK;
}

static enum status check_config(const struct decoder_config *config, struct error *error)
{
    CHECK(config->desc != NULL);
    if (config->blocks == 0 || config->slots == 0 || config->tokens_max == 0 || config->blocks_per_slot_max == 0)
        return error_set(error, STATUS_INVALID, "A decoder needs blocks, slots and tokens.");
    const bool has_tensors = config->desc->embedding.data != NULL && config->desc->output.data != NULL;
    if (config->desc->layer == NULL || !(config->desc->is_onnx ? config->onnx != NULL : has_tensors))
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

/* Kernels count only for the models that use them. */
static uint64_t class_of(const struct decoder *decoder, const struct model_desc *desc)
{
    if (decoder->onnx != NULL)
        return onnx_encoder_class(decoder->onnx);
    uint64_t class_id = probe_class(decoder->backend, model_types(desc));
    class_id = probe_mixers(decoder->backend, model_features(desc), class_id);
    if ((model_features(desc) & GATES_FEATURES) != 0) {
        uint8_t gates[8];
        store_u64le(gates, probe_gates(decoder->backend));
        class_id = hash_xx64(gates, sizeof gates, class_id);
    }
    return decoder->config.attention != DECODER_DENSE ? decoder_sparse_class(decoder, class_id) : class_id;
}

enum status decoder_open(const struct decoder_config *config, struct decoder **out, struct error *error)
{
    enum status status = check_config(config, error);
    if (status != STATUS_OK)
        return status;
    if (crypto_init() != STATUS_OK)
        return error_set(error, STATUS_IO, "libsodium could not be initialised.");
    struct decoder *decoder = mem_new(struct decoder);
    decoder_describe(decoder, config);
    decoder->config.desc = NULL; /* not needed any more once open */
    decoder->shape.layer = mem_dup(config->desc->layer, config->desc->layers * sizeof(struct model_layer));
    const unsigned members = decoder->group->ranks * decoder->group->stages;
    struct weights_slices slices = {0};
    status = cpu_backend(config->cpu_path, &decoder->backend, error);
    if (status == STATUS_OK && config->device != NULL)
        status = find_device(decoder, error);
    if (status == STATUS_OK)
        status = weights_slices(config->desc, decoder->group, &slices, error);
    slices.borrowed = config->borrows;
    const unsigned threads = config->desc->is_onnx ? 1 : config->threads; /* the library has its own */
    if (status == STATUS_OK)
        status = pool_open(threads, threads * members, &decoder->pool, error);
    if (status == STATUS_OK && config->desc->encoder)
        status = decoder_texts_open(decoder, config, error);
    else if (status == STATUS_OK)
        status = weights_open(&decoder->weights, config->desc, &slices, decoder->pool, error);
    if (status != STATUS_OK) {
        decoder_close(decoder);
        return status;
    }
    decoder->threads = pool_threads(decoder->pool);
    decoder_memory_open(decoder);
    for (unsigned i = 0; i < decoder->ropes; i++)
        rope_frequencies(&decoder->shape, i, decoder->frequencies + i * config->desc->rope_dim / 2);
    decoder->info.class_id = class_of(decoder, config->desc);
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
    const char *computes = decoder->device != NULL ? config->device
                           : decoder->onnx != NULL ? onnx_encoder_name(decoder->onnx)
                                                   : decoder->backend->name;
    (void)snprintf(decoder->info.cpu_path, sizeof(decoder->info.cpu_path), "%s", computes);
    decoder->info.block_bytes = decoder->kv.block_bytes;
    decoder->info.weights_bytes = config->desc->encoder ? config->desc->weights_bytes : decoder->weights.slab_bytes;
    decoder->info.weights = decoder->weights.found ? "found" : decoder->weights.shared.file > 0 ? "shared" : "own";
    decoder->shape.encoder_tensors = NULL;
    decoder->shape.embedding.data = decoder->shape.output.data = NULL;
    *out = decoder;
    return STATUS_OK;
}

void decoder_close(struct decoder *decoder)
{
    if (decoder == NULL)
        return;
    decoder_device_close(decoder->device);
    decoder_adapters_close(decoder->adapters);
    decoder_memory_close(decoder);
    decoder_pool_close(decoder);
    encoder_close(decoder->encoder);
    onnx_encoder_close(decoder->onnx);
    mem_free(decoder->text_ids);
    weights_close(&decoder->weights);
    pool_close(decoder->pool);
    mem_free(decoder->shape.layer);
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
    slices.borrowed = config->borrows;
    *block_bytes = decoder_pool_block_bytes(config, &slices);
    if (desc->encoder) {
        *fixed_bytes = decoder_texts_bytes(config);
        return;
    }
    const uint64_t window_tables = (uint64_t)config->slots * decoder_kinds(config).window_blocks;
    *fixed_bytes = weights_bytes(desc, &slices) + decoder_memory_count(config, &slices).all +
                   window_tables * config->blocks_per_slot_max * sizeof(uint32_t);
}

/* No stage shares more than one that has all layers. */
size_t decoder_shared_bytes(const struct decoder_config *config)
{
    struct decoder_config whole = *config;
    const struct group self = group_self();
    struct weights_slices slices;
    whole.group = NULL;
    if (weights_slices(config->desc, &self, &slices, NULL) != STATUS_OK)
        return 0; /* nor will a decoder open */
    return decoder_memory_count(&whole, &slices).shared;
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
    if (status == STATUS_OK)
        status = decoder_recurrent_plan(decoder, plan, error);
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
    if (decoder->tokens > 0 && decoder->shape.encoder)
        return decoder_texts_run(decoder, error);
    if (decoder->tokens > 0 && decoder->device != NULL)
        return decoder_device_run(decoder, error);
    if (decoder->tokens > 0)
        pool_run(decoder->pool, decoder_forward, decoder);
    status = (enum status)atomic_load(&decoder->failed);
    return status == STATUS_OK ? STATUS_OK : error_set(error, status, "The group is lost.");
}
