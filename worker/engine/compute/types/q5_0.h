/* types/q5_0: 32 weights of 5 bits:  w = d · (q − 16).   File: f16 d; u32 fifth bits; u8 q[16], low nibbles first. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_TYPES_Q5_0_H
#define SHOAL_WORKER_ENGINE_COMPUTE_TYPES_Q5_0_H

#include "worker/engine/compute/types/nibbles.h"

TYPE_INLINE struct type_form q5_0_form(void)
{
    const struct type_form form = {1, 5, 16, false, TYPE_SCALES_NONE, 0, TYPE_TABLE_NONE};
    return form;
}

TYPE_INLINE void q5_0_read(const uint8_t *file, unsigned block, struct type_block *out)
{
    (void)block;
    nibbles_read(file + 6, out->q);
    nibbles_add_fifth(file + 2, out->q);
}

#endif
