/* vec_avx512: 16 float lanes in one register; the integer tiles are in tiles_avx512.h. See vec_c.h for what each function
 * means. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CPU_VEC_AVX512_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CPU_VEC_AVX512_H

#include <immintrin.h>
#include <stdint.h>
#include <string.h>

#include "worker/engine/compute/backend.h"
#include "worker/engine/compute/cpu/inline.h"
#include "worker/engine/compute/cpu/wide.h"

enum { VEC_TILE_FLOAT = 6, VEC_TILE_Q4 = 8, VEC_TILE_Q8 = 8, VEC_TILE_WIDE = 6 };
enum { VEC_REGISTERS = 32 }; /* of 16 floats */

typedef __m512 vf16;

KERNEL_INLINE vf16 vf_set1(float a)
{
    return _mm512_set1_ps(a);
}

KERNEL_INLINE vf16 vf_load(const float *from)
{
    return _mm512_loadu_ps(from);
}

KERNEL_INLINE vf16 vf_load_f16(const uint16_t *from)
{
    return _mm512_cvtph_ps(_mm256_loadu_si256((const __m256i *)(const void *)from));
}

KERNEL_INLINE vf16 vf_load_bf16(const uint16_t *from)
{
    const __m512i wide = _mm512_cvtepu16_epi32(_mm256_loadu_si256((const __m256i *)(const void *)from));
    return _mm512_castsi512_ps(_mm512_slli_epi32(wide, 16));
}

KERNEL_INLINE vf16 vf_load_i8(const int8_t *from)
{
    return _mm512_cvtepi32_ps(_mm512_cvtepi8_epi32(_mm_loadu_si128((const __m128i *)(const void *)from)));
}

KERNEL_INLINE vf16 vf_load_f8(const uint8_t *from)
{
    const __m256i words = _mm256_cvtepi8_epi16(_mm_loadu_si128((const __m128i *)(const void *)from));
    return _mm512_cvtph_ps(_mm256_and_si256(_mm256_slli_epi16(words, 7), _mm256_set1_epi16(~0x4000)));
}

KERNEL_INLINE vf16 vf_load_exponents(const uint8_t *from)
{
    const __m128i less = _mm_subs_epu8(_mm_loadu_si128((const __m128i *)(const void *)from), _mm_set1_epi8(1));
    return _mm512_castsi512_ps(_mm512_slli_epi32(_mm512_cvtepu8_epi32(less), 23));
}

KERNEL_INLINE vf16 vf_load_pairs(const int16_t *from)
{
    return _mm512_cvtepi32_ps(_mm512_madd_epi16(_mm512_loadu_si512(from), _mm512_set1_epi16(1)));
}

KERNEL_INLINE void vf_store(float *to, vf16 a)
{
    _mm512_storeu_ps(to, a);
}

KERNEL_INLINE void vf_store_f16(uint16_t *to, vf16 a)
{
    _mm256_storeu_si256((__m256i *)(void *)to, _mm512_cvtps_ph(a, _MM_FROUND_TO_NEAREST_INT));
}

KERNEL_INLINE void vf_store_bf16(uint16_t *to, vf16 a)
{
    const __m512i bits = _mm512_castps_si512(a);
    const __m512i odd = _mm512_and_si512(_mm512_srli_epi32(bits, 16), _mm512_set1_epi32(1));
    const __m512i rounded = _mm512_add_epi32(bits, _mm512_add_epi32(odd, _mm512_set1_epi32(0x7fff)));
    const __m512i quiet = _mm512_or_si512(bits, _mm512_set1_epi32(0x400000));
    const __mmask16 nan = _mm512_cmp_ps_mask(a, a, _CMP_UNORD_Q);
    const __m512i high = _mm512_srli_epi32(_mm512_mask_blend_epi32(nan, rounded, quiet), 16);
    _mm256_storeu_si256((__m256i *)(void *)to, _mm512_cvtepi32_epi16(high));
}

KERNEL_INLINE vf16 vf_add(vf16 a, vf16 b)
{
    return _mm512_add_ps(a, b);
}

KERNEL_INLINE vf16 vf_sub(vf16 a, vf16 b)
{
    return _mm512_sub_ps(a, b);
}

KERNEL_INLINE vf16 vf_mul(vf16 a, vf16 b)
{
    return _mm512_mul_ps(a, b);
}

KERNEL_INLINE vf16 vf_div(vf16 a, vf16 b)
{
    return _mm512_div_ps(a, b);
}

KERNEL_INLINE vf16 vf_max(vf16 a, vf16 b)
{
    return _mm512_max_ps(a, b);
}

KERNEL_INLINE vf16 vf_min(vf16 a, vf16 b)
{
    return _mm512_min_ps(a, b);
}

KERNEL_INLINE vf16 vf_fma(vf16 a, vf16 b, vf16 c)
{
    return _mm512_fmadd_ps(a, b, c);
}

KERNEL_INLINE vf16 vf_abs(vf16 a)
{
    return _mm512_abs_ps(a);
}

KERNEL_INLINE vf16 vf_zero_below(vf16 x, float limit, vf16 a)
{
    return _mm512_maskz_mov_ps((__mmask16)~_mm512_cmp_ps_mask(x, _mm512_set1_ps(limit), _CMP_LT_OQ), a);
}

KERNEL_INLINE vf16 vf_first(vf16 a, size_t count, float other)
{
    if (count >= 16)
        return a;
    return _mm512_mask_blend_ps((__mmask16)((1u << count) - 1u), _mm512_set1_ps(other), a);
}

KERNEL_INLINE vf16 vf_ldexp(vf16 a, vf16 shifted)
{
    return _mm512_castsi512_ps(
        _mm512_add_epi32(_mm512_castps_si512(a), _mm512_slli_epi32(_mm512_castps_si512(shifted), 23)));
}

KERNEL_INLINE float vf_sum(vf16 a)
{
    const __m256 eight = _mm256_add_ps(_mm512_castps512_ps256(a), _mm512_extractf32x8_ps(a, 1));
    const __m128 four = _mm_add_ps(_mm256_castps256_ps128(eight), _mm256_extractf128_ps(eight, 1));
    const __m128 two = _mm_add_ps(four, _mm_movehl_ps(four, four));
    return _mm_cvtss_f32(_mm_add_ss(two, _mm_movehdup_ps(two)));
}

KERNEL_INLINE float vf_largest(vf16 a)
{
    const __m256 eight = _mm256_max_ps(_mm512_castps512_ps256(a), _mm512_extractf32x8_ps(a, 1));
    const __m128 four = _mm_max_ps(_mm256_castps256_ps128(eight), _mm256_extractf128_ps(eight, 1));
    const __m128 two = _mm_max_ps(four, _mm_movehl_ps(four, four));
    return _mm_cvtss_f32(_mm_max_ss(two, _mm_movehdup_ps(two)));
}

KERNEL_INLINE void vf_store_low_bytes(int8_t *to, vf16 shifted)
{
    const __m128i bytes = _mm512_cvtepi32_epi8(_mm512_castps_si512(shifted));
    _mm_storeu_si128((__m128i *)(void *)to, bytes);
}

KERNEL_INLINE void vi_sum_pairs(const int8_t *q, int16_t pairs[2])
{
    const __m128i bytes = _mm_loadu_si128((const __m128i *)(const void *)q);
    __m128i sums = _mm_maddubs_epi16(_mm_set1_epi8(1), bytes);
    sums = _mm_add_epi16(sums, _mm_srli_si128(sums, 8));
    const int32_t two = _mm_cvtsi128_si32(_mm_add_epi16(sums, _mm_srli_si128(sums, 4)));
    memcpy(pairs, &two, sizeof two);
}

typedef __m512i vi64;

KERNEL_INLINE vi64 vi_load(const uint8_t *from)
{
    return _mm512_loadu_si512(from);
}

KERNEL_INLINE void vi_store(uint8_t *to, vi64 a)
{
    _mm512_storeu_si512(to, a);
}

KERNEL_INLINE vi64 vi_and(vi64 a, int32_t mask)
{
    return _mm512_and_si512(a, _mm512_set1_epi32(mask));
}

KERNEL_INLINE vi64 vi_or(vi64 a, vi64 b)
{
    return _mm512_or_si512(a, b);
}

KERNEL_INLINE vi64 vi_shift(vi64 a, const int left)
{
    return left >= 0 ? _mm512_slli_epi32(a, (unsigned)left) : _mm512_srli_epi32(a, (unsigned)-left);
}

KERNEL_INLINE vi64 vi_look_up(uint64_t low, uint64_t high, vi64 a)
{
    return _mm512_shuffle_epi8(_mm512_broadcast_i32x4(_mm_set_epi64x((long long)high, (long long)low)), a);
}

#include "worker/engine/compute/cpu/numbers.h"
#include "worker/engine/compute/cpu/tiles_avx512.h"

#endif
