/* decoder_heads: attention as a layer's mixer: queries, keys and values from the stream, then decoder_attend.c.
 *
 *   q k v [gate] MEET │ norm, rotate, store MEET │ attend
 *
 * A layer that reads another's keys and values has only queries. */
#include "worker/engine/compute/decoder/decoder_walk.h"

#include <math.h>

void decoder_heads_take(struct decoder *decoder)
{
    const struct model_desc *shape = &decoder->shape;
    const struct weights_slices *slices = &decoder->weights.slices;
    const size_t tokens = decoder->config.tokens_max, q_rows = slices->q_heads.count * shape->head_dim;
    size_t kv_rows = 0;
    for (size_t i = slices->layers.first; i < slices->layers.first + slices->layers.count; i++)
        kv_rows = MAX_OF(kv_rows, weights_part(shape, slices, &shape->layer[i], ROLE_K).rows.count);
    decoder->q = decoder_take(decoder, tokens * q_rows, sizeof(float), false);
    decoder->k = decoder_take(decoder, tokens * kv_rows, sizeof(float), false);
    decoder->v = decoder_take(decoder, tokens * kv_rows, sizeof(float), false);
    if (decoder_widest(decoder, ROLE_ATTN_GATE) > 0)
        decoder->q_gate = decoder_take(decoder, tokens * q_rows, sizeof(float), false);
    if (shape->values_normed)
        decoder->ones = decoder_take(decoder, shape->head_dim, sizeof(float), false);
    for (size_t i = 0; decoder->ones != NULL && i < shape->head_dim; i++)
        decoder->ones[i] = 1.0F;
    decoder_attend_take(decoder, shape->head_dim);
    if (decoder->config.attention == DECODER_DENSE)
        return;
    const struct decoder_sparse_sizes sizes = decoder_sparse_sizes(&decoder->config, shape, slices->kv_heads.count);
    decoder->sparse.queries = decoder_take(decoder, sizes.queries, sizeof(float), true);
    decoder->sparse.tables = decoder_take(decoder, sizes.tables, sizeof(uint32_t), false);
    decoder->sparse.scratch = decoder_take(decoder, sizes.thread_floats * decoder->threads, sizeof(float), false);
    decoder->sparse.thread_floats = sizes.thread_floats;
}

/* A token's row of heads: normed, each by itself, if the layer has that norm; rotated; scaled. */
static void turn_heads(const struct walk *walk, size_t token, float *row, size_t columns, enum model_role norm,
                       float scale)
{
    const struct decoder *decoder = walk->decoder;
    const struct weights_layer *weights = walk_weights(walk);
    const size_t d = weights->head_dim;
    const size_t angles = ((size_t)weights->rope * decoder->config.tokens_max + token) * (decoder->shape.rope_dim / 2);
    for (float *head = row; head < row + columns; head += d) {
        if (weights->vector[norm] != NULL)
            decoder->backend->norm(head, weights->vector[norm], decoder->shape.rms_epsilon, d, head);
        decoder->backend->rope(head, decoder->cosines + angles, decoder->sines + angles, weights->rope_dim / 2, d,
                               scale);
    }
}

/* Makes a token's queries and keys what attention takes, and puts its keys and values into the pool. */
static void rotate_and_store(const struct walk *walk, size_t token)
{
    const struct decoder *decoder = walk->decoder;
    const struct weights_layer *weights = walk_weights(walk);
    const size_t d = weights->head_dim, q_rows = weights->matrix[ROLE_Q].rows, kv_rows = weights->matrix[ROLE_K].rows;
    const uint32_t position = decoder->token_position[token];
    const float scale = decoder->shape.query_scale != 0 ? decoder->shape.query_scale : 1.0F / sqrtf((float)d);
    float *k = decoder->k + token * kv_rows, *v = decoder->v + token * kv_rows;
    turn_heads(walk, token, decoder->q + token * q_rows, q_rows, ROLE_Q_NORM,
               scale * rope_query_growth(&decoder->shape, position));
    turn_heads(walk, token, k, kv_rows, ROLE_K_NORM, 1.0F);
    for (size_t h = 0; h * d < kv_rows; h++) {
        if (!decoder_stores(decoder, walk->layer, h))
            continue;
        const struct backend_kv view = decoder_view(decoder, walk->layer, h);
        const uint32_t block = decoder_table(decoder, walk->layer, token, h)[position / DECODER_BLOCK_TOKENS];
        if (decoder->shape.values_normed)
            decoder->backend->norm(v + h * d, decoder->ones, decoder->shape.rms_epsilon, d, v + h * d);
        decoder->backend->kv_store(&view, block, position % DECODER_BLOCK_TOKENS, k + h * d, v + h * d);
    }
}

void decoder_heads(struct walk *walk, size_t layer)
{
    const struct decoder *decoder = walk->decoder;
    const struct weights_layer *weights = walk_weights(walk);
    const size_t d = weights->head_dim, q_rows = weights->matrix[ROLE_Q].rows, kv_rows = weights->matrix[ROLE_K].rows;
    const struct product products[] = {walk_product(walk, ROLE_Q, ROLE_Q_BIAS, decoder->q, q_rows),
                                       walk_product(walk, ROLE_K, ROLE_K_BIAS, decoder->k, kv_rows),
                                       walk_product(walk, ROLE_V, ROLE_V_BIAS, decoder->v, kv_rows),
                                       walk_product(walk, ROLE_ATTN_GATE, ROLE_COUNT, decoder->q_gate, q_rows)};
    walk_multiply(walk, &walk->input, walk->tokens, products, COUNT_OF(products), false);
    walk_meet(walk);
    const struct pool_range tokens = pool_share(walk->tokens, walk->thread, walk->threads);
    for (size_t token = tokens.first; token < tokens.last; token++)
        rotate_and_store(walk, token);
    if (decoder->kv_is_gathered)
        walk_gather(walk);
    else
        walk_meet(walk);
    walk_note(walk, layer, GROUP_ATTEND);
    if (decoder_sparse_prepare(walk, layer)) {
        walk_gather(walk);
        decoder_sparse_choose(walk, layer);
    }
    const struct attending attending = {.q = decoder->q,
                                        .q_dim = d,
                                        .out = decoder->attended + weights->first_row[ROLE_Q],
                                        .out_dim = d,
                                        .out_stride = weights->attended,
                                        .sinks = weights->vector[ROLE_SINKS],
                                        .gates = weights_has(weights, ROLE_ATTN_GATE) ? decoder->q_gate : NULL};
    decoder_attend(walk, &attending);
}
