/* Stand-ins for the AVX-512 and AMX instructions that the kernels use, for machines with AVX2: the kernels' source is
 * compiled and tested where a CPU with the instructions is not at hand.
 *
 * It is found before the compiler's header of that name, which it includes for AVX2 and the types; then its functions
 * take the others' names. Each does what Intel's manual says, lane by lane. Tiles belong to their thread, as in the CPU,
 * and may not be used before they are configured. */
#ifndef SHOAL_TESTS_SUPPORT_STANDINS_IMMINTRIN_H
#define SHOAL_TESTS_SUPPORT_STANDINS_IMMINTRIN_H
#pragma GCC system_header /* for include_next */

#include_next <immintrin.h>

#include <math.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#define STANDIN static __attribute__((noinline, unused)) /* inlined, they would take minutes to compile */

union standin {
    __m512 f;
    __m512i i;
    __m256 f256[2];
    __m256i i256[2];
    float f32[16];
    uint8_t u8[64];
    int8_t i8[64];
    uint16_t u16[32];
    int16_t i16[32];
    uint32_t u32[16];
    int32_t i32[16];
};

/* name(a, b), lane by lane: `lanes` of r are the expression, in a and b. */
#define STANDIN_LANES(name, lanes, expression)                                                                         \
    STANDIN __m512i standin_##name(__m512i first, __m512i second)                                                      \
    {                                                                                                                  \
        const union standin a = {.i = first}, b = {.i = second};                                                       \
        union standin r;                                                                                               \
        for (unsigned n = 0; n < sizeof r.lanes / sizeof r.lanes[0]; n++)                                              \
            r.lanes[n] = (expression);                                                                                 \
        (void)b;                                                                                                       \
        return r.i;                                                                                                    \
    }

/* The same as two halves of AVX2. */
#define STANDIN_HALVES(name, type, member, halves, half)                                                               \
    STANDIN type standin_##name(type first, type second)                                                               \
    {                                                                                                                  \
        const union standin a = {.member = first}, b = {.member = second};                                             \
        union standin r;                                                                                               \
        r.halves[0] = half(a.halves[0], b.halves[0]);                                                                  \
        r.halves[1] = half(a.halves[1], b.halves[1]);                                                                  \
        return r.member;                                                                                               \
    }

STANDIN_HALVES(add_ps, __m512, f, f256, _mm256_add_ps)
STANDIN_HALVES(sub_ps, __m512, f, f256, _mm256_sub_ps)
STANDIN_HALVES(mul_ps, __m512, f, f256, _mm256_mul_ps)
STANDIN_HALVES(div_ps, __m512, f, f256, _mm256_div_ps)
STANDIN_HALVES(max_ps, __m512, f, f256, _mm256_max_ps)
STANDIN_HALVES(min_ps, __m512, f, f256, _mm256_min_ps)
STANDIN_HALVES(add_epi16, __m512i, i, i256, _mm256_add_epi16)
STANDIN_HALVES(add_epi32, __m512i, i, i256, _mm256_add_epi32)
STANDIN_HALVES(sub_epi8, __m512i, i, i256, _mm256_sub_epi8)
STANDIN_HALVES(sub_epi16, __m512i, i, i256, _mm256_sub_epi16)
STANDIN_HALVES(sub_epi32, __m512i, i, i256, _mm256_sub_epi32)
STANDIN_HALVES(and_si512, __m512i, i, i256, _mm256_and_si256)
STANDIN_HALVES(or_si512, __m512i, i, i256, _mm256_or_si256)
STANDIN_HALVES(xor_si512, __m512i, i, i256, _mm256_xor_si256)
STANDIN_HALVES(madd_epi16, __m512i, i, i256, _mm256_madd_epi16)
STANDIN_HALVES(maddubs_epi16, __m512i, i, i256, _mm256_maddubs_epi16)
STANDIN_HALVES(shuffle_epi8, __m512i, i, i256, _mm256_shuffle_epi8)
STANDIN_HALVES(mullo_epi16, __m512i, i, i256, _mm256_mullo_epi16)

STANDIN __m512 standin_fmadd_ps(__m512 first, __m512 second, __m512 third)
{
    const union standin a = {.f = first}, b = {.f = second}, c = {.f = third};
    union standin r;
    r.f256[0] = _mm256_fmadd_ps(a.f256[0], b.f256[0], c.f256[0]);
    r.f256[1] = _mm256_fmadd_ps(a.f256[1], b.f256[1], c.f256[1]);
    return r.f;
}

/* sums += the four products of unsigned and signed bytes of each lane */
STANDIN __m512i standin_dpbusd_epi32(__m512i sums, __m512i first, __m512i second)
{
    const union standin a = {.i = first}, b = {.i = second};
    union standin r = {.i = sums};
    for (unsigned n = 0; n < 64; n++)
        r.i32[n / 4] += a.u8[n] * b.i8[n];
    return r.i;
}

/* ── moving, widening, narrowing ─────────────────────────────────────────────────────────────────────────────── */

STANDIN __m512i standin_loadu_si512(const void *from)
{
    union standin r;
    memcpy(&r, from, sizeof r);
    return r.i;
}

STANDIN __m512i standin_load_si512(const void *from)
{
    if ((uintptr_t)from % 64 != 0)
        abort();
    return standin_loadu_si512(from);
}

STANDIN void standin_storeu_si512(void *to, __m512i a)
{
    memcpy(to, &a, sizeof a);
}

STANDIN void standin_store_si512(void *to, __m512i a)
{
    if ((uintptr_t)to % 64 != 0)
        abort();
    memcpy(to, &a, sizeof a);
}

STANDIN __m512 standin_loadu_ps(const float *from)
{
    union standin r;
    memcpy(&r, from, sizeof r);
    return r.f;
}

STANDIN void standin_storeu_ps(float *to, __m512 a)
{
    memcpy(to, &a, sizeof a);
}

STANDIN __m512 standin_set1_ps(float a)
{
    const __m256 half = _mm256_set1_ps(a);
    return (union standin){.f256 = {half, half}}.f;
}

#define STANDIN_SET1(name, type, half)                                                                                 \
    STANDIN __m512i standin_##name(type a)                                                                             \
    {                                                                                                                  \
        return (union standin){.i256 = {half(a), half(a)}}.i;                                                          \
    }
STANDIN_SET1(set1_epi8, char, _mm256_set1_epi8)
STANDIN_SET1(set1_epi16, short, _mm256_set1_epi16)
STANDIN_SET1(set1_epi32, int, _mm256_set1_epi32)

STANDIN __m256 standin_extractf32x8_ps(__m512 a, int half)
{
    return (union standin){.f = a}.f256[half];
}

STANDIN __m512 standin_cvtph_ps(__m256i a)
{
    return (union standin){
        .f256 = {_mm256_cvtph_ps(_mm256_castsi256_si128(a)), _mm256_cvtph_ps(_mm256_extracti128_si256(a, 1))}}
        .f;
}

STANDIN __m256i standin_cvtps_ph(__m512 first)
{
    const union standin a = {.f = first};
    return _mm256_set_m128i(_mm256_cvtps_ph(a.f256[1], _MM_FROUND_TO_NEAREST_INT),
                            _mm256_cvtps_ph(a.f256[0], _MM_FROUND_TO_NEAREST_INT));
}

STANDIN __m512 standin_cvtepi32_ps(__m512i first)
{
    const union standin a = {.i = first};
    return (union standin){.f256 = {_mm256_cvtepi32_ps(a.i256[0]), _mm256_cvtepi32_ps(a.i256[1])}}.f;
}

STANDIN __m512i standin_cvtepi8_epi32(__m128i a)
{
    return (union standin){.i256 = {_mm256_cvtepi8_epi32(a), _mm256_cvtepi8_epi32(_mm_srli_si128(a, 8))}}.i;
}

STANDIN __m512i standin_cvtepu8_epi32(__m128i a)
{
    return (union standin){.i256 = {_mm256_cvtepu8_epi32(a), _mm256_cvtepu8_epi32(_mm_srli_si128(a, 8))}}.i;
}

STANDIN __m512i standin_broadcast_i32x4(__m128i a)
{
    return (union standin){.i256 = {_mm256_set_m128i(a, a), _mm256_set_m128i(a, a)}}.i;
}

STANDIN __m512i standin_cvtepu16_epi32(__m256i a)
{
    return (union standin){.i256 = {_mm256_cvtepu16_epi32(_mm256_castsi256_si128(a)),
                                    _mm256_cvtepu16_epi32(_mm256_extracti128_si256(a, 1))}}
        .i;
}

STANDIN __m256i standin_cvtepi32_epi16(__m512i first)
{
    const union standin a = {.i = first};
    union standin r;
    for (unsigned n = 0; n < 16; n++)
        r.u16[n] = (uint16_t)a.u32[n];
    return r.i256[0];
}

STANDIN __m128i standin_cvtepi32_epi8(__m512i first)
{
    const union standin a = {.i = first};
    union standin r;
    for (unsigned n = 0; n < 16; n++)
        r.u8[n] = (uint8_t)a.u32[n];
    return _mm256_castsi256_si128(r.i256[0]);
}

/* ── lane by lane ────────────────────────────────────────────────────────────────────────────────────────────── */

STANDIN_LANES(abs_lanes_epi8, u8, a.i8[n] < 0 ? (uint8_t)-a.i8[n] : a.u8[n])
STANDIN_LANES(abs_lanes_ps, u32, a.u32[n] & 0x7fffffffu)

STANDIN __m512i standin_slli_epi32(__m512i first, unsigned by)
{
    const union standin a = {.i = first};
    return (union standin){.i256 = {_mm256_slli_epi32(a.i256[0], (int)by), _mm256_slli_epi32(a.i256[1], (int)by)}}.i;
}

STANDIN __m512i standin_srli_epi32(__m512i first, unsigned by)
{
    const union standin a = {.i = first};
    return (union standin){.i256 = {_mm256_srli_epi32(a.i256[0], (int)by), _mm256_srli_epi32(a.i256[1], (int)by)}}.i;
}

STANDIN __m512i standin_srai_epi32(__m512i first, unsigned by)
{
    const union standin a = {.i = first};
    return (union standin){.i256 = {_mm256_srai_epi32(a.i256[0], (int)by), _mm256_srai_epi32(a.i256[1], (int)by)}}.i;
}

STANDIN __m512i standin_srli_epi16(__m512i first, unsigned by)
{
    const union standin a = {.i = first};
    return (union standin){.i256 = {_mm256_srli_epi16(a.i256[0], (int)by), _mm256_srli_epi16(a.i256[1], (int)by)}}.i;
}

/* The lower six bits of each of 16 choose among the 64 numbers of low and high. */
STANDIN __m512i standin_permutex2var_epi16(__m512i low, __m512i index, __m512i high)
{
    const union standin a = {.i = low}, at = {.i = index}, b = {.i = high};
    union standin r;
    for (unsigned n = 0; n < 32; n++)
        r.u16[n] = at.u16[n] & 32 ? b.u16[at.u16[n] & 31] : a.u16[at.u16[n] & 31];
    return r.i;
}

/* ── masks ───────────────────────────────────────────────────────────────────────────────────────────────────── */

STANDIN __mmask16 standin_cmp_ps_mask(__m512 first, __m512 second, int how)
{
    const union standin a = {.f = first}, b = {.f = second};
    __mmask16 mask = 0;
    for (unsigned n = 0; n < 16; n++) {
        if (how != _CMP_UNORD_Q && how != _CMP_LT_OQ)
            abort();
        const int is = how == _CMP_LT_OQ ? a.f32[n] < b.f32[n] : isnan(a.f32[n]) || isnan(b.f32[n]);
        mask = (__mmask16)(mask | is << n);
    }
    return mask;
}

STANDIN __mmask64 standin_movepi8_mask(__m512i first)
{
    const union standin a = {.i = first};
    __mmask64 mask = 0;
    for (unsigned n = 0; n < 64; n++)
        mask |= (__mmask64)(a.u8[n] >> 7) << n;
    return mask;
}

STANDIN __m512i standin_mask_blend_epi32(__mmask16 mask, __m512i first, __m512i second)
{
    union standin r = {.i = first};
    const union standin b = {.i = second};
    for (unsigned n = 0; n < 16; n++)
        r.u32[n] = mask >> n & 1 ? b.u32[n] : r.u32[n];
    return r.i;
}

STANDIN __m512i standin_mask_blend_epi16(__mmask32 mask, __m512i first, __m512i second)
{
    union standin r = {.i = first};
    const union standin b = {.i = second};
    for (unsigned n = 0; n < 32; n++)
        r.u16[n] = mask >> n & 1 ? b.u16[n] : r.u16[n];
    return r.i;
}

STANDIN __m512i standin_mask_sub_epi8(__m512i other, __mmask64 mask, __m512i first, __m512i second)
{
    const union standin a = {.i = first}, b = {.i = second};
    union standin r = {.i = other};
    for (unsigned n = 0; n < 64; n++)
        r.u8[n] = mask >> n & 1 ? (uint8_t)(a.u8[n] - b.u8[n]) : r.u8[n];
    return r.i;
}

/* ── tiles ───────────────────────────────────────────────────────────────────────────────────────────────────── */

struct standin_tiles {
    int configured;
    union {
        float f32[16][16];
        uint16_t bf16[16][32];
    } tile[8];
};

STANDIN struct standin_tiles *standin_tiles(int configure)
{
    static _Thread_local struct standin_tiles tiles;
    if (configure >= 0) {
        memset(&tiles, 0, sizeof tiles);
        tiles.configured = configure;
    } else if (!tiles.configured) {
        abort();
    }
    return &tiles;
}

/* 16 rows of 64 bytes each, in all eight. */
STANDIN void standin_configure(const void *config)
{
    const uint8_t *bytes = (const uint8_t *)config;
    for (int i = 0; i < 8; i++) {
        if (bytes[0] != 1 || bytes[16 + 2 * i] != 64 || bytes[17 + 2 * i] != 0 || bytes[48 + i] != 16)
            abort();
    }
    standin_tiles(1);
}

STANDIN void standin_tile_loadd(int to, const void *from, size_t stride)
{
    for (size_t row = 0; row < 16; row++)
        memcpy(standin_tiles(-1)->tile[to].f32[row], (const uint8_t *)from + row * stride, 64);
}

STANDIN void standin_tile_stored(int from, void *to, size_t stride)
{
    for (size_t row = 0; row < 16; row++)
        memcpy((uint8_t *)to + row * stride, standin_tiles(-1)->tile[from].f32[row], 64);
}

STANDIN float standin_float_of(uint16_t bf16)
{
    const uint32_t bits = (uint32_t)bf16 << 16;
    float value;
    memcpy(&value, &bits, sizeof value);
    return value;
}

/* Products of even and odd inputs are summed apart, and then added to what is there. */
STANDIN void standin_tile_dpbf16ps(int sums, int first, int second)
{
    struct standin_tiles *tiles = standin_tiles(-1);
    for (int m = 0; m < 16; m++) {
        float found[2][16] = {{0}};
        for (int k = 0; k < 32; k++) {
            const float a = standin_float_of(tiles->tile[first].bf16[m][k]);
            for (int n = 0; n < 16; n++)
                found[k % 2][n] =
                    fmaf(a, standin_float_of(tiles->tile[second].bf16[k / 2][2 * n + k % 2]), found[k % 2][n]);
        }
        for (int n = 0; n < 16; n++)
            tiles->tile[sums].f32[m][n] += found[0][n] + found[1][n];
    }
}

/* ── names ───────────────────────────────────────────────────────────────────────────────────────────────────── */

#undef _tile_loadd
#undef _tile_stored
#undef _tile_dpbf16ps
#undef _tile_zero
#undef _tile_release
#define AMX_CONFIGURE(config)               standin_configure(&(config))
#define _tile_loadd(to, from, stride)       standin_tile_loadd(to, from, stride)
#define _tile_stored(from, to, stride)      standin_tile_stored(from, to, stride)
#define _tile_dpbf16ps(sums, first, second) standin_tile_dpbf16ps(sums, first, second)
#define _tile_zero(sums)                    memset(&standin_tiles(-1)->tile[sums], 0, sizeof standin_tiles(-1)->tile[sums])
#define _tile_release()                     standin_tiles(0)

#define _mm512_abs_epi8(a)        standin_abs_lanes_epi8(a, a)
#define _mm512_abs_ps(a)          _mm512_castsi512_ps(standin_abs_lanes_ps(_mm512_castps_si512(a), _mm512_castps_si512(a)))
#define _mm512_add_epi16          standin_add_epi16
#define _mm512_add_epi32          standin_add_epi32
#define _mm512_add_ps             standin_add_ps
#define _mm512_and_si512          standin_and_si512
#define _mm512_broadcast_i32x4    standin_broadcast_i32x4
#define _mm512_castps512_ps256(a) standin_extractf32x8_ps(a, 0)
#define _mm512_castps_si512(a)    ((__m512i)(a))
#define _mm512_castsi512_ps(a)    ((__m512)(a))
#undef _mm512_cmp_ps_mask
#define _mm512_cmp_ps_mask    standin_cmp_ps_mask
#define _mm512_cvtepi32_epi16 standin_cvtepi32_epi16
#define _mm512_cvtepi32_epi8  standin_cvtepi32_epi8
#define _mm512_cvtepi32_ps    standin_cvtepi32_ps
#define _mm512_cvtepi8_epi32  standin_cvtepi8_epi32
#define _mm512_cvtepu16_epi32 standin_cvtepu16_epi32
#define _mm512_cvtepu8_epi32  standin_cvtepu8_epi32
#define _mm512_cvtph_ps       standin_cvtph_ps
#undef _mm512_cvtps_ph
#define _mm512_cvtps_ph(a, how) standin_cvtps_ph(a)
#define _mm512_div_ps           standin_div_ps
#define _mm512_dpbusd_epi32     standin_dpbusd_epi32
#undef _mm512_extractf32x8_ps
#define _mm512_extractf32x8_ps  standin_extractf32x8_ps
#define _mm512_fmadd_ps         standin_fmadd_ps
#define _mm512_load_si512       standin_load_si512
#define _mm512_loadu_ps         standin_loadu_ps
#define _mm512_loadu_si512      standin_loadu_si512
#define _mm512_madd_epi16       standin_madd_epi16
#define _mm512_maddubs_epi16    standin_maddubs_epi16
#define _mm512_mask_blend_epi16 standin_mask_blend_epi16
#define _mm512_mask_blend_epi32 standin_mask_blend_epi32
#define _mm512_mask_blend_ps(mask, a, b)                                                                               \
    _mm512_castsi512_ps(standin_mask_blend_epi32(mask, _mm512_castps_si512(a), _mm512_castps_si512(b)))
#define _mm512_mask_sub_epi8         standin_mask_sub_epi8
#define _mm512_maskz_mov_ps(mask, a) _mm512_mask_blend_ps(mask, standin_set1_ps(0.0f), a)
#define _mm512_max_ps                standin_max_ps
#define _mm512_min_ps                standin_min_ps
#define _mm512_movepi8_mask          standin_movepi8_mask
#define _mm512_mul_ps                standin_mul_ps
#define _mm512_mullo_epi16           standin_mullo_epi16
#define _mm512_or_si512              standin_or_si512
#define _mm512_permutex2var_epi16    standin_permutex2var_epi16
#define _mm512_set1_epi16            standin_set1_epi16
#define _mm512_set1_epi32            standin_set1_epi32
#define _mm512_set1_epi8             standin_set1_epi8
#define _mm512_set1_ps               standin_set1_ps
#define _mm512_setzero_si512()       standin_set1_epi32(0)
#undef _mm512_slli_epi32
#undef _mm512_srai_epi32
#undef _mm512_srli_epi16
#undef _mm512_srli_epi32
#define _mm512_shuffle_epi8 standin_shuffle_epi8
#define _mm512_slli_epi32   standin_slli_epi32
#define _mm512_srai_epi32   standin_srai_epi32
#define _mm512_srli_epi16   standin_srli_epi16
#define _mm512_srli_epi32   standin_srli_epi32
#define _mm512_store_si512  standin_store_si512
#define _mm512_storeu_ps    standin_storeu_ps
#define _mm512_storeu_si512 standin_storeu_si512
#define _mm512_sub_epi16    standin_sub_epi16
#define _mm512_sub_epi32    standin_sub_epi32
#define _mm512_sub_epi8     standin_sub_epi8
#define _mm512_sub_ps       standin_sub_ps
#define _mm512_xor_si512    standin_xor_si512

#endif
