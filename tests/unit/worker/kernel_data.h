/* kernel_data: random tensors, activations and key-value memory for the tests of kernels, and the paths to hold against
 * one another. */
#ifndef SHOAL_TESTS_UNIT_WORKER_KERNEL_DATA_H
#define SHOAL_TESTS_UNIT_WORKER_KERNEL_DATA_H

#include <math.h>
#include <string.h>

#include "base/bytes.h"
#include "base/check.h"
#include "base/mem.h"
#include "base/rng.h"
#include "worker/engine/compute/cpu/cpu.h"
#include "worker/engine/compute/types/half.h"
#include "worker/engine/compute/weights.h"

enum { PATHS_MAX = INSTRUCTIONS_COUNT };

static inline float random_float(struct rng *rng, float scale)
{
    return (float)((rng_unit(rng) * 2.0 - 1.0) * (double)scale);
}

static inline float *random_floats(struct rng *rng, size_t count, float scale)
{
    float *values = mem_new_array(float, count);
    for (size_t i = 0; i < count; i++)
        values[i] = random_float(rng, scale);
    return values;
}

/* The next number of columns that the type's blocks divide. */
static inline size_t whole_blocks(enum model_type type, size_t columns)
{
    const size_t block = model_type_block(type);
    return (columns + block - 1) / block * block;
}

/* A tensor in its file form; all quantised values occur, −128 of Q8_0 too, and all small scales. tensor.data is a new
 * array. */
static inline struct model_tensor random_tensor(struct rng *rng, enum model_type type, size_t rows, size_t columns)
{
    const size_t block = model_type_block(type), block_bytes = model_type_block_bytes(type);
    const size_t bytes = rows * columns / block * block_bytes;
    uint8_t *data = mem_alloc(bytes);
    for (size_t at = 0; at < bytes; at += block_bytes) {
        const struct type_form form = types_form(type);
        const float small = form.scales == TYPE_SCALES_NONE ? 1.0f : 1.0f / 64;
        const float value = random_float(rng, block == 1 ? 1.0f : 0.02f * small);
        const float minimum = random_float(rng, 0.1f * small);
        const uint16_t half = type == MODEL_BF16 ? bf16_from_float(value) : half_from_float(value);
        const uint16_t half_minimum = half_from_float(minimum);
        for (size_t i = 0; i < block_bytes; i++)
            data[at + i] = (uint8_t)(rng_u64(rng) >> 56);
        for (size_t i = 0; i < block_bytes && type == MODEL_FP8; i++)
            data[at + i] ^= (data[at + i] & 0x7f) == 0x7f; /* no NaN */
        if (type == MODEL_MXFP4)
            data[at] = (uint8_t)(116 + data[at] % 8);
        if (type == MODEL_FP8 || form.scales == TYPE_SCALES_EXPONENTS)
            continue;
        memcpy(data + at + form.d_at, type == MODEL_F32 ? (const void *)&value : (const void *)&half,
               type == MODEL_F32 ? 4 : 2);
        if (type_has_m(form))
            memcpy(data + at + form.d_at + 2, &half_minimum, 2);
    }
    return (struct model_tensor){.data = data, .type = type, .rows = rows, .columns = columns};
}

/* As ggml's dequantize_row_q6_K has it, for one weight. */
static inline double q6_k_weight(const uint8_t *at, size_t i)
{
    uint16_t d;
    memcpy(&d, at + 208, 2);
    const size_t half = i / 128, quarter = i % 128 / 32, l = i % 32;
    const int low = at[64 * half + l + (quarter % 2) * 32] >> (quarter < 2 ? 0 : 4) & 15;
    const int high = at[128 + 32 * half + l] >> 2 * quarter & 3;
    return (double)half_to_float(d) * (int8_t)at[192 + i / 16] * ((low | high << 4) - 32);
}

static inline int fifth_bit(const uint8_t *bits, size_t i)
{
    return (bits[i / 8] >> i % 8 & 1) << 4;
}

/* As get_scale_min_k4 and dequantize_row_q4_K have it; Q5_K has a fifth bit. */
static inline double q45_k_weight(const uint8_t *at, size_t i, bool has_fifth)
{
    uint16_t halves[2];
    memcpy(halves, at, 4);
    const uint8_t *s = at + 4, *nibbles = at + (has_fifth ? 48 : 16) + i / 64 * 32;
    const size_t j = i / 32, l = i % 32;
    const int scale = j < 4 ? s[j] & 63 : (s[j + 4] & 15) | (s[j - 4] >> 6) << 4;
    const int minimum = j < 4 ? s[j + 4] & 63 : s[j + 4] >> 4 | (s[j] >> 6) << 4;
    const int q = (j % 2 == 0 ? nibbles[l] & 15 : nibbles[l] >> 4) | (has_fifth ? (at[16 + l] >> j & 1) << 4 : 0);
    return (double)half_to_float(halves[0]) * scale * q - (double)half_to_float(halves[1]) * minimum;
}

/* A float of `mantissa` bits of mantissa, `exponent` of exponent and a sign, without infinities. */
static inline double small_float(int bits, int exponent, int mantissa)
{
    const int e = bits >> mantissa & ((1 << exponent) - 1), m = bits & ((1 << mantissa) - 1);
    const double size = ldexp(e == 0 ? 2 * m : m + (1 << mantissa), e - ((1 << (exponent - 1)) - 1) - mantissa);
    return (bits >> (exponent + mantissa) & 1) != 0 ? -size : size;
}

static inline int nibble_of(const uint8_t *bytes, size_t i)
{
    return i < 16 ? bytes[i] & 15 : bytes[i - 16] >> 4;
}

static inline double iq4_weight(const uint8_t *at, size_t i, bool has_scales)
{
    static const int values[] = {-127, -104, -83, -65, -49, -35, -22, -10, 1, 13, 25, 38, 53, 69, 89, 113};
    const double d = (double)half_to_float(load_u16le(at));
    const size_t j = i / 32;
    if (!has_scales)
        return d * values[nibble_of(at + 2, i)];
    const int scale = (int)((load_u32le(at + 4) >> 4 * j & 15) + 16 * (load_u16le(at + 2) >> 2 * j & 3));
    return d * (scale - 32) * values[nibble_of(at + 8 + 16 * j, i % 32)];
}

static inline double q23_k_weight(const uint8_t *at, size_t i, bool has_third)
{
    const size_t j = i / 16;
    const int low = at[(has_third ? 32 : 16) + i / 128 * 32 + i % 32] >> i % 128 / 32 * 2 & 3;
    if (!has_third)
        return (double)half_to_float(load_u16le(at + 80)) * (at[j] & 15) * low -
               (double)half_to_float(load_u16le(at + 82)) * (at[j] >> 4);
    const int scale = (j < 8 ? at[96 + j] & 15 : at[88 + j] >> 4) + 16 * (at[104 + j % 4] >> j / 4 * 2 & 3);
    return (double)half_to_float(load_u16le(at + 108)) * (scale - 32) *
           (low - ((at[i % 32] >> i / 32 & 1) != 0 ? 0 : 4));
}

/* Weight (row, column) in double, straight from the file form. */
static inline double tensor_weight(const struct model_tensor *tensor, size_t row, size_t column)
{
    const size_t block = model_type_block(tensor->type), bytes = model_type_block_bytes(tensor->type);
    const uint8_t *at = tensor->data + (row * tensor->columns + column) / block * bytes;
    const size_t i = column % block;
    uint16_t d, m;
    float f;
    memcpy(&d, at, 2);
    switch (tensor->type) {
    case MODEL_F32:
        memcpy(&f, at, 4);
        return (double)f;
    case MODEL_F16:
        return (double)half_to_float(d);
    case MODEL_BF16:
        return (double)bf16_to_float(d);
    case MODEL_Q8_0:
        return (double)half_to_float(d) * (int8_t)at[2 + i];
    case MODEL_Q6_K:
        return q6_k_weight(at, i);
    case MODEL_Q5_0:
        return (double)half_to_float(d) *
               (((i < 16 ? at[6 + i] & 15 : at[6 + i - 16] >> 4) | fifth_bit(at + 2, i)) - 16);
    case MODEL_Q5_1:
        memcpy(&m, at + 2, 2);
        return (double)half_to_float(d) * ((i < 16 ? at[8 + i] & 15 : at[8 + i - 16] >> 4) | fifth_bit(at + 4, i)) +
               (double)half_to_float(m);
    case MODEL_Q4_K:
    case MODEL_Q5_K:
        return q45_k_weight(at, i, tensor->type == MODEL_Q5_K);
    case MODEL_MXFP4:
        return ldexp(small_float(nibble_of(at + 1, i), 2, 1), at[0] - 127);
    case MODEL_MXFP4_HF:
        return small_float(at[i / 2] >> i % 2 * 4 & 15, 2, 1);
    case MODEL_FP8:
        return small_float(at[i], 4, 3);
    case MODEL_IQ4_NL:
    case MODEL_IQ4_XS:
        return iq4_weight(at, i, tensor->type == MODEL_IQ4_XS);
    case MODEL_Q3_K:
    case MODEL_Q2_K:
        return q23_k_weight(at, i, tensor->type == MODEL_Q3_K);
    case MODEL_Q4_0:
        return (double)half_to_float(d) * ((i < 16 ? at[2 + i] & 15 : at[2 + i - 16] >> 4) - 8);
    default:
        memcpy(&m, at + 2, 2);
        return (double)half_to_float(d) * (i < 16 ? at[4 + i] & 15 : at[4 + i - 16] >> 4) + (double)half_to_float(m);
    }
}

struct packed {
    struct backend_matrix matrix;
    uint8_t *memory;
};

static inline struct packed packed_of(const struct model_tensor *tensor)
{
    struct packed packed = {.memory =
                                mem_alloc(weights_matrix_bytes(tensor->type, tensor->rows, tensor->columns) + 64)};
    uint8_t *aligned = packed.memory + (64 - (uintptr_t)packed.memory % 64) % 64;
    weights_pack(tensor, aligned, &packed.matrix);
    return packed;
}

static inline struct backend_act act_new(size_t tokens, size_t columns)
{
    const size_t blocks = columns / BACKEND_BLOCK;
    return (struct backend_act){.columns = columns,
                                .q = mem_new_array(int8_t, tokens * columns),
                                .d = mem_new_array(float, tokens *blocks),
                                .dsum = mem_new_array(float, tokens *blocks),
                                .sum = mem_new_array(int32_t, tokens * blocks),
                                .pairs = mem_alloc_array(tokens * blocks, 4 * sizeof(int16_t))};
}

static inline void act_free(struct backend_act *act)
{
    mem_free(act->q);
    mem_free(act->d);
    mem_free(act->dsum);
    mem_free(act->sum);
    mem_free(act->pairs);
}

#endif
