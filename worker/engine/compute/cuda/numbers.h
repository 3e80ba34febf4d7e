/* cuda/numbers: the arithmetic that several kernels share, one number at a time: the same operations in the same order
 * as the CPU's kernels have (cpu/kernels.h), whose bits these are. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CUDA_NUMBERS_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CUDA_NUMBERS_H

#include "worker/engine/compute/cuda/device.h"
#include "worker/engine/compute/cuda/kernels.h"

#define MAGIC 12582912.0f /* 1.5 · 2^23: adding it rounds to the nearest integer, ties to even */

/* For threads and for the host, which sizes the grid. */
#define least(a, b) ((a) < (b) ? (a) : (b))

/* Types of memory that are read as floats: decoder_kv_type's, by the same numbers. */
enum element_type { ELEMENT_F32, ELEMENT_F16, ELEMENT_BF16, ELEMENT_I8 };

BOTH unsigned element_bytes(const enum element_type type)
{
    return type == ELEMENT_F32 ? 4 : type == ELEMENT_I8 ? 1 : 2;
}

DEVICE float element(const enum element_type type, const uint8_t *base, size_t index)
{
    if (type == ELEMENT_F32)
        return ((const float *)(const void *)base)[index];
    if (type == ELEMENT_I8)
        return (float)((const int8_t *)base)[index];
    const uint16_t half = ((const uint16_t *)(const void *)base)[index];
    return type == ELEMENT_F16 ? half_value(half) : bf16_value(half);
}

/* Two neighbours, the first at an even index. */
DEVICE void element_pair(const enum element_type type, const uint8_t *base, size_t index, float value[2])
{
    const uint8_t *at = base + index * element_bytes(type);
    if (type == ELEMENT_F32) {
        const struct words2 two = read2(at);
        value[0] = bits_float(two.word[0]);
        value[1] = bits_float(two.word[1]);
    } else if (type == ELEMENT_I8) {
        const uint16_t two = *(const uint16_t *)(const void *)at;
        value[0] = (float)(int8_t)(two & 255);
        value[1] = (float)(int8_t)(two >> 8);
    } else {
        const uint32_t two = *(const uint32_t *)(const void *)at;
        value[0] = type == ELEMENT_F16 ? half_value((uint16_t)two) : bf16_value((uint16_t)two);
        value[1] = type == ELEMENT_F16 ? half_value((uint16_t)(two >> 16)) : bf16_value((uint16_t)(two >> 16));
    }
}

/* Within the finite numbers of BF16 or F16. A NaN stays one. */
DEVICE float clamped(const bool bf16, float value)
{
    const float largest = bf16 ? 0x1.fep127f : 65504.0f;
    return value > largest ? largest : value < -largest ? -largest : value;
}

/* An input of tensor cores; `type` is BF16 or F16. */
DEVICE uint16_t rounded(const enum model_type type, float value)
{
    return type == MODEL_BF16 ? (uint16_t)halves_of(true, value, 0.0f) : half_of(clamped(false, value));
}

DEVICE void put(const struct kernels_out *out, size_t row, size_t column, float value)
{
    if (out->type == MODEL_F32)
        ((float *)out->data)[row * out->stride + column] = value;
    else
        ((uint16_t *)out->data)[row * out->stride + column] = rounded(out->type, value);
}

/* exp(x) for x ≤ 88; 0 for x < −87. */
DEVICE float exp_of(float x)
{
    const float shifted = fmaf(x, 0x1.715476p+0f, MAGIC);
    const float n = shifted - MAGIC;
    float r = fmaf(n, -0x1.62e4p-1f, x);
    r = fmaf(n, -0x1.7f7d1cp-20f, r);
    float p = 1.0f / 5040;
    p = fmaf(p, r, 1.0f / 720);
    p = fmaf(p, r, 1.0f / 120);
    p = fmaf(p, r, 1.0f / 24);
    p = fmaf(p, r, 1.0f / 6);
    p = fmaf(p, r, 0.5f);
    p = fmaf(p, r, 1.0f);
    p = fmaf(p, r, 1.0f);
    return x < -87.0f ? 0.0f : bits_float(float_bits(p) + (float_bits(shifted) << 23));
}

DEVICE float larger(float a, float b)
{
    return a > b ? a : b;
}

/* The horizontal sum of 16 virtual lanes. */
DEVICE float sum_lanes(const float *lanes)
{
    float sum[8];
    UNROLL
    for (int i = 0; i < 8; i++)
        sum[i] = lanes[i] + lanes[i + 8];
    UNROLL
    for (int i = 0; i < 4; i++)
        sum[i] = sum[i] + sum[i + 4];
    return (sum[0] + sum[2]) + (sum[1] + sum[3]);
}

/* What multiplies x before it is rounded to an int8, whose scale is `scale`. */
DEVICE float inverse_of(float scale)
{
    return scale > 0.0f ? 1.0f / scale : 0.0f;
}

/* The low byte is x · inverse, rounded. */
DEVICE uint32_t rounded_bits(float x, float inverse)
{
    return float_bits(x * inverse + MAGIC);
}

#endif
