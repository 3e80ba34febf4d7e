/* encoder_pooling: one vector from those of a text's tokens, for our own encoder and for ONNX graphs. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_ENCODER_ENCODER_POOLING_H
#define SHOAL_WORKER_ENGINE_COMPUTE_ENCODER_ENCODER_POOLING_H

#include <math.h>

#include "base/check.h"
#include "worker/engine/compute/encoder/encoder.h"

/* The tokens' vectors are number_at(numbers, start + token · hidden + i). A sum is divided only for a text that keeps its norm:
 * the caller scales the others to length 1. */
static inline void encoder_pool(enum model_pooling pooling, const struct encoder_text *text, size_t hidden,
                                float (*number_at)(const void *numbers, size_t index), const void *numbers,
                                size_t start, float *out)
{
    size_t first = pooling == MODEL_POOLING_LAST ? text->count - 1 : text->unpooled;
    first = MIN_OF(first, text->count - 1);
    const size_t end = pooling == MODEL_POOLING_FIRST ? first + 1 : text->count;
    float total = 0;
    for (size_t token = first; token < end; token++) {
        const float weight = pooling == MODEL_POOLING_WEIGHTED ? (float)(token + 1) : 1;
        total += weight;
        for (size_t i = 0; i < hidden; i++) {
            const float x = weight * number_at(numbers, start + token * hidden + i);
            out[i] = token == first ? x : pooling == MODEL_POOLING_MAX ? fmaxf(out[i], x) : out[i] + x;
        }
    }
    total = pooling == MODEL_POOLING_ROOT ? sqrtf(total) : total;
    for (size_t i = 0; i < hidden && text->keeps_norm && pooling != MODEL_POOLING_MAX; i++)
        out[i] = out[i] / total;
}

#endif
