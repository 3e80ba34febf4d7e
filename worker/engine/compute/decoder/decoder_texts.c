/* decoder_texts: a decoder's place in an engine, with an encoder in it: our own, or an ONNX graph.
 *
 * An encoder takes a text whole, but plans bring it in parts: so the pool's blocks hold the texts' ids instead of keys
 * and values, and when a row wants its token, which ends a text, the text is computed. Few of them are in a call at once:
 * as many as one may have. */
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "worker/engine/compute/decoder/decoder_parts.h"
#include "worker/engine/compute/encoder/onnx_encoder.h"

enum { HANG_FACTOR = 8 /* the agent ends an engine that takes so many times as long as it expected to */ };

/* Blocks of 16 ids. */
struct kvpool_shape decoder_texts_shape(void)
{
    return (struct kvpool_shape){.layers = 1, .kv_heads = 1, .head_dim = 1, .type = DECODER_KV_F32};
}

/* Of the texts that are computed together: one as long as any at least. */
static size_t tokens_max(const struct decoder_config *config)
{
    return MAX_OF((size_t)config->blocks_per_slot_max * DECODER_BLOCK_TOKENS, (size_t)config->tokens_max);
}

static struct encoder_config config_of(const struct decoder_config *config, struct pool *pool)
{
    return (struct encoder_config){.desc = config->desc,
                                   .cpu_path = config->cpu_path,
                                   .pool = pool,
                                   .progress = config->progress,
                                   .tokens_max = tokens_max(config)};
}

uint64_t decoder_texts_bytes(const struct decoder_config *config)
{
    const struct encoder_config encoder = config_of(config, NULL);
    return config->desc->is_onnx ? config->desc->weights_bytes : encoder_bytes(&encoder);
}

enum status decoder_texts_open(struct decoder *decoder, const struct decoder_config *config, struct error *error)
{
    if (decoder->group->ranks > 1 || decoder->group->stages > 1)
        return error_set(error, STATUS_UNSUPPORTED,
                         "An encoder runs in one process: it supports neither ranks nor stages.");
    decoder->text_ids = mem_new_array(uint32_t, tokens_max(config));
    if (config->desc->is_onnx) {
        const size_t context_tokens = (size_t)config->blocks_per_slot_max * DECODER_BLOCK_TOKENS;
        const struct onnx_encoder_config onnx = {.desc = config->desc,
                                                 .settings = config->onnx,
                                                 .threads = config->threads != 0 ? config->threads : pool_cores(),
                                                 .context_tokens = MIN_OF(context_tokens, config->desc->context_tokens),
                                                 .tokens_max = tokens_max(config)};
        return onnx_encoder_open(&onnx, &decoder->onnx, error);
    }
    const struct encoder_config encoder = config_of(config, decoder->pool);
    return encoder_open(&encoder, &decoder->encoder, error);
}

static uint32_t *ids_of(const struct decoder *decoder, const struct plan_row *row, size_t block)
{
    const uint32_t *table = decoder->tables + (size_t)row->slot * decoder->config.blocks_per_slot_max;
    return (uint32_t *)(void *)kvpool_block(&decoder->kv, table[block]);
}

/* The row's ids join those that the text has already. */
static void store(const struct decoder *decoder, const struct plan_row *row)
{
    for (uint32_t i = 0; i < row->count; i++) {
        const uint32_t position = row->position + i;
        ids_of(decoder, row, position / DECODER_BLOCK_TOKENS)[position % DECODER_BLOCK_TOKENS] = row->ids[i];
    }
}

/* Some of the step's texts, which are computed together. */
struct texts {
    struct encoder_text list[ENCODER_TEXTS_MAX];
    uint32_t row[ENCODER_TEXTS_MAX];
    size_t count, tokens;
};

/* The library shows no progress within a call, so the agent is told how long one may take. */
static enum status run_onnx(struct decoder *decoder, const struct texts *texts, struct error *error)
{
    decoder->expected_us = decoder->config.onnx->stall_us / HANG_FACTOR;
    decoder_note(decoder, 0, GROUP_DEVICE);
    const enum status status = onnx_encoder_run(decoder->onnx, texts->list, texts->count, decoder->x, error);
    decoder_note(decoder, 0, GROUP_IDLE);
    return status;
}

static enum status compute(struct decoder *decoder, struct texts *texts, struct error *error)
{
    const size_t hidden = decoder->shape.hidden, length = decoder->shape.pooling == MODEL_POOLING_SCORE ? 1 : hidden;
    enum status status = decoder->onnx != NULL
                             ? run_onnx(decoder, texts, error)
                             : encoder_run(decoder->encoder, texts->list, texts->count, decoder->x, error);
    for (size_t i = 0; i < texts->count && status == STATUS_OK && decoder->result->vectors != NULL; i++)
        memcpy(decoder->result->vectors + texts->row[i] * length, decoder->x + i * hidden, length * sizeof(float));
    texts->count = texts->tokens = 0;
    return status;
}

/* All ids of the text that the row ends. */
static void add(struct decoder *decoder, uint32_t index, struct texts *texts)
{
    const struct plan_row *row = &decoder->plan->rows[index];
    const size_t count = (size_t)row->position + row->count;
    uint32_t *ids = decoder->text_ids + texts->tokens;
    for (size_t i = 0; i < count; i += DECODER_BLOCK_TOKENS)
        memcpy(ids + i, ids_of(decoder, row, i / DECODER_BLOCK_TOKENS),
               MIN_OF(count - i, (size_t)DECODER_BLOCK_TOKENS) * sizeof *ids);
    texts->list[texts->count] = (struct encoder_text){
        .ids = ids, .count = count, .unpooled = row->pooling.unpooled, .keeps_norm = row->pooling.keeps_norm};
    texts->row[texts->count++] = index;
    texts->tokens += count;
}

enum status decoder_texts_run(struct decoder *decoder, struct error *error)
{
    const size_t most = tokens_max(&decoder->config);
    struct texts texts = {0};
    for (size_t i = 0; i < decoder->plan->rows_count; i++)
        store(decoder, &decoder->plan->rows[i]);
    for (size_t i = 0; i < decoder->wanted_count; i++) {
        const struct plan_row *row = &decoder->plan->rows[decoder->wanted[i]];
        enum status status = STATUS_OK;
        if (texts.count == ENCODER_TEXTS_MAX || texts.tokens + row->position + row->count > most)
            status = compute(decoder, &texts, error);
        if (status != STATUS_OK)
            return status;
        add(decoder, decoder->wanted[i], &texts);
        decoder->result->ids[decoder->wanted[i]] = 0; /* which means nothing: the text has its vector */
    }
    return compute(decoder, &texts, error);
}
