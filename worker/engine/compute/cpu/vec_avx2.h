/* vec_avx2: 16 float lanes as two registers of eight, and the integer tiles with AVX2, FMA and F16C.
 *
 * See vec_c.h for what each function means. Integer dots use vpmaddubsw (unsigned × signed, pairs added with
 * saturation to 16 bits): nibbles 0..15 against −127..127 sum to at most 8 · 2 · 15 · 127 = 30,480 over a block of 32,
 * so a block's pairs stay in 16 bits; Q8_0 takes |w| (up to 128) and the activation with w's sign, whose pairs reach
 * 2 · 128 · 127 = 32,512, and widens every pair. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CPU_VEC_AVX2_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CPU_VEC_AVX2_H

#include <immintrin.h>
#include <stdint.h>
#include <string.h>

#include "worker/engine/compute/backend.h"
#include "worker/engine/compute/cpu/inline.h"
#include "worker/engine/compute/cpu/wide.h"

enum { VEC_TILE_FLOAT = 6, VEC_TILE_Q4 = 6, VEC_TILE_Q8 = 4, VEC_TILE_WIDE = 6 };
enum { VEC_REGISTERS = 8 }; /* of 16 floats */

typedef struct {
    __m256 low, high;
} vf16;

KERNEL_INLINE vf16 vf_set1(float a)
{
    const __m256 v = _mm256_set1_ps(a);
    return (vf16){v, v};
}

KERNEL_INLINE vf16 vf_load(const float *from)
{
    return (vf16){_mm256_loadu_ps(from), _mm256_loadu_ps(from + 8)};
}

KERNEL_INLINE vf16 vf_load_f16(const uint16_t *from)
{
    return (vf16){_mm256_cvtph_ps(_mm_loadu_si128((const __m128i *)(const void *)from)),
                  _mm256_cvtph_ps(_mm_loadu_si128((const __m128i *)(const void *)(from + 8)))};
}

KERNEL_INLINE __m256 bf16_lanes(const uint16_t *from)
{
    const __m256i wide = _mm256_cvtepu16_epi32(_mm_loadu_si128((const __m128i *)(const void *)from));
    return _mm256_castsi256_ps(_mm256_slli_epi32(wide, 16));
}

KERNEL_INLINE vf16 vf_load_bf16(const uint16_t *from)
{
    return (vf16){bf16_lanes(from), bf16_lanes(from + 8)};
}

KERNEL_INLINE vf16 vf_load_i8(const int8_t *from)
{
    const __m128i bytes = _mm_loadu_si128((const __m128i *)(const void *)from);
    return (vf16){_mm256_cvtepi32_ps(_mm256_cvtepi8_epi32(bytes)),
                  _mm256_cvtepi32_ps(_mm256_cvtepi8_epi32(_mm_srli_si128(bytes, 8)))};
}

KERNEL_INLINE vf16 vf_load_f8(const uint8_t *from)
{
    const __m256i words = _mm256_cvtepi8_epi16(_mm_loadu_si128((const __m128i *)(const void *)from));
    const __m256i halves = _mm256_and_si256(_mm256_slli_epi16(words, 7), _mm256_set1_epi16(~0x4000));
    return (vf16){_mm256_cvtph_ps(_mm256_castsi256_si128(halves)),
                  _mm256_cvtph_ps(_mm256_extracti128_si256(halves, 1))};
}

KERNEL_INLINE vf16 vf_load_exponents(const uint8_t *from)
{
    const __m128i less = _mm_subs_epu8(_mm_loadu_si128((const __m128i *)(const void *)from), _mm_set1_epi8(1));
    return (vf16){_mm256_castsi256_ps(_mm256_slli_epi32(_mm256_cvtepu8_epi32(less), 23)),
                  _mm256_castsi256_ps(_mm256_slli_epi32(_mm256_cvtepu8_epi32(_mm_srli_si128(less, 8)), 23))};
}

KERNEL_INLINE vf16 vf_load_pairs(const int16_t *from)
{
    const __m256i ones = _mm256_set1_epi16(1), *pairs = (const __m256i *)(const void *)from;
    return (vf16){_mm256_cvtepi32_ps(_mm256_madd_epi16(_mm256_loadu_si256(pairs), ones)),
                  _mm256_cvtepi32_ps(_mm256_madd_epi16(_mm256_loadu_si256(pairs + 1), ones))};
}

KERNEL_INLINE void vf_store(float *to, vf16 a)
{
    _mm256_storeu_ps(to, a.low);
    _mm256_storeu_ps(to + 8, a.high);
}

KERNEL_INLINE void vf_store_f16(uint16_t *to, vf16 a)
{
    _mm_storeu_si128((__m128i *)(void *)to, _mm256_cvtps_ph(a.low, _MM_FROUND_TO_NEAREST_INT));
    _mm_storeu_si128((__m128i *)(void *)(to + 8), _mm256_cvtps_ph(a.high, _MM_FROUND_TO_NEAREST_INT));
}

KERNEL_INLINE __m256i bf16_rounded(__m256 a)
{
    const __m256i bits = _mm256_castps_si256(a);
    const __m256i odd = _mm256_and_si256(_mm256_srli_epi32(bits, 16), _mm256_set1_epi32(1));
    const __m256i rounded = _mm256_add_epi32(bits, _mm256_add_epi32(odd, _mm256_set1_epi32(0x7fff)));
    const __m256i quiet = _mm256_or_si256(bits, _mm256_set1_epi32(0x400000));
    const __m256i nan = _mm256_castps_si256(_mm256_cmp_ps(a, a, _CMP_UNORD_Q));
    return _mm256_srli_epi32(_mm256_blendv_epi8(rounded, quiet, nan), 16);
}

KERNEL_INLINE void vf_store_bf16(uint16_t *to, vf16 a)
{
    const __m256i packed = _mm256_packus_epi32(bf16_rounded(a.low), bf16_rounded(a.high));
    _mm256_storeu_si256((__m256i *)(void *)to, _mm256_permute4x64_epi64(packed, 0xd8));
}

#define VEC_AVX2_EACH(name, instruction)                                                                               \
    KERNEL_INLINE vf16 name(vf16 a, vf16 b)                                                                            \
    {                                                                                                                  \
        return (vf16){instruction(a.low, b.low), instruction(a.high, b.high)};                                         \
    }

VEC_AVX2_EACH(vf_add, _mm256_add_ps)
VEC_AVX2_EACH(vf_sub, _mm256_sub_ps)
VEC_AVX2_EACH(vf_mul, _mm256_mul_ps)
VEC_AVX2_EACH(vf_div, _mm256_div_ps)
VEC_AVX2_EACH(vf_max, _mm256_max_ps)
VEC_AVX2_EACH(vf_min, _mm256_min_ps)

KERNEL_INLINE vf16 vf_fma(vf16 a, vf16 b, vf16 c)
{
    return (vf16){_mm256_fmadd_ps(a.low, b.low, c.low), _mm256_fmadd_ps(a.high, b.high, c.high)};
}

KERNEL_INLINE vf16 vf_abs(vf16 a)
{
    const __m256 sign = _mm256_set1_ps(-0.0f);
    return (vf16){_mm256_andnot_ps(sign, a.low), _mm256_andnot_ps(sign, a.high)};
}

KERNEL_INLINE vf16 vf_zero_below(vf16 x, float limit, vf16 a)
{
    const __m256 edge = _mm256_set1_ps(limit);
    return (vf16){_mm256_andnot_ps(_mm256_cmp_ps(x.low, edge, _CMP_LT_OQ), a.low),
                  _mm256_andnot_ps(_mm256_cmp_ps(x.high, edge, _CMP_LT_OQ), a.high)};
}

KERNEL_INLINE vf16 vf_first(vf16 a, size_t count, float other)
{
    if (count >= 16)
        return a;
    const __m256i index = _mm256_setr_epi32(0, 1, 2, 3, 4, 5, 6, 7), end = _mm256_set1_epi32((int)count);
    const __m256 keep_low = _mm256_castsi256_ps(_mm256_cmpgt_epi32(end, index));
    const __m256 keep_high =
        _mm256_castsi256_ps(_mm256_cmpgt_epi32(_mm256_sub_epi32(end, _mm256_set1_epi32(8)), index));
    const __m256 o = _mm256_set1_ps(other);
    return (vf16){_mm256_blendv_ps(o, a.low, keep_low), _mm256_blendv_ps(o, a.high, keep_high)};
}

KERNEL_INLINE __m256 ldexp_lanes(__m256 a, __m256 shifted)
{
    return _mm256_castsi256_ps(
        _mm256_add_epi32(_mm256_castps_si256(a), _mm256_slli_epi32(_mm256_castps_si256(shifted), 23)));
}

KERNEL_INLINE vf16 vf_ldexp(vf16 a, vf16 shifted)
{
    return (vf16){ldexp_lanes(a.low, shifted.low), ldexp_lanes(a.high, shifted.high)};
}

KERNEL_INLINE float vf_sum(vf16 a)
{
    const __m256 eight = _mm256_add_ps(a.low, a.high);
    const __m128 four = _mm_add_ps(_mm256_castps256_ps128(eight), _mm256_extractf128_ps(eight, 1));
    const __m128 two = _mm_add_ps(four, _mm_movehl_ps(four, four));
    return _mm_cvtss_f32(_mm_add_ss(two, _mm_movehdup_ps(two)));
}

KERNEL_INLINE float vf_largest(vf16 a)
{
    const __m256 eight = _mm256_max_ps(a.low, a.high);
    const __m128 four = _mm_max_ps(_mm256_castps256_ps128(eight), _mm256_extractf128_ps(eight, 1));
    const __m128 two = _mm_max_ps(four, _mm_movehl_ps(four, four));
    return _mm_cvtss_f32(_mm_max_ss(two, _mm_movehdup_ps(two)));
}

KERNEL_INLINE void vf_store_low_bytes(int8_t *to, vf16 shifted)
{
    const __m256i mask = _mm256_set1_epi32(0xff);
    const __m256i low = _mm256_and_si256(_mm256_castps_si256(shifted.low), mask);
    const __m256i high = _mm256_and_si256(_mm256_castps_si256(shifted.high), mask);
    const __m256i words = _mm256_permute4x64_epi64(_mm256_packus_epi32(low, high), 0xd8);
    const __m128i bytes = _mm_packus_epi16(_mm256_castsi256_si128(words), _mm256_extracti128_si256(words, 1));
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

typedef struct {
    __m256i low, high;
} vi64;

KERNEL_INLINE vi64 vi_load(const uint8_t *from)
{
    return (vi64){_mm256_loadu_si256((const __m256i *)(const void *)from),
                  _mm256_loadu_si256((const __m256i *)(const void *)(from + 32))};
}

KERNEL_INLINE void vi_store(uint8_t *to, vi64 a)
{
    _mm256_storeu_si256((__m256i *)(void *)to, a.low);
    _mm256_storeu_si256((__m256i *)(void *)(to + 32), a.high);
}

KERNEL_INLINE vi64 vi_and(vi64 a, int32_t mask)
{
    const __m256i m = _mm256_set1_epi32(mask);
    return (vi64){_mm256_and_si256(a.low, m), _mm256_and_si256(a.high, m)};
}

KERNEL_INLINE vi64 vi_or(vi64 a, vi64 b)
{
    return (vi64){_mm256_or_si256(a.low, b.low), _mm256_or_si256(a.high, b.high)};
}

KERNEL_INLINE vi64 vi_shift(vi64 a, const int left)
{
    if (left >= 0)
        return (vi64){_mm256_slli_epi32(a.low, left), _mm256_slli_epi32(a.high, left)};
    return (vi64){_mm256_srli_epi32(a.low, -left), _mm256_srli_epi32(a.high, -left)};
}

KERNEL_INLINE vi64 vi_look_up(uint64_t low, uint64_t high, vi64 a)
{
    const __m256i table = _mm256_set_epi64x((long long)high, (long long)low, (long long)high, (long long)low);
    return (vi64){_mm256_shuffle_epi8(table, a.low), _mm256_shuffle_epi8(table, a.high)};
}

#include "worker/engine/compute/cpu/numbers.h"

/* ── integer tiles ───────────────────────────────────────────────────────────────────────────────────────────── */

KERNEL_INLINE __m256i load_256(const uint8_t *from)
{
    return _mm256_loadu_si256((const __m256i *)(const void *)from);
}

KERNEL_INLINE __m256i broadcast_4(const int8_t *from)
{
    int32_t four;
    memcpy(&four, from, sizeof four);
    return _mm256_set1_epi32(four);
}

/* acc = fma(d · da, (float)sums, acc) */
KERNEL_INLINE __m256 scaled_sums(__m256 acc, __m256 d, float da, __m256i sums)
{
    return _mm256_fmadd_ps(_mm256_mul_ps(d, _mm256_set1_ps(da)), _mm256_cvtepi32_ps(sums), acc);
}

/* One group of four inputs of 16 outputs for every token of the tile: pairs add up in 16 bits. The empty assembler
 * statement keeps gcc from computing the products of all tokens first, which spills the sums. */
KERNEL_INLINE void add_group(const int tokens, __m256i w_low, __m256i w_high, const int8_t *a, size_t a_stride,
                             __m256i *low, __m256i *high)
{
    KERNEL_UNROLL
    for (int t = 0; t < tokens; t++) {
        const __m256i four = broadcast_4(a + (size_t)t * a_stride);
        low[t] = _mm256_add_epi16(low[t], _mm256_maddubs_epi16(w_low, four));
        high[t] = _mm256_add_epi16(high[t], _mm256_maddubs_epi16(w_high, four));
        __asm__ volatile("" : "+x"(low[t]), "+x"(high[t]));
    }
}

/* Σ of one block of nibbles. Few tokens: each byte is loaded once. Many: twice, low nibbles first, which leaves the
 * registers to the sums. */
KERNEL_INLINE void block_sums_q4(const int tokens, const uint8_t *w, const int8_t *a, size_t a_stride, __m256i *low,
                                 __m256i *high)
{
    const __m256i nibble = _mm256_set1_epi8(15);
    KERNEL_ROLLED
    for (int j = 0; j < 4; j++) {
        const __m256i raw_low = load_256(w + 64 * j), raw_high = load_256(w + 64 * j + 32);
        add_group(tokens, _mm256_and_si256(raw_low, nibble), _mm256_and_si256(raw_high, nibble), a + 4 * j, a_stride,
                  low, high);
        if (tokens <= 4)
            add_group(tokens, _mm256_and_si256(_mm256_srli_epi16(raw_low, 4), nibble),
                      _mm256_and_si256(_mm256_srli_epi16(raw_high, 4), nibble), a + 16 + 4 * j, a_stride, low, high);
    }
    KERNEL_ROLLED
    for (int j = 0; j < 4 && tokens > 4; j++) {
        const __m256i raw_low = load_256(w + 64 * j), raw_high = load_256(w + 64 * j + 32);
        add_group(tokens, _mm256_and_si256(_mm256_srli_epi16(raw_low, 4), nibble),
                  _mm256_and_si256(_mm256_srli_epi16(raw_high, 4), nibble), a + 16 + 4 * j, a_stride, low, high);
    }
}

KERNEL_INLINE void tile_q4(const int tokens, const int with_min, const uint8_t *pack, const struct backend_act *act,
                           size_t token, vf16 *acc)
{
    const size_t blocks = act->columns / 32, bytes = with_min ? 320 : 288;
    const __m256i ones = _mm256_set1_epi16(1);
    for (size_t b = 0; b < blocks; b++, pack += bytes) {
        __m256i low[VEC_TILE_Q4], high[VEC_TILE_Q4]; /* pairs of outputs 0..7 and 8..15 */
        kernel_read_ahead(pack, bytes);
        KERNEL_UNROLL
        for (int t = 0; t < tokens; t++)
            low[t] = high[t] = _mm256_setzero_si256();
        block_sums_q4(tokens, pack + bytes - 256, act->q + (token * blocks + b) * 32, act->columns, low, high);
        const vf16 d = vf_load_f16((const uint16_t *)(const void *)pack);
        KERNEL_UNROLL
        for (int t = 0; t < tokens; t++) {
            const size_t at = (token + (size_t)t) * blocks + b;
            __m256i sums_low = _mm256_madd_epi16(low[t], ones), sums_high = _mm256_madd_epi16(high[t], ones);
            if (!with_min) {
                const __m256i offset = _mm256_set1_epi32(8 * act->sum[at]);
                sums_low = _mm256_sub_epi32(sums_low, offset);
                sums_high = _mm256_sub_epi32(sums_high, offset);
            }
            acc[t].low = scaled_sums(acc[t].low, d.low, act->d[at], sums_low);
            acc[t].high = scaled_sums(acc[t].high, d.high, act->d[at], sums_high);
            if (with_min)
                acc[t] =
                    vf_fma(vf_load_f16((const uint16_t *)(const void *)(pack + 32)), vf_set1(act->dsum[at]), acc[t]);
        }
    }
}

/* The same for signed weights of 8 bits: sums have 32 bits. */
KERNEL_INLINE void add_group_8(const int tokens, __m256i w_low, __m256i w_high, const int8_t *a, size_t a_stride,
                               __m256i *low, __m256i *high)
{
    const __m256i ones = _mm256_set1_epi16(1), abs_low = _mm256_abs_epi8(w_low), abs_high = _mm256_abs_epi8(w_high);
    KERNEL_UNROLL
    for (int t = 0; t < tokens; t++) {
        const __m256i four = broadcast_4(a + (size_t)t * a_stride);
        const __m256i pairs_low = _mm256_maddubs_epi16(abs_low, _mm256_sign_epi8(four, w_low));
        const __m256i pairs_high = _mm256_maddubs_epi16(abs_high, _mm256_sign_epi8(four, w_high));
        low[t] = _mm256_add_epi32(low[t], _mm256_madd_epi16(pairs_low, ones));
        high[t] = _mm256_add_epi32(high[t], _mm256_madd_epi16(pairs_high, ones));
        __asm__ volatile("" : "+x"(low[t]), "+x"(high[t]));
    }
}

KERNEL_INLINE void tile_q8(const int tokens, const uint8_t *pack, const struct backend_act *act, size_t token,
                           vf16 *acc)
{
    const size_t blocks = act->columns / 32;
    for (size_t b = 0; b < blocks; b++, pack += 544) {
        __m256i low[VEC_TILE_Q8], high[VEC_TILE_Q8];
        kernel_read_ahead(pack, 544);
        KERNEL_UNROLL
        for (int t = 0; t < tokens; t++)
            low[t] = high[t] = _mm256_setzero_si256();
        KERNEL_UNROLL
        for (int j = 0; j < 8; j++)
            add_group_8(tokens, load_256(pack + 32 + 64 * j), load_256(pack + 64 + 64 * j),
                        act->q + (token * blocks + b) * 32 + 4 * j, act->columns, low, high);
        const vf16 d = vf_load_f16((const uint16_t *)(const void *)pack);
        KERNEL_UNROLL
        for (int t = 0; t < tokens; t++) {
            const float da = act->d[(token + (size_t)t) * blocks + b];
            acc[t].low = scaled_sums(acc[t].low, d.low, da, low[t]);
            acc[t].high = scaled_sums(acc[t].high, d.high, da, high[t]);
        }
    }
}

/* Each scale twice, for vpmaddwd. They are stored as wide as they are loaded: a load of two stores has to wait for the
 * cache. */
KERNEL_INLINE void wide_scales(const int8_t *scales, struct wide *to)
{
    const __m256i twice = _mm256_broadcastsi128_si256(_mm_setr_epi32(0x01000100, 0x05040504, 0x09080908, 0x0d0c0d0c));
    KERNEL_UNROLL
    for (int i = 0; i < 4; i++) {
        const __m256i eight = _mm256_cvtepi8_epi32(_mm_loadl_epi64((const __m128i *)(const void *)(scales + 8 * i)));
        _mm256_storeu_si256((__m256i *)(void *)(to->scales[i / 2] + 8 * (i % 2)), _mm256_shuffle_epi8(eight, twice));
    }
}

/* What the 16-bit sums of pairs begin with: −offset · Σ q_a. Less their offset, numbers of 4 to 6 bits are small enough
 * for a block's or a half's pairs to fit (16 · 16 · 127, 8 · 32 · 127); what happens on the way there is modulo 2^16. */
KERNEL_INLINE __m256i wide_start(const struct type_form form, const int16_t pairs[4], int half)
{
    if (form.offset == 0)
        return _mm256_setzero_si256();
    int32_t two;
    memcpy(&two, pairs + 2 * half, sizeof two);
    __m256i sums = _mm256_set1_epi32(two);
    if (type_parts(form) == 1) {
        memcpy(&two, pairs + 2, sizeof two);
        sums = _mm256_add_epi16(sums, _mm256_set1_epi32(two));
    }
    return _mm256_mullo_epi16(sums, _mm256_set1_epi16((short)-(int)form.offset));
}

/* Of types whose q fills a byte. */
KERNEL_INLINE void tile_wide_8(const int tokens, const struct type_form form, const bool ready, const struct wide *w,
                               size_t count, const struct backend_act *act, size_t token, size_t block, vf16 *acc)
{
    const size_t blocks = act->columns / 32;
    const __m256i sign = _mm256_set1_epi8(-128);
    for (size_t b = 0; b < count; b++, w++) {
        const size_t at = token * blocks + block + b;
        __m256i low[VEC_TILE_WIDE], high[VEC_TILE_WIDE];
        KERNEL_UNROLL
        for (int t = 0; t < tokens; t++)
            low[t] = high[t] = _mm256_setzero_si256();
        KERNEL_UNROLL
        for (int i = 0; i < 8; i++) {
            const vi64 q = ready ? vi_load(w->q[i]) : wide_numbers(form, w->packed, i);
            add_group_8(tokens, _mm256_xor_si256(q.low, sign), _mm256_xor_si256(q.high, sign), act->q + at * 32 + 4 * i,
                        act->columns, low, high);
        }
        const vf16 d = vf_load(w->d);
        KERNEL_UNROLL
        for (int t = 0; t < tokens; t++) {
            acc[t].low = scaled_sums(acc[t].low, d.low, act->d[at + (size_t)t * blocks], low[t]);
            acc[t].high = scaled_sums(acc[t].high, d.high, act->d[at + (size_t)t * blocks], high[t]);
        }
    }
}

KERNEL_INLINE void tile_wide(const int tokens, const struct type_form form, const bool ready, const struct wide *w,
                             size_t count, const struct backend_act *act, size_t token, size_t block, vf16 *acc)
{
    const size_t blocks = act->columns / 32;
    const int parts = type_parts(form);
    if (type_fills_bytes(form)) {
        tile_wide_8(tokens, form, ready, w, count, act, token, block, acc);
        return;
    }
    for (size_t b = 0; b < count; b++, w++) {
        __m256i low[2][VEC_TILE_WIDE], high[2][VEC_TILE_WIDE];
        KERNEL_UNROLL
        for (int part = 0; part < parts; part++) {
            KERNEL_UNROLL
            for (int t = 0; t < tokens; t++)
                low[part][t] = high[part][t] =
                    wide_start(form, act->pairs[(token + (size_t)t) * blocks + block + b], part);
            const int8_t *a = act->q + (token * blocks + block + b) * 32;
            if (ready) {
                KERNEL_ROLLED
                for (int i = 4 * part; i < 4 * part + 8 / parts; i++)
                    add_group(tokens, load_256(w->q[i]), load_256(w->q[i] + 32), a + 4 * i, act->columns, low[part],
                              high[part]);
            } else {
                KERNEL_UNROLL
                for (int i = 4 * part; i < 4 * part + 8 / parts; i++) {
                    const vi64 q = wide_numbers(form, w->packed, i);
                    add_group(tokens, q.low, q.high, a + 4 * i, act->columns, low[part], high[part]);
                }
            }
            KERNEL_UNROLL
            for (int t = 0; t < tokens; t++) {
                const __m256i ones = _mm256_set1_epi16(1);
                const uint8_t *scales = (const uint8_t *)w->scales[part];
                low[part][t] = _mm256_madd_epi16(low[part][t], parts == 2 ? load_256(scales) : ones);
                high[part][t] = _mm256_madd_epi16(high[part][t], parts == 2 ? load_256(scales + 32) : ones);
            }
        }
        const vf16 d = vf_load(w->d);
        KERNEL_UNROLL
        for (int t = 0; t < tokens; t++) {
            const size_t at = (token + (size_t)t) * blocks + block + b;
            __m256i sums_low = low[0][t], sums_high = high[0][t];
            if (parts == 2) {
                sums_low = _mm256_add_epi32(sums_low, low[1][t]);
                sums_high = _mm256_add_epi32(sums_high, high[1][t]);
            }
            acc[t].low = scaled_sums(acc[t].low, d.low, act->d[at], sums_low);
            acc[t].high = scaled_sums(acc[t].high, d.high, act->d[at], sums_high);
            if (form.minimum)
                acc[t] = vf_fma(vf_load(w->m), vf_set1(act->dsum[at]), acc[t]);
        }
    }
}

#endif
