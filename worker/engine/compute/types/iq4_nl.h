/* types/iq4_nl: 32 indices of 4 bits:  w = d · table[q].   File: f16 d; u8 q[16], low nibbles first. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_TYPES_IQ4_NL_H
#define SHOAL_WORKER_ENGINE_COMPUTE_TYPES_IQ4_NL_H

#include "worker/engine/compute/types/nibbles.h"

TYPE_INLINE struct type_form iq4_nl_form(void)
{
    const struct type_form form = {1, 4, 128, false, TYPE_SCALES_NONE, 0, TYPE_TABLE_IQ4};
    return form;
}

TYPE_INLINE void iq4_nl_read(const uint8_t *file, unsigned block, struct type_block *out)
{
    (void)block;
    nibbles_read(file + 2, out->q);
}

#endif
