/* types/fp8: floats of 8 bits (E4M3) with scales from a tensor of their own:  w = scale · number, rounded once.
 *
 * Products take them as the floats that they are. Sixteen rows are packed together, in groups of 128 inputs, of which the
 * last may be shorter:  f32 scale[16], times FP8_SHRUNK;  u8 number[inputs][16]. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_TYPES_FP8_H
#define SHOAL_WORKER_ENGINE_COMPUTE_TYPES_FP8_H

#include "worker/engine/compute/types/form.h"

enum { FP8_GROUP = 128, FP8_HEAD_BYTES = 64, FP8_SHRUNK = 256 };

/* Where the group of input k begins in a pack. */
TYPE_INLINE size_t fp8_group_at(size_t k)
{
    return k / FP8_GROUP * (FP8_HEAD_BYTES + 16 * FP8_GROUP);
}

TYPE_INLINE size_t fp8_numbers_at(size_t k)
{
    return fp8_group_at(k) + FP8_HEAD_BYTES + k % FP8_GROUP * 16;
}

/* The f16 of number / FP8_SHRUNK, denormals too: the same bits in other places. */
TYPE_INLINE uint16_t fp8_half(uint8_t number)
{
    return (uint16_t)((number & 0x80u) << 8 | (number & 0x7fu) << 7);
}

#endif
