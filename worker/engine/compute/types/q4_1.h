/* types/q4_1: 32 weights of 4 bits:  w = d · q + m.   File: f16 d, m; u8 q[16], low nibbles first. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_TYPES_Q4_1_H
#define SHOAL_WORKER_ENGINE_COMPUTE_TYPES_Q4_1_H

#include "worker/engine/compute/types/nibbles.h"

TYPE_INLINE struct type_form q4_1_form(void)
{
    const struct type_form form = {1, 4, 0, true, TYPE_SCALES_NONE, 0, TYPE_TABLE_NONE};
    return form;
}

TYPE_INLINE void q4_1_read(const uint8_t *file, unsigned block, struct type_block *out)
{
    (void)block;
    nibbles_read(file + 4, out->q);
}

#endif
