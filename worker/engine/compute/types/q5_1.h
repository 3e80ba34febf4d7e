/* types/q5_1: 32 weights of 5 bits:  w = d · q + m.   File: f16 d, m; u32 fifth bits; u8 q[16], low nibbles first. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_TYPES_Q5_1_H
#define SHOAL_WORKER_ENGINE_COMPUTE_TYPES_Q5_1_H

#include "worker/engine/compute/types/nibbles.h"

TYPE_INLINE struct type_form q5_1_form(void)
{
    const struct type_form form = {1, 5, 16, true, TYPE_SCALES_NONE, 0, TYPE_TABLE_NONE};
    return form;
}

TYPE_INLINE void q5_1_read(const uint8_t *file, unsigned block, struct type_block *out)
{
    (void)block;
    nibbles_read(file + 8, out->q);
    nibbles_add_fifth(file + 4, out->q);
}

#endif
