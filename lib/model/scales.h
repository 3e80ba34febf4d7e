/* model/scales: the scales that a quantized folder keeps in tensors of their own.
 *
 * A scale covers a tile of weights: a whole matrix, a row, 128 × 128 (FP8), or 32 of a row (MXFP4). It is found from a
 * weight's address, so every view of a tensor (model/view.h) shares the tensor's scales. */
#ifndef SHOAL_MODEL_SCALES_H
#define SHOAL_MODEL_SCALES_H

#include "model/desc.h"

struct model_scales {
    const uint8_t *data; /* [matrices][down][across] */
    size_t bytes;
    enum model_type type; /* FP8's: F32, F16 or BF16. MXFP4's are exponents */
    size_t element_bytes;
    size_t down, across;
    size_t tile_rows, tile_bytes;
    /* The weights: [matrices][rows][row_bytes]. */
    const uint8_t *weights;
    size_t rows, row_bytes;
};

/* The scale of the weight at that address. */
static inline const uint8_t *scales_at(const struct model_scales *scales, const uint8_t *weight)
{
    const size_t at = (size_t)(weight - scales->weights), row = at / scales->row_bytes;
    const size_t down = row / scales->rows * scales->down + row % scales->rows / scales->tile_rows;
    return scales->data + (down * scales->across + at % scales->row_bytes / scales->tile_bytes) * scales->element_bytes;
}

#endif
