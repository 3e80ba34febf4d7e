/* types/form: what a quantised type is to kernels. One text for C and C++, which cpu/ and cuda/ both compile.
 *
 * Whatever the file's blocks look like, kernels see blocks of 32 inputs:  w = scale · (q − offset) + minimum, q a small
 * unsigned number, with one scale or one for each half. What is stored is q itself, or its index in a table. Sixteen
 * rows are packed together:
 *
 *   head   f16 d[16], or u8 exponents[16]; f16 m[16] if there are minima      shared by `blocks` blocks
 *   block  u8 or i8 of_scales[1 or 2][16] if the blocks have their own
 *          u1 top[16 rows][4 bytes]      with 3 or 5 bits. Byte i of a word has those of inputs i, 4 + i, 8 + i … from
 *          u2 two[2][16 rows][4]         with 2, 3 or 6.   bit 0 on: 8 inputs of one bit, or 4 of two
 *          u4 low[4][16 rows][4]         with 4, 5 or 6: low nibbles are inputs 0..15, high ones 16..31
 *          i8 q[8][16 rows][4]           with 8, the offset off already
 *
 * A type's own file says what its form is, and reads the file's blocks (types/types.h has the list). */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_TYPES_FORM_H
#define SHOAL_WORKER_ENGINE_COMPUTE_TYPES_FORM_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#ifdef __CUDACC__
#define TYPE_INLINE static __host__ __device__ __forceinline__
#else
#define TYPE_INLINE static inline __attribute__((always_inline, unused))
#endif

enum type_scales {
    TYPE_SCALES_NONE,     /* the head's d and m are the block's */
    TYPE_SCALES_MINIMA,   /* u8 s, u8 n: scale d · s, minimum −m · n */
    TYPE_SCALES_HALVES,   /* i8 s[2]: scale d · s[0] for inputs 0..15, d · s[1] for the others */
    TYPE_SCALES_NIBBLES,  /* u4 s, u4 n for each half: scale d · s, minimum −m · n */
    TYPE_SCALES_WHOLE,    /* i8 s: scale d · s */
    TYPE_SCALES_EXPONENTS /* none, and the head has u8 e instead of d: scale 2^(e − 128) */
};

enum type_table {
    TYPE_TABLE_NONE,
    TYPE_TABLE_E2M1, /* twice the floats of 4 bits: ± 0, 1, 2, 3, 4, 6, 8, 12 */
    TYPE_TABLE_IQ4   /* −127, −104, −83, −65, −49, −35, −22, −10, 1, 13, 25, 38, 53, 69, 89, 113 */
};

struct type_form {
    unsigned blocks; /* of 32 inputs, in one of the file's */
    unsigned bits;   /* that are stored of a weight: 2 to 6, or 8 */
    unsigned offset; /* taken off q, so that sums are small; minima make up for it where the type has them */
    bool minimum;    /* one for each block */
    enum type_scales scales;
    unsigned d_at; /* where d is in the file's block, and m behind it */
    enum type_table table;
};

/* Whether q takes a whole byte, so that a pair of products fills 16 bits. */
TYPE_INLINE bool type_fills_bytes(const struct type_form form)
{
    return form.offset == 128;
}

/* How many sums a block has: each half's own, if that has a scale of its own. */
TYPE_INLINE int type_parts(const struct type_form form)
{
    return form.scales == TYPE_SCALES_HALVES || form.scales == TYPE_SCALES_NIBBLES ? 2 : 1;
}

TYPE_INLINE bool type_has_m(const struct type_form form)
{
    return form.minimum || form.scales == TYPE_SCALES_NIBBLES;
}

/* The q of indices 8 · half … 8 · half + 7, from the lowest byte on. */
TYPE_INLINE uint64_t type_table_half(const struct type_form form, unsigned half)
{
    if (form.table == TYPE_TABLE_E2M1)
        return half == 0 ? 0x1c18161413121110u : 0x04080a0c0d0e0f10u;
    return half == 0 ? 0x766a5d4f3f2d1801u : 0xf1d9c5b5a6998d81u;
}

/* The q of what is stored. */
TYPE_INLINE unsigned type_look_up(const struct type_form form, unsigned stored)
{
    if (form.table == TYPE_TABLE_NONE)
        return stored;
    return (unsigned)(type_table_half(form, stored / 8) >> stored % 8 * 8) & 0xffu;
}

/* Bytes of 16 rows. */
TYPE_INLINE unsigned type_head_bytes(const struct type_form form)
{
    return form.scales == TYPE_SCALES_EXPONENTS ? 16 : type_has_m(form) ? 64 : 32;
}

TYPE_INLINE unsigned type_scales_bytes(const struct type_form form)
{
    if (form.scales == TYPE_SCALES_NONE || form.scales == TYPE_SCALES_EXPONENTS)
        return 0;
    return form.scales == TYPE_SCALES_WHOLE ? 16 : 32;
}

/* Of `top` and `two`. */
TYPE_INLINE unsigned type_high_bytes(const struct type_form form)
{
    return 64 * (form.bits % 4);
}

TYPE_INLINE unsigned type_block_bytes(const struct type_form form)
{
    return type_scales_bytes(form) + 64 * form.bits;
}

/* Where the head of block `block` is in a pack; the block's own bytes follow it. */
TYPE_INLINE size_t type_head_at(const struct type_form form, size_t block)
{
    return block / form.blocks * (type_head_bytes(form) + form.blocks * type_block_bytes(form));
}

TYPE_INLINE size_t type_block_at(const struct type_form form, size_t block)
{
    return type_head_at(form, block) + type_head_bytes(form) + block % form.blocks * type_block_bytes(form);
}

/* Input i's number in row `row` of a block, of its bytes behind the scales. */
TYPE_INLINE unsigned type_number(const struct type_form form, const uint8_t *numbers, unsigned row, unsigned i)
{
    const unsigned byte = 4 * row + i % 4, group = i / 4;
    if (form.bits == 8)
        return numbers[64 * group + byte] ^ 0x80u;
    unsigned stored = 0;
    if ((form.bits & 4) != 0)
        stored |= numbers[type_high_bytes(form) + 64 * (group % 4) + byte] >> group / 4 * 4 & 15u;
    if ((form.bits & 2) != 0)
        stored |= (numbers[64 * (form.bits % 2 + group / 4) + byte] >> group % 4 * 2 & 3u) << (form.bits & 4);
    if ((form.bits & 1) != 0)
        stored |= (numbers[byte] >> group & 1u) << (form.bits - 1);
    return type_look_up(form, stored);
}

/* The weight as the file has it; d and m are the head's. Products of a scale, a smaller one and a number are exact in 24
 * bits: only adding a minimum rounds. */
TYPE_INLINE float type_weight(const struct type_form form, float d, float m, const uint8_t *block, unsigned row,
                              unsigned i)
{
    const unsigned number = type_number(form, block + type_scales_bytes(form), row, i);
    const float q = (float)((int)number - (form.minimum ? 0 : (int)form.offset));
    const unsigned at = (i < 16 || type_parts(form) == 1 ? 0 : 16) + row;
    if (form.scales == TYPE_SCALES_HALVES || form.scales == TYPE_SCALES_WHOLE)
        return d * (float)(int8_t)block[at] * q;
    if (form.scales == TYPE_SCALES_NIBBLES)
        return d * (float)(block[at] & 15) * q - m * (float)(block[at] >> 4);
    if (form.scales == TYPE_SCALES_MINIMA)
        return d * (float)block[row] * q - m * (float)block[16 + row];
    return form.minimum ? d * q + m : d * q;
}

/* A block of one row, whatever the order in the file: q[i] has what is stored of inputs 4 · i … 4 · i + 3, a byte each. */
struct type_block {
    uint32_t q[8];
    uint8_t scales[2];
};

#endif
