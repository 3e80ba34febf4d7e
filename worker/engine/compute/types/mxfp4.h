/* types/mxfp4: 32 floats of 4 bits and a power of two (OCP Microscaling Formats 1.0):  w = 2^(e − 128) · table[q].
 *
 * GGUF: u8 e; u8 q[16], low nibbles first. Folders (MXFP4_HF): u8 q[16], two neighbors to a byte; e is in a tensor of its
 * own. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_TYPES_MXFP4_H
#define SHOAL_WORKER_ENGINE_COMPUTE_TYPES_MXFP4_H

#include "worker/engine/compute/types/nibbles.h"

TYPE_INLINE struct type_form mxfp4_form(void)
{
    const struct type_form form = {1, 4, 16, false, TYPE_SCALES_EXPONENTS, 0, TYPE_TABLE_E2M1};
    return form;
}

TYPE_INLINE void mxfp4_read(const uint8_t *file, unsigned block, struct type_block *out)
{
    (void)block;
    nibbles_read(file + 1, out->q);
}

TYPE_INLINE void mxfp4_hf_read(const uint8_t *file, unsigned block, struct type_block *out)
{
    (void)block;
    for (unsigned i = 0; i < 8; i++) {
        const uint32_t two = file[2 * i] | (uint32_t)file[2 * i + 1] << 16;
        out->q[i] = (two | two << 4) & 0x0f0f0f0fu;
    }
}

#endif
