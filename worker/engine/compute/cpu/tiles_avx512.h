/* tiles_avx512: the integer tiles of vec_avx512.h, for CPUs with VNNI and without. Part of that file.
 *
 * VEC_VNNI 1: vpdpbusd multiplies unsigned by signed bytes and adds four products to 32 bits; nothing saturates. Weights
 * keep their offset, and that times the sum of the block's activations is taken off again.
 * VEC_VNNI 0: vpmaddubsw adds pairs of products in 16 bits. Less their offset, numbers of 4 to 6 bits are small enough
 * for a block's or a half's pairs to fit (16 · 16 · 127, 8 · 32 · 127); what happens on the way there is modulo 2^16.
 * Numbers of 8 bits go in as |w| (up to 128) and the activation with w's sign, and every pair is widened. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CPU_TILES_AVX512_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CPU_TILES_AVX512_H

KERNEL_INLINE __m512i broadcast_4(const void *from)
{
    int32_t four;
    memcpy(&four, from, sizeof four);
    return _mm512_set1_epi32(four);
}

/* Sums of 16 outputs over block `at` of the activations, or one half of it, before their first inputs. */
KERNEL_INLINE __m512i dots_begin(const struct type_form form, const struct backend_act *act, size_t at, const int part)
{
#if VEC_VNNI
    /* By scalars: the vectors' multipliers are what products wait for. */
    const int16_t *half = act->pairs[at] + 2 * part;
    return _mm512_set1_epi32(-(int32_t)form.offset * (type_parts(form) == 2 ? half[0] + half[1] : act->sum[at]));
#else
    const __m512i offset = _mm512_set1_epi16((short)-(int)form.offset);
    if (form.offset == 0 || type_fills_bytes(form))
        return _mm512_setzero_si512();
    __m512i pairs = broadcast_4(act->pairs[at] + 2 * part);
    if (type_parts(form) == 1)
        pairs = _mm512_add_epi16(pairs, broadcast_4(act->pairs[at] + 2));
    return _mm512_mullo_epi16(pairs, offset);
#endif
}

/* Keeps the compiler from making all products before it adds any: they would not fit in the registers. */
KERNEL_INLINE __m512i in_order(__m512i sums)
{
#if defined(__AVX512F__)
    __asm__ volatile("" : "+v"(sums));
#endif
    return sums;
}

/* Without VNNI, four inputs more of weights that fill their bytes: the activations take their signs. */
KERNEL_INLINE __m512i dots_add_signed(__m512i sums, __m512i magnitudes, __mmask64 signs, __m512i a)
{
    const __m512i pairs = _mm512_maddubs_epi16(magnitudes, _mm512_mask_sub_epi8(a, signs, _mm512_setzero_si512(), a));
    return in_order(_mm512_add_epi32(sums, _mm512_madd_epi16(pairs, _mm512_set1_epi16(1))));
}

/* Four inputs more: q has the 16 outputs' numbers, from 0 on, a the activations. */
KERNEL_INLINE __m512i dots_add(const struct type_form form, __m512i sums, __m512i q, __m512i a)
{
#if VEC_VNNI
    (void)form;
    return _mm512_dpbusd_epi32(sums, q, a);
#else
    if (!type_fills_bytes(form))
        return in_order(_mm512_add_epi16(sums, _mm512_maddubs_epi16(q, a)));
    const __m512i w = _mm512_xor_si512(q, _mm512_set1_epi8(-128));
    return dots_add_signed(sums, _mm512_abs_epi8(w), _mm512_movepi8_mask(w), a);
#endif
}

KERNEL_INLINE vf16 dots_end(const struct type_form form, __m512i sums)
{
#if !VEC_VNNI
    if (!type_fills_bytes(form))
        sums = _mm512_madd_epi16(sums, _mm512_set1_epi16(1));
#endif
    (void)form;
    return _mm512_cvtepi32_ps(sums);
}

/* Numbers of inputs 4 · i … 4 · i + 3, for 16 outputs, from 0 on. */
KERNEL_INLINE vi64 dots_numbers(const struct type_form form, const uint8_t *packed, const int i)
{
    if (form.bits == 8)
        return _mm512_xor_si512(vi_load(packed + 64 * i), _mm512_set1_epi8(-128));
    return wide_numbers(form, packed, i);
}

/* acc = fma(d · da, sums, acc) */
KERNEL_INLINE vf16 scaled_sums(vf16 acc, vf16 d, float da, vf16 sums)
{
    return vf_fma(vf_mul(d, vf_set1(da)), sums, acc);
}

KERNEL_INLINE void tile_q4(const int tokens, const int with_min, const uint8_t *pack, const struct backend_act *act,
                           size_t token, vf16 *acc)
{
    const struct type_form form = with_min ? q4_1_form() : q4_0_form();
    const size_t blocks = act->columns / 32, bytes = with_min ? 320 : 288;
    const __m512i nibble = _mm512_set1_epi8(15);
    for (size_t b = 0; b < blocks; b++, pack += bytes) {
        const uint8_t *w = pack + bytes - 256;
        __m512i sums[VEC_TILE_Q4];
        kernel_read_ahead(pack, bytes);
        KERNEL_UNROLL
        for (int t = 0; t < tokens; t++)
            sums[t] = dots_begin(form, act, (token + (size_t)t) * blocks + b, 0);
        KERNEL_UNROLL
        for (int j = 0; j < 4; j++) {
            const __m512i raw = _mm512_loadu_si512(w + 64 * j);
            const __m512i w_0 = _mm512_and_si512(raw, nibble);
            const __m512i w_1 = _mm512_and_si512(_mm512_srli_epi16(raw, 4), nibble);
            KERNEL_UNROLL
            for (int t = 0; t < tokens; t++) {
                const int8_t *a = act->q + ((token + (size_t)t) * blocks + b) * 32 + 4 * j;
                sums[t] = dots_add(form, sums[t], w_0, broadcast_4(a));
                sums[t] = dots_add(form, sums[t], w_1, broadcast_4(a + 16));
            }
        }
        const vf16 d = vf_load_f16((const uint16_t *)(const void *)pack);
        KERNEL_UNROLL
        for (int t = 0; t < tokens; t++) {
            const size_t at = (token + (size_t)t) * blocks + b;
            acc[t] = scaled_sums(acc[t], d, act->d[at], dots_end(form, sums[t]));
            if (with_min)
                acc[t] =
                    vf_fma(vf_load_f16((const uint16_t *)(const void *)(pack + 32)), vf_set1(act->dsum[at]), acc[t]);
        }
    }
}

KERNEL_INLINE void tile_q8(const int tokens, const uint8_t *pack, const struct backend_act *act, size_t token,
                           vf16 *acc)
{
    const struct type_form form = q8_0_form();
    const size_t blocks = act->columns / 32;
    for (size_t b = 0; b < blocks; b++, pack += 544) {
        __m512i sums[VEC_TILE_Q8];
        kernel_read_ahead(pack, 544);
        KERNEL_UNROLL
        for (int t = 0; t < tokens; t++)
            sums[t] = dots_begin(form, act, (token + (size_t)t) * blocks + b, 0);
        KERNEL_UNROLL
        for (int j = 0; j < 8; j++) {
            const __m512i w = dots_numbers(form, pack + 32, j);
            KERNEL_UNROLL
            for (int t = 0; t < tokens; t++)
                sums[t] =
                    dots_add(form, sums[t], w, broadcast_4(act->q + ((token + (size_t)t) * blocks + b) * 32 + 4 * j));
        }
        const vf16 d = vf_load_f16((const uint16_t *)(const void *)pack);
        KERNEL_UNROLL
        for (int t = 0; t < tokens; t++)
            acc[t] = scaled_sums(acc[t], d, act->d[(token + (size_t)t) * blocks + b], dots_end(form, sums[t]));
    }
}

/* As floats: a half's sum and what a scale makes of it are below 2^24, and so exact. */
KERNEL_INLINE void wide_scales(const int8_t *scales, struct wide *to)
{
    vf_store((float *)(void *)to->scales[0], vf_load_i8(scales));
    vf_store((float *)(void *)to->scales[1], vf_load_i8(scales + 16));
}

/* A block's whole sum, of its one part or its two. */
KERNEL_INLINE vf16 wide_sum(const struct type_form form, const struct wide *w, const vf16 parts[2])
{
    if (type_parts(form) == 1)
        return parts[0];
    return vf_fma(vf_load((const float *)(const void *)w->scales[1]), parts[1],
                  vf_mul(vf_load((const float *)(const void *)w->scales[0]), parts[0]));
}

KERNEL_INLINE void tile_wide(const int tokens, const struct type_form form, const bool ready, const struct wide *w,
                             size_t count, const struct backend_act *act, size_t token, size_t block, vf16 *acc)
{
    const size_t blocks = act->columns / 32;
    const int parts = type_parts(form);
    for (size_t b = 0; b < count; b++, w++) {
        __m512i sums[2][VEC_TILE_WIDE];
        KERNEL_UNROLL
        for (int part = 0; part < parts; part++) {
            KERNEL_UNROLL
            for (int t = 0; t < tokens; t++)
                sums[part][t] = dots_begin(form, act, (token + (size_t)t) * blocks + block + b, part);
        }
        KERNEL_UNROLL
        for (int j = 0; j < 8; j++) {
            const __m512i q = ready ? _mm512_load_si512(w->q[j]) : dots_numbers(form, w->packed, j);
            __m512i *part = sums[j / 4 * (parts - 1)];
            KERNEL_UNROLL
            for (int t = 0; t < tokens; t++) {
                const int8_t *a = act->q + ((token + (size_t)t) * blocks + block + b) * 32 + 4 * j;
                part[t] = dots_add(form, part[t], q, broadcast_4(a));
            }
        }
        const vf16 d = vf_load(w->d);
        KERNEL_UNROLL
        for (int t = 0; t < tokens; t++) {
            const size_t at = (token + (size_t)t) * blocks + block + b;
            const vf16 found[2] = {dots_end(form, sums[0][t]), dots_end(form, sums[parts - 1][t])};
            acc[t] = scaled_sums(acc[t], d, act->d[at], wide_sum(form, w, found));
            if (form.minimum)
                acc[t] = vf_fma(vf_load(w->m), vf_set1(act->dsum[at]), acc[t]);
        }
    }
}

#endif
