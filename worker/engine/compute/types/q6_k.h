/* types/q6_k: 256 weights of 6 bits, with a scale for every 16:  w = d · scale · (q − 32).
 *
 * File: u8 low[128], high[64]; i8 scales[16]; f16 d. Each half of 128 weights has 64 bytes of low and 32 of high: weight
 * 32 · i + j (i < 4, j < 32) has its low nibble in byte 32 · (i mod 2) + j, the lower one for i < 2, and its upper two
 * bits in byte j, from bit 2 · i on. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_TYPES_Q6_K_H
#define SHOAL_WORKER_ENGINE_COMPUTE_TYPES_Q6_K_H

#include "worker/engine/compute/types/nibbles.h"

TYPE_INLINE struct type_form q6_k_form(void)
{
    const struct type_form form = {8, 6, 32, false, TYPE_SCALES_HALVES, 208, TYPE_TABLE_NONE};
    return form;
}

TYPE_INLINE void q6_k_read(const uint8_t *file, unsigned block, struct type_block *out)
{
    const unsigned half = block / 4, i = block % 4;
    nibbles_read_wide(file + 64 * half + 32 * (i % 2), i / 2, out->q);
    for (unsigned j = 0; j < 8; j++) {
        uint32_t high;
        memcpy(&high, file + 128 + 32 * half + 4 * j, 4);
        out->q[j] |= (high >> 2 * i & 0x03030303u) << 4;
    }
    memcpy(out->scales, file + 192 + 2 * block, 2);
}

#endif
