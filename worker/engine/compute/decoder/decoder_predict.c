/* decoder_predict: what a prediction head (worker/engine/predictor.h) needs of decoders.
 *
 * The model's decoder hands out its last hidden states. The head's decoder has one layer, whose stream begins as a product of
 * those and the next tokens' embeddings. It has a single rank. */
#include "worker/engine/compute/decoder/decoder_walk.h"

void decoder_borrow(struct decoder *decoder, const struct decoder *from)
{
    CHECK(decoder->config.borrows && from->group->ranks == 1 && from->group->stages == 1);
    decoder->weights.embedding = from->weights.embedding;
    decoder->weights.output = from->weights.output;
}

void decoder_predict_join(struct walk *walk)
{
    const struct decoder *decoder = walk->decoder;
    const struct weights_layer *weights = &decoder->weights.layer[0];
    const struct backend_matrix *join = &weights->matrix[ROLE_PREDICT_JOIN];
    const size_t hidden = decoder->shape.hidden;
    const float epsilon = decoder->shape.rms_epsilon;
    const struct pool_range tokens = pool_share(walk->tokens, walk->thread, walk->threads);
    CHECK(decoder->joined != NULL);
    for (size_t token = tokens.first; token < tokens.last; token++) {
        float *to = decoder->joined + token * join->columns;
        decoder->backend->norm(walk->x + token * hidden, weights->vector[ROLE_PREDICT_EMBEDDING_NORM], epsilon, hidden,
                               to);
        decoder->backend->norm(decoder->plan->hidden + token * hidden, weights->vector[ROLE_PREDICT_HIDDEN_NORM],
                               epsilon, hidden, to + hidden);
    }
    walk_meet(walk);
    const struct input input =
        walk_prepare(walk, decoder->joined, join->columns, walk->tokens, NULL, backend_type_is_integer(join->type));
    const struct product product = {.matrix = join, .y = walk->x, .y_stride = hidden, .role = ROLE_COUNT};
    walk_multiply(walk, &input, walk->tokens, &product, 1, false);
    walk_meet(walk);
}

void decoder_predict_show(struct walk *walk)
{
    const struct decoder *decoder = walk->decoder;
    const size_t hidden = decoder->shape.hidden;
    walk_settle(walk);
    const struct pool_range tokens = pool_share(walk->tokens, walk->thread, walk->threads);
    for (size_t token = tokens.first; token < tokens.last && decoder->group->rank == 0; token++)
        decoder->backend->norm(walk->x + token * hidden, decoder->weights.output_norm, decoder->shape.rms_epsilon,
                               hidden, decoder->result->hidden + token * hidden);
    walk_meet(walk);
}
