/* blocks_avx512: products of several tokens with quantised weights, block by block. Part of path_avx512bw.c and
 * path_avx512.c, behind kernels.h.
 *
 * One block of two packs is unpacked into registers, and all tokens pass it, two at a time; their totals stay in the first
 * cache. So a weight is unpacked once for any number of tokens, no token is computed in vain, and weights are read at an
 * even pace beside the arithmetic. Without VNNI, a block takes so many instructions that loading and storing the totals
 * is hidden behind them. With VNNI it is not, so many tokens go to sixes_avx512.h. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CPU_BLOCKS_AVX512_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CPU_BLOCKS_AVX512_H

enum {
    SIX = 6,
    BLOCKS_TOKENS_MIN = 3,       /* fewer only wait for memory */
    BLOCKS_TOKENS_MIN_CHEAP = 8, /* of types that need little unpacking: whole bytes, or two bits */
    BLOCKS_TOKENS_MAX = 72,      /* in one pass over the weights, so that totals and activations fit the first cache */
    BLOCKS_AHEAD_BYTES = VEC_VNNI ? 4096 : 2048,
    SIXES_LINE = 64
};

/* A block of six tokens in backend_act.tiles, where those of a row follow one another. */
struct six {
    _Alignas(SIXES_LINE) int8_t q[SIX][BACKEND_BLOCK];
    float d[SIX], dsum[SIX];
    /* Σ q times the negative of an offset: 32 for each half, and 16, 8 and 128 for both. Without VNNI, each is two words, of
     * backend_act.pairs, which just fit; and 8 is had by a shift. */
    int32_t less[VEC_VNNI ? 5 : 3][SIX];
};

enum { SIX_TILE_BYTES = 4 * sizeof(struct six) }; /* 16 tokens, and room for sixes_stride */

/* From a block of six tokens to the same of the next six. It is odd, or they would push each other out of the cache. */
KERNEL_INLINE size_t sixes_stride(const struct backend_act *act)
{
    return act->columns / BACKEND_BLOCK | 1;
}

KERNEL_INLINE size_t sixes_bytes_read(const struct type_form form)
{
    return form.offset == 0 ? offsetof(struct six, less) : sizeof(struct six);
}

/* A block of one pack, in registers. */
struct unpacked {
    vi64 q[8];          /* where they fill their bytes: less the offset, and without their signs */
    __mmask64 signs[8]; /* of those */
    vi64 scales[2];     /* of halves that have their own; each twice, for vpmaddwd */
    vf16 factors[2];    /* the same as floats, for sums of 32 bits */
    vf16 d, m;
};

KERNEL_INLINE int32_t sixes_less(int offset, int first, int second)
{
    return VEC_VNNI ? -offset * (first + second) : -offset * second * 65536 + (uint16_t)(-offset * first);
}

static void sixes_quantize(const struct backend_act *act, size_t token, const float *x)
{
    kernel_quantize(act, token, x);
    if (act->tiles == NULL)
        return;
    const size_t blocks = act->columns / BACKEND_BLOCK, t = token % SIX;
    struct six *six = (struct six *)(void *)act->tiles + token / SIX * sixes_stride(act);
    for (size_t at = token * blocks; at < (token + 1) * blocks; at++, six++) {
        memcpy(six->q[t], act->q + at * BACKEND_BLOCK, BACKEND_BLOCK);
        six->d[t] = act->d[at];
        six->dsum[t] = act->dsum[at];
        const int16_t *pairs = act->pairs[at];
        six->less[0][t] = sixes_less(32, pairs[0], pairs[1]);
        six->less[1][t] = sixes_less(32, pairs[2], pairs[3]);
        for (size_t i = 2; i < COUNT_OF(six->less); i++)
            six->less[i][t] = sixes_less(i == 2 ? 16 : i == 3 ? 8 : 128, pairs[0] + pairs[2], pairs[1] + pairs[3]);
    }
}

KERNEL_INLINE bool blocks_need_signs(const struct type_form form)
{
    return !VEC_VNNI && type_fills_bytes(form);
}

/* The signs of bytes take a mask register for every four inputs, and those suffice for one pack only. */
KERNEL_INLINE int blocks_packs(const struct type_form form)
{
    return blocks_need_signs(form) ? 1 : 2;
}

KERNEL_INLINE void blocks_unpack(const struct type_form form, vf16 d, vf16 m, const uint8_t *at, struct unpacked *to)
{
    struct wide wide;
    widen_block(form, d, m, at, &wide);
    to->d = vf_load(wide.d);
    to->m = form.minimum ? vf_load(wide.m) : m;
    KERNEL_UNROLL
    for (int part = 0; part < 2; part++) {
        const __m128i bytes = _mm_loadu_si128((const __m128i *)(const void *)(at + 16 * part));
        const vi64 scales = _mm512_cvtepi8_epi32(bytes);
        const vi64 own = form.scales == TYPE_SCALES_NIBBLES ? vi_and(scales, 15) : scales;
        const __m128i twice = _mm_setr_epi32(0x01000100, 0x05040504, 0x09080908, 0x0d0c0d0c);
        to->scales[part] = _mm512_shuffle_epi8(own, _mm512_broadcast_i32x4(twice));
        to->factors[part] = _mm512_cvtepi32_ps(own);
    }
    KERNEL_UNROLL
    for (int i = 0; i < 8; i++) {
        const vi64 q = dots_numbers(form, wide.packed, i), w = _mm512_xor_si512(q, _mm512_set1_epi8(-128));
        to->q[i] = blocks_need_signs(form) ? _mm512_abs_epi8(w) : q;
        to->signs[i] = _mm512_movepi8_mask(w);
    }
}

/* What dots_begin gives, without its multiplication. */
KERNEL_INLINE vi64 sixes_begin(const struct type_form form, const struct six *six, size_t t, const int part)
{
    if (form.offset == 0 || blocks_need_signs(form))
        return _mm512_setzero_si512();
    typedef int16_t words __attribute__((vector_size(64)));
    typedef int32_t longs __attribute__((vector_size(64)));
    const int parts = type_parts(form);
    if (VEC_VNNI && parts == 1 && form.offset != 16)
        return broadcast_4(&six->less[COUNT_OF(six->less) - (form.offset == 8 ? 2 : 1)][t]);
    const int halvings = __builtin_ctz(16 * parts / form.offset);
    const vi64 less = broadcast_4(&six->less[parts == 2 ? part : 2][t]);
    return VEC_VNNI ? (vi64)((longs)less >> halvings) : (vi64)((words)less >> halvings);
}

/* As wide_sum. */
KERNEL_INLINE vf16 blocks_add_part(const struct type_form form, const struct unpacked *w, const int part, vi64 sums,
                                   vf16 before)
{
    const vf16 own = _mm512_cvtepi32_ps(sums);
    return type_parts(form) == 1 ? own : part == 0 ? vf_mul(w->factors[0], own) : vf_fma(w->factors[1], own, before);
}

/* acc += one block of tokens [first, first + tokens) of a six. The second pack's totals are BLOCKS_TOKENS_MAX further on. */
KERNEL_INLINE void blocks_tile(const int tokens, const struct type_form form, const struct unpacked w[2],
                               const struct six *six, size_t first, vf16 *acc)
{
    const int packs = blocks_packs(form), parts = type_parts(form), groups = 8 / parts;
    vi64 whole[SIX][2];
    vf16 found[SIX][2] = {};
    KERNEL_UNROLL
    for (int part = 0; part < parts; part++) {
        vi64 sums[SIX][2];
        KERNEL_UNROLL
        for (int i = groups * part; i < groups * (part + 1); i++) {
            KERNEL_UNROLL
            for (int t = 0; t < tokens; t++) {
                const vi64 a = broadcast_4(six->q[first + t] + 4 * i);
                if (i == groups * part)
                    sums[t][0] = sums[t][1] = sixes_begin(form, six, first + t, part);
                KERNEL_UNROLL
                for (int p = 0; p < packs; p++)
                    sums[t][p] = blocks_need_signs(form) ? dots_add_signed(sums[t][p], w[p].q[i], w[p].signs[i], a)
                                                         : dots_add(form, sums[t][p], w[p].q[i], a);
            }
        }
        KERNEL_UNROLL
        for (int i = 0; i < tokens * packs; i++) {
            const int t = i / packs, p = i % packs;
            const vi64 factors = parts == 2 ? w[p].scales[part] : _mm512_set1_epi16(1);
            const vi64 more = blocks_need_signs(form) ? sums[t][p] : _mm512_madd_epi16(sums[t][p], factors);
            whole[t][p] = part == 0 ? more : _mm512_add_epi32(whole[t][p], more);
            found[t][p] = VEC_VNNI ? blocks_add_part(form, &w[p], part, sums[t][p], found[t][p])
                                   : _mm512_cvtepi32_ps(whole[t][p]);
        }
    }
    KERNEL_UNROLL
    for (int i = 0; i < tokens * packs; i++) {
        const int t = i / packs, p = i % packs;
        vf16 *to = acc + p * BLOCKS_TOKENS_MAX + t;
        const vf16 total = scaled_sums(*to, w[p].d, six->d[first + t], found[t][p]);
        *to = form.minimum ? vf_fma(w[p].m, vf_set1(six->dsum[first + t]), total) : total;
    }
}

/* The same for all tokens of a pass. */
KERNEL_INLINE void blocks_tokens(const struct type_form form, const struct unpacked w[2], const struct six *six,
                                 size_t stride, size_t tokens, vf16 *acc)
{
    const int tile = blocks_packs(form) == 1 ? 3 : 2; /* two packs leave registers for the sums of two tokens */
    for (; tokens >= SIX; tokens -= SIX, six += stride, acc += SIX) {
        KERNEL_UNROLL
        for (size_t at = 0; at < sixes_bytes_read(form); at += SIXES_LINE)
            __builtin_prefetch((const uint8_t *)(six + 1) + at);
        KERNEL_UNROLL
        for (size_t t = 0; t < SIX; t += (size_t)tile)
            blocks_tile(tile, form, w, six, t, acc + t);
    }
    for (size_t t = 0; t + 2 <= tokens; t += 2)
        blocks_tile(2, form, w, six, t, acc + t);
    if (tokens % 2 == 1)
        blocks_tile(1, form, w, six, tokens - 1, acc + tokens - 1);
}

/* Two packs are read side by side, and at their ends the next two follow. */
KERNEL_INLINE void blocks_read_ahead(const struct type_form form, const uint8_t *at, const uint8_t *end,
                                     size_t pack_bytes)
{
    if (blocks_packs(form) == 1) {
        kernel_read_ahead(at, type_block_bytes(form));
        return;
    }
    const uint8_t *next = at + BLOCKS_AHEAD_BYTES + (at + BLOCKS_AHEAD_BYTES < end ? 0 : pack_bytes);
    KERNEL_UNROLL
    for (int p = 0; p < 2; p++, next += pack_bytes) {
        __asm__("" : "+r"(next)); /* or the compiler keeps an offset for every line, and runs out of registers */
        KERNEL_UNROLL
        for (size_t line = 0; line < type_head_at(form, form.blocks) / form.blocks; line += SIXES_LINE)
            __builtin_prefetch(next + line);
    }
}

/* The packs from `pack` on, for tokens [token, end); `token` begins a six. */
KERNEL_INLINE void blocks_pass(const struct type_form form, const struct backend_matmul *call, size_t pack,
                               size_t token, size_t end)
{
    const int packs = blocks_packs(form);
    const size_t blocks = call->matrix->columns / BACKEND_BLOCK, pack_bytes = call->matrix->pack_bytes;
    const size_t stride = sixes_stride(call->act);
    const uint8_t *data = call->matrix->data + pack * pack_bytes, *at = data;
    const struct six *six = (const struct six *)(const void *)call->act->tiles + token / SIX * stride;
    vf16 acc[2 * BLOCKS_TOKENS_MAX];
    for (size_t t = 0; t < end - token; t++)
        acc[t] = acc[BLOCKS_TOKENS_MAX + t] = vf_set1(0.0f);
    for (size_t block = 0; block < blocks; block += form.blocks) {
        vf16 d[2], m[2];
        KERNEL_UNROLL
        for (int p = 0; p < packs; p++)
            load_head(form, at + p * pack_bytes, &d[p], &m[p]);
        at += type_head_bytes(form);
        KERNEL_ROLLED
        for (size_t b = 0; b < form.blocks; b++, at += type_block_bytes(form), six++) {
            struct unpacked w[2];
            blocks_read_ahead(form, at, data + pack_bytes, pack_bytes);
            KERNEL_UNROLL
            for (int p = 0; p < packs; p++)
                blocks_unpack(form, d[p], m[p], at + p * pack_bytes, &w[p]);
            blocks_tokens(form, w, six, stride, end - token, acc);
        }
    }
    const size_t first = MAX_OF(token, call->token_first);
    for (int p = 0; p < packs; p++)
        tile_finish(form, call, pack + p, first, end - first, acc + p * BLOCKS_TOKENS_MAX + (first - token));
}

/* An even number of packs. The passes are equally long: one of very few tokens would wait for memory. */
KERNEL_INLINE void blocks_product(const struct type_form form, const struct backend_matmul *call, size_t first,
                                  size_t last)
{
    const size_t begin = call->token_first / SIX * SIX, tokens = call->token_last - begin;
    const size_t passes = (tokens + BLOCKS_TOKENS_MAX - 1) / BLOCKS_TOKENS_MAX;
    const size_t most = (tokens + passes * SIX - 1) / (passes * SIX) * SIX;
    for (size_t token = begin; token < call->token_last; token += most) {
        for (size_t pack = first; pack < last; pack += blocks_packs(form))
            blocks_pass(form, call, pack, token, MIN_OF(token + most, call->token_last));
    }
}

#define BLOCKS_FUNCTION(type, name)                                                                                    \
    static void blocks_##name(const struct backend_matmul *call, size_t first, size_t last)                            \
    {                                                                                                                  \
        blocks_product(name##_form(), call, first, last);                                                              \
    }
TYPES_QUANTISED(BLOCKS_FUNCTION)

#define BLOCKS_CASE(type, name)                                                                                        \
    case MODEL_##type:                                                                                                 \
        blocks_##name(call, first, paired);                                                                            \
        break;

static void blocks_matmul(const struct backend_matmul *call, size_t first, size_t last)
{
    const enum model_type type = call->matrix->type;
    const struct type_form form = types_form(type);
    const size_t least = type_fills_bytes(form) || form.bits == 2 ? BLOCKS_TOKENS_MIN_CHEAP : BLOCKS_TOKENS_MIN;
    const bool pays =
        backend_type_is_integer(type) && call->act->tiles != NULL && call->token_last - call->token_first >= least;
    const size_t paired = pays ? last - (last - first) % 2 : first;
    if (first < paired) {
        switch (types_packed_as(type)) {
            TYPES_QUANTISED(BLOCKS_CASE)
        default:
            UNREACHABLE();
        }
    }
    if (paired < last)
        kernel_matmul(call, paired, last);
}

#endif
