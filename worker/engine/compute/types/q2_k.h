/* types/q2_k: 256 weights of 2 bits, with a scale and a minimum of 4 bits for every 16:  w = d · scale · q − m · minimum.
 *
 * File: u8 scales[16], minima in the high nibbles; u8 q[64]; f16 d, m. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_TYPES_Q2_K_H
#define SHOAL_WORKER_ENGINE_COMPUTE_TYPES_Q2_K_H

#include "worker/engine/compute/types/nibbles.h"

TYPE_INLINE struct type_form q2_k_form(void)
{
    const struct type_form form = {8, 2, 0, false, TYPE_SCALES_NIBBLES, 80, TYPE_TABLE_NONE};
    return form;
}

TYPE_INLINE void q2_k_read(const uint8_t *file, unsigned block, struct type_block *out)
{
    nibbles_read_twos(file + 16, block, out->q);
    memcpy(out->scales, file + 2 * block, 2);
}

#endif
