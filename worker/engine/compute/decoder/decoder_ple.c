/* decoder_ple: per-layer embeddings (ROLE_PLE_TABLE in model/desc.h).
 *
 * They follow from a token's id alone, so each stage makes those of its own layers when a step begins, and nothing more
 * travels between stages. Rank 0 has the tables. */
#include "worker/engine/compute/decoder/decoder_walk.h"

#include <math.h>

static void finish_row(const struct walk *walk, const struct weights_layer *weights, uint32_t id, float *row)
{
    const struct decoder *decoder = walk->decoder;
    const size_t n = decoder->shape.ple_dim;
    const float shrink = 1 / sqrtf((float)decoder->shape.hidden), grow = sqrtf((float)n);
    float *listed = decoder->thread[walk->thread].sum;
    for (size_t i = 0; i < n; i++)
        row[i] = row[i] * shrink;
    decoder->backend->norm(row, weights->vector[ROLE_PLE_NORM], decoder->shape.rms_epsilon, n, row);
    decoder->backend->gather(&weights->matrix[ROLE_PLE_TABLE], id, listed);
    for (size_t i = 0; i < n; i++)
        row[i] = (row[i] + listed[i] * grow) * 0.70710678F;
}

void decoder_ple_enter(struct walk *walk)
{
    const struct decoder *decoder = walk->decoder;
    const struct weights_layer *layers = decoder->weights.layer;
    const size_t count = decoder->weights.slices.layers.count, n = decoder->shape.ple_dim;
    bool integer = false;
    for (size_t layer = 0; layer < count; layer++)
        integer = integer || layer_has_integers(&layers[layer], ROLE_PLE_PROJECT, ROLE_PLE_PROJECT);
    walk_embed(walk, decoder->block);
    const struct input input = walk_prepare(walk, decoder->block, decoder->shape.hidden, walk->tokens, NULL, integer);
    for (walk->layer = 0; walk->layer < count; walk->layer++) {
        float *y = decoder_ple_rows(decoder, walk->layer) + walk_weights(walk)->first_row[ROLE_PLE_PROJECT];
        const struct product product = walk_product(walk, ROLE_PLE_PROJECT, ROLE_COUNT, y, n);
        walk_multiply(walk, &input, walk->tokens, &product, 1, false);
        if (decoder_adapters_change(walk, ROLE_PLE_PROJECT))
            walk_meet(walk); /* the next layer's A·x takes the place of this one's */
    }
    walk_gather(walk);
    const struct pool_range items = pool_share(count * walk->tokens, walk->thread, walk->threads);
    for (size_t item = items.first; item < items.last && decoder->group->rank == 0; item++) {
        const size_t layer = item / walk->tokens, token = item % walk->tokens;
        finish_row(walk, &layers[layer], decoder->token_id[token], decoder_ple_rows(decoder, layer) + token * n);
    }
    walk_gather(walk);
}

void decoder_ple(struct walk *walk)
{
    const struct decoder *decoder = walk->decoder;
    const struct weights_layer *weights = walk_weights(walk);
    const size_t n = decoder->shape.ple_dim;
    const struct product gate =
        walk_product(walk, ROLE_PLE_GATE, ROLE_COUNT, decoder->gate + weights->first_row[ROLE_PLE_GATE], n);
    walk->input = walk_prepare(walk, NULL, decoder->shape.hidden, walk->tokens, NULL,
                               layer_has_integers(weights, ROLE_PLE_GATE, ROLE_PLE_GATE));
    walk_multiply(walk, &walk->input, walk->tokens, &gate, 1, false);
    walk_gather(walk);
    const struct pool_range tokens = walk_share_of_stage(walk, walk->tokens);
    walk_activate(walk, decoder->gate + tokens.first * n, decoder_ple_rows(decoder, walk->layer) + tokens.first * n,
                  (tokens.last - tokens.first) * n);
    walk_gather(walk);
    walk->input = walk_prepare(walk, decoder->gate, n, walk->tokens, NULL,
                               layer_has_integers(weights, ROLE_PLE_OUT, ROLE_PLE_OUT));
    walk_add(walk, ROLE_PLE_OUT, NULL, weights->vector[ROLE_PLE_POST_NORM]);
}
