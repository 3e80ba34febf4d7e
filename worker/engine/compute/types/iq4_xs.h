/* types/iq4_xs: 256 indices of 4 bits, with a scale of 6 bits for every 32:  w = d · (scale − 32) · table[q].
 *
 * File: f16 d; the scales' upper two bits in 2 bytes, and their lower four in 4; u8 q[8][16], each block as IQ4_NL's. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_TYPES_IQ4_XS_H
#define SHOAL_WORKER_ENGINE_COMPUTE_TYPES_IQ4_XS_H

#include "worker/engine/compute/types/nibbles.h"

TYPE_INLINE struct type_form iq4_xs_form(void)
{
    const struct type_form form = {8, 4, 128, false, TYPE_SCALES_WHOLE, 0, TYPE_TABLE_IQ4};
    return form;
}

TYPE_INLINE void iq4_xs_read(const uint8_t *file, unsigned block, struct type_block *out)
{
    const unsigned low = file[4 + block / 2] >> block % 2 * 4 & 15u, high = file[2 + block / 4] >> block % 4 * 2 & 3u;
    out->scales[0] = (uint8_t)((low | high << 4) - 32);
    nibbles_read(file + 8 + 16 * block, out->q);
}

#endif
