/* types/q4_k: 256 weights of 4 bits, with a scale and a minimum of 6 bits for every 32:  w = d · scale · q − m · minimum.
 *
 * File: f16 d, m; u8 scales[12], q[128]. Each 32 bytes of q have two blocks: the low nibbles, then the high ones. Scales
 * and minima 0..3 are the lower six bits of bytes 0..3 and 4..7, whose upper two are the upper two of scales and minima
 * 4..7; the rest of these is in the nibbles of bytes 8..11: scales low, minima high. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_TYPES_Q4_K_H
#define SHOAL_WORKER_ENGINE_COMPUTE_TYPES_Q4_K_H

#include "worker/engine/compute/types/nibbles.h"

TYPE_INLINE struct type_form q4_k_form(void)
{
    const struct type_form form = {8, 4, 0, true, TYPE_SCALES_MINIMA, 0, TYPE_TABLE_NONE};
    return form;
}

/* Q5_K has the same. */
TYPE_INLINE void q4_k_read_scales(const uint8_t scales[12], unsigned block, uint8_t out[2])
{
    const unsigned i = block % 4;
    if (block < 4) {
        out[0] = scales[i] & 63;
        out[1] = scales[4 + i] & 63;
    } else {
        out[0] = (uint8_t)((scales[8 + i] & 15) | scales[i] >> 6 << 4);
        out[1] = (uint8_t)(scales[8 + i] >> 4 | scales[4 + i] >> 6 << 4);
    }
}

TYPE_INLINE void q4_k_read(const uint8_t *file, unsigned block, struct type_block *out)
{
    q4_k_read_scales(file + 4, block, out->scales);
    nibbles_read_wide(file + 16 + 32 * (block / 2), block % 2, out->q);
}

#endif
