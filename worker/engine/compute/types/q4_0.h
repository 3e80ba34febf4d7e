/* types/q4_0: 32 weights of 4 bits:  w = d · (q − 8).   File: f16 d; u8 q[16], low nibbles first. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_TYPES_Q4_0_H
#define SHOAL_WORKER_ENGINE_COMPUTE_TYPES_Q4_0_H

#include "worker/engine/compute/types/nibbles.h"

TYPE_INLINE struct type_form q4_0_form(void)
{
    const struct type_form form = {1, 4, 8, false, TYPE_SCALES_NONE, 0, TYPE_TABLE_NONE};
    return form;
}

TYPE_INLINE void q4_0_read(const uint8_t *file, unsigned block, struct type_block *out)
{
    (void)block;
    nibbles_read(file + 2, out->q);
}

#endif
