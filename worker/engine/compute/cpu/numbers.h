/* numbers: a packed block's numbers as bytes (types/form.h), in the words of the path whose vec_*.h includes this. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CPU_NUMBERS_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CPU_NUMBERS_H

#include "worker/engine/compute/types/form.h"

KERNEL_INLINE vi64 wide_nibbles(const struct type_form form, const uint8_t *packed, const int i)
{
    return vi_and(vi_shift(vi_load(packed + type_high_bytes(form) + 64 * (i % 4)), i < 4 ? 0 : -4), 0x0f0f0f0f);
}

KERNEL_INLINE vi64 wide_twos(const struct type_form form, const uint8_t *packed, const int i)
{
    const int bits = (int)form.bits, at = bits & 4;
    return vi_and(vi_shift(vi_load(packed + 64 * (bits % 2 + i / 4)), at - i % 4 * 2), 0x03030303 << at);
}

/* What is stored of inputs 4 · i … 4 · i + 3, for 16 outputs. */
KERNEL_INLINE vi64 wide_stored(const struct type_form form, const uint8_t *packed, const int i)
{
    const int bits = (int)form.bits;
    vi64 q = bits < 4 ? wide_twos(form, packed, i) : wide_nibbles(form, packed, i);
    if (bits == 6)
        q = vi_or(q, wide_twos(form, packed, i));
    if ((bits & 1) != 0)
        q = vi_or(q, vi_and(vi_shift(vi_load(packed), bits - 1 - i), 0x01010101 << (bits - 1)));
    return q;
}

/* Their q. */
KERNEL_INLINE vi64 wide_numbers(const struct type_form form, const uint8_t *packed, const int i)
{
    const vi64 stored = wide_stored(form, packed, i);
    return form.table == TYPE_TABLE_NONE ? stored
                                         : vi_look_up(type_table_half(form, 0), type_table_half(form, 1), stored);
}

#endif
