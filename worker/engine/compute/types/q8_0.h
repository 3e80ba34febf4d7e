/* types/q8_0: 32 weights of 8 bits:  w = d · q.   File: f16 d; i8 q[32]. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_TYPES_Q8_0_H
#define SHOAL_WORKER_ENGINE_COMPUTE_TYPES_Q8_0_H

#include <string.h>

#include "worker/engine/compute/types/form.h"

TYPE_INLINE struct type_form q8_0_form(void)
{
    const struct type_form form = {1, 8, 128, false, TYPE_SCALES_NONE, 0, TYPE_TABLE_NONE};
    return form;
}

TYPE_INLINE void q8_0_read(const uint8_t *file, unsigned block, struct type_block *out)
{
    (void)block;
    memcpy(out->q, file + 2, 32);
}

#endif
