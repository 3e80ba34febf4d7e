/* types: see types.h and form.h. */
#include "worker/engine/compute/types/types.h"

#include <math.h>

#include "base/check.h"
#include "base/mem.h"
#include "model/scales.h"
#include "worker/engine/compute/types/half.h"

enum { ROWS = 16, BLOCK = 32, EXPONENT_OF_ONE = 127 };

static size_t float_bytes(enum model_type type)
{
    return type == MODEL_F32 ? 4 : 2;
}

static inline float float_at(enum model_type type, const uint8_t *from)
{
    float value;
    uint16_t half;
    if (type == MODEL_F32) {
        memcpy(&value, from, 4);
        return value;
    }
    memcpy(&half, from, 2);
    return type == MODEL_F16 ? half_to_float(half) : bf16_to_float(half);
}

size_t types_pack_bytes(enum model_type type, size_t columns)
{
    const struct type_form form = types_form(type);
    if (type == MODEL_FP8)
        return (columns + FP8_GROUP - 1) / FP8_GROUP * FP8_HEAD_BYTES + columns * ROWS;
    if (form.bits == 0)
        return columns * ROWS * float_bytes(type);
    CHECK(columns % ((size_t)BLOCK * form.blocks) == 0);
    return type_head_at(form, columns / BLOCK);
}

/* ── packing ─────────────────────────────────────────────────────────────────────────────────────────────────── */

static void pack_floats(size_t element, const uint8_t *from, size_t row, size_t columns, uint8_t *to)
{
    for (size_t k = 0; k < columns; k++)
        memcpy(to + (k * ROWS + row) * element, from + k * element, element);
}

TYPE_INLINE void put_word(uint8_t *to, size_t word, size_t row, uint32_t value)
{
    memcpy(to + 64 * word + 4 * row, &value, 4);
}

/* The numbers of one row's block. */
TYPE_INLINE void pack_numbers(const struct type_form form, const uint32_t q[8], size_t row, uint8_t *to)
{
    for (size_t i = 0; i < 8 && form.bits == 8; i++)
        put_word(to, i, row, q[i]);
    if (form.bits == 8)
        return;
    uint32_t top = 0, two[2] = {0, 0};
    for (unsigned i = 0; i < 8; i++) {
        top |= (q[i] >> (form.bits - 1) & 0x01010101u) << i;
        two[i / 4] |= (q[i] >> (form.bits & 4) & 0x03030303u) << i % 4 * 2;
    }
    if ((form.bits & 1) != 0)
        put_word(to, 0, row, top);
    for (unsigned i = 0; i < (form.bits & 2); i++)
        put_word(to, form.bits % 2 + i, row, two[i]);
    for (unsigned i = 0; i < (form.bits & 4); i++)
        put_word(to, form.bits % 4 + i, row, (q[i] & 0x0f0f0f0fu) | (q[i + 4] & 0x0f0f0f0fu) << 4);
}

TYPE_INLINE void pack_row(const struct type_form form, void (*read)(const uint8_t *, unsigned, struct type_block *),
                          size_t file_bytes, const uint8_t *from, size_t row, size_t columns, uint8_t *to)
{
    for (size_t b = 0; b < columns / BLOCK; b++) {
        const uint8_t *file = from + b / form.blocks * file_bytes;
        uint8_t *head = to + type_head_at(form, b), *at = to + type_block_at(form, b);
        struct type_block block;
        read(file, (unsigned)(b % form.blocks), &block);
        if (form.scales == TYPE_SCALES_EXPONENTS)
            head[row] = file[form.d_at];
        else
            memcpy(head + 2 * row, file + form.d_at, 2);
        if (type_has_m(form))
            memcpy(head + 32 + 2 * row, file + form.d_at + 2, 2);
        for (size_t i = 0; i < type_scales_bytes(form) / ROWS; i++)
            at[ROWS * i + row] = block.scales[i];
        pack_numbers(form, block.q, row, at + type_scales_bytes(form));
    }
}

static void pack_mxfp4_hf(const struct model_tensor *tensor, const uint8_t *from, size_t row, uint8_t *to)
{
    const uint8_t *exponents = tensor->scales != NULL ? scales_at(tensor->scales, from) : NULL;
    pack_row(mxfp4_form(), mxfp4_hf_read, BLOCK / 2, from, row, tensor->columns, to);
    for (size_t b = 0; b < tensor->columns / BLOCK; b++)
        to[type_head_at(mxfp4_form(), b) + row] = exponents != NULL ? exponents[b] : EXPONENT_OF_ONE;
}

/* Kernels would read E4M3's NaN as 480, so it goes into the scale. */
static void pack_fp8(const struct model_tensor *tensor, const uint8_t *from, size_t row, uint8_t *to)
{
    const struct model_scales *scales = tensor->scales;
    for (size_t first = 0; first < tensor->columns; first += FP8_GROUP) {
        float scale = FP8_SHRUNK;
        if (scales != NULL)
            scale *= float_at(scales->type, scales_at(scales, from + first));
        uint8_t *numbers = to + fp8_numbers_at(first) + row;
        bool has_nan = false;
        for (size_t k = 0; k < MIN_OF(tensor->columns - first, (size_t)FP8_GROUP); k++) {
            numbers[ROWS * k] = from[first + k];
            has_nan |= (from[first + k] & 0x7f) == 0x7f;
        }
        scale = has_nan ? NAN : scale;
        memcpy(to + fp8_group_at(first) + 4 * row, &scale, 4);
    }
}

#define PACK_CASE(type, name)                                                                                          \
    case MODEL_##type:                                                                                                 \
        pack_row(name##_form(), name##_read, model_type_block_bytes(MODEL_##type), rows[o], o, tensor->columns, to);   \
        break;

void types_pack_rows(const struct model_tensor *tensor, const uint8_t *const rows[16], uint8_t *to)
{
    for (size_t o = 0; o < ROWS; o++) {
        if (rows[o] == NULL)
            continue;
        switch (tensor->type) {
            TYPES_QUANTISED(PACK_CASE)
        case MODEL_MXFP4_HF:
            pack_mxfp4_hf(tensor, rows[o], o, to);
            break;
        case MODEL_FP8:
            pack_fp8(tensor, rows[o], o, to);
            break;
        default:
            pack_floats(float_bytes(tensor->type), rows[o], o, tensor->columns, to);
        }
    }
}

/* ── floats ──────────────────────────────────────────────────────────────────────────────────────────────────── */

/* 2^(e − 128) */
static float power_of_two(uint32_t e)
{
    return half_bits_float(e < 2 ? 0x200000u << e : (e - 1) << 23);
}

static void unpack_block(const struct type_form form, const uint8_t *head, const uint8_t *block, size_t row, float *out)
{
    const float d =
        form.scales == TYPE_SCALES_EXPONENTS ? power_of_two(head[row]) : float_at(MODEL_F16, head + 2 * row);
    const float m = type_has_m(form) ? float_at(MODEL_F16, head + 32 + 2 * row) : 0.0f;
    for (unsigned i = 0; i < BLOCK; i++)
        out[i] = type_weight(form, d, m, block, (unsigned)row, i);
}

void types_unpack(enum model_type type, const uint8_t *pack, size_t row, size_t columns, float *out)
{
    const struct type_form form = types_form(type);
    if (form.bits != 0) {
        for (size_t b = 0; b < columns / BLOCK; b++)
            unpack_block(form, pack + type_head_at(form, b), pack + type_block_at(form, b), row, out + b * BLOCK);
    } else if (type == MODEL_FP8) {
        for (size_t k = 0; k < columns; k++)
            out[k] = half_to_float(fp8_half(pack[fp8_numbers_at(k) + row])) *
                     float_at(MODEL_F32, pack + fp8_group_at(k) + 4 * row);
    } else {
        for (size_t k = 0; k < columns; k++)
            out[k] = float_at(type, pack + (k * ROWS + row) * float_bytes(type));
    }
}

void types_row(const struct model_tensor *tensor, const uint8_t *row, float *out)
{
    if (model_type_block(tensor->type) == 1) {
        for (size_t k = 0; k < tensor->columns; k++)
            out[k] = float_at(tensor->type, row + k * float_bytes(tensor->type));
        return;
    }
    const uint8_t *const rows[ROWS] = {row};
    uint8_t *pack = mem_alloc(types_pack_bytes(tensor->type, tensor->columns));
    types_pack_rows(tensor, rows, pack);
    types_unpack(tensor->type, pack, 0, tensor->columns, out);
    mem_free(pack);
}
