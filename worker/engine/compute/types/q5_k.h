/* types/q5_k: 256 weights of 5 bits, with a scale and a minimum of 6 bits for every 32:  w = d · scale · q − m · minimum.
 *
 * File: f16 d, m; u8 scales[12], fifth[32], q[128]. As Q4_K's; bit i of fifth[j] belongs to weight j of block i. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_TYPES_Q5_K_H
#define SHOAL_WORKER_ENGINE_COMPUTE_TYPES_Q5_K_H

#include "worker/engine/compute/types/q4_k.h"

TYPE_INLINE struct type_form q5_k_form(void)
{
    const struct type_form form = {8, 5, 16, true, TYPE_SCALES_MINIMA, 0, TYPE_TABLE_NONE};
    return form;
}

TYPE_INLINE void q5_k_read(const uint8_t *file, unsigned block, struct type_block *out)
{
    q4_k_read_scales(file + 4, block, out->scales);
    nibbles_read_wide(file + 48 + 32 * (block / 2), block % 2, out->q);
    for (unsigned i = 0; i < 8; i++) {
        uint32_t fifth;
        memcpy(&fifth, file + 16 + 4 * i, 4);
        out->q[i] |= (fifth >> block & 0x01010101u) << 4;
    }
}

#endif
