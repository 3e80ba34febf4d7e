/* types/q3_k: 256 weights of 3 bits, with a scale of 6 bits for every 16:  w = d · (scale − 32) · (q − 4).
 *
 * File: u8 third[32], low[64], scales[12]; f16 d. The lower two bits lie as Q2_K's; bit i of third[j] belongs to weight j
 * of block i. Scale i has its lower four bits in nibble i / 8 of byte i mod 8, and its upper two in byte 8 + i mod 4, from
 * bit 2 · (i / 4) on. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_TYPES_Q3_K_H
#define SHOAL_WORKER_ENGINE_COMPUTE_TYPES_Q3_K_H

#include "worker/engine/compute/types/nibbles.h"

TYPE_INLINE struct type_form q3_k_form(void)
{
    const struct type_form form = {8, 3, 4, false, TYPE_SCALES_HALVES, 108, TYPE_TABLE_NONE};
    return form;
}

TYPE_INLINE void q3_k_read(const uint8_t *file, unsigned block, struct type_block *out)
{
    nibbles_read_twos(file + 32, block, out->q);
    for (unsigned i = 0; i < 8; i++) {
        uint32_t third;
        memcpy(&third, file + 4 * i, 4);
        out->q[i] |= (third >> block & 0x01010101u) << 2;
    }
    for (unsigned i = 2 * block; i < 2 * block + 2; i++) {
        const unsigned low = file[96 + i % 8] >> i / 8 * 4 & 15u, high = file[104 + i % 4] >> i / 4 * 2 & 3u;
        out->scales[i % 2] = (uint8_t)((low | high << 4) - 32);
    }
}

#endif
