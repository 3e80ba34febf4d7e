/* fours_avx512: products of several tokens with quantised weights, for AVX-512 without VNNI. Part of path_avx512bw.c,
 * behind kernels.h.
 *
 * One block of two packs is unpacked into registers, and all tokens pass it, four at a time; their totals stay in the first
 * cache. So a weight is unpacked once for any number of tokens, no token is computed in vain, and weights are read at an
 * even pace beside the arithmetic. Without VNNI, a block takes so many instructions that loading and storing the totals
 * is hidden behind them. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CPU_FOURS_AVX512_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CPU_FOURS_AVX512_H

enum {
    FOUR = 4,
    FOURS_TOKENS_MIN = 3,       /* fewer only wait for memory */
    FOURS_TOKENS_MIN_CHEAP = 8, /* of types that need little unpacking: whole bytes, or two bits */
    FOURS_TOKENS_MAX = 72,      /* in one pass over the weights, so that totals and activations fit the first cache */
    FOURS_AHEAD_BYTES = 2048,
    FOURS_LINE = 64
};

/* A block of four tokens in backend_act.tiles, where those of a row follow one another. */
struct four {
    int8_t q[FOUR][BACKEND_BLOCK];
    float d[FOUR], dsum[FOUR];
    /* backend_act.pairs times the negative of the largest offset: −32 for each half, and −16 for both. That just fits. */
    int16_t less[3][FOUR][2];
};

enum { FOUR_TILE_BYTES = 5 * sizeof(struct four) }; /* 16 tokens, and room for fours_stride */

/* From a block of four tokens to the same of the next four. It is odd, or they would push each other out of the cache. */
KERNEL_INLINE size_t fours_stride(const struct backend_act *act)
{
    return act->columns / BACKEND_BLOCK | 1;
}

/* A block of one pack, in registers. */
struct fours_block {
    vi64 q[8];          /* where they fill their bytes: less the offset, and without their signs */
    __mmask64 signs[8]; /* of those */
    vi64 scales[2];     /* of halves that have their own; each twice, for vpmaddwd */
    vf16 d, m;
};

static void fours_quantize(const struct backend_act *act, size_t token, const float *x)
{
    kernel_quantize(act, token, x);
    if (act->tiles == NULL)
        return;
    const size_t blocks = act->columns / BACKEND_BLOCK, t = token % FOUR;
    struct four *four = (struct four *)(void *)act->tiles + token / FOUR * fours_stride(act);
    for (size_t at = token * blocks; at < (token + 1) * blocks; at++, four++) {
        memcpy(four->q[t], act->q + at * BACKEND_BLOCK, BACKEND_BLOCK);
        four->d[t] = act->d[at];
        four->dsum[t] = act->dsum[at];
        for (size_t i = 0; i < 2; i++) {
            const int first = act->pairs[at][i], second = act->pairs[at][2 + i];
            four->less[0][t][i] = (int16_t)(-32 * first);
            four->less[1][t][i] = (int16_t)(-32 * second);
            four->less[2][t][i] = (int16_t)(-16 * (first + second));
        }
    }
}

/* The signs of bytes take a mask register for every four inputs, and those suffice for one pack only. */
KERNEL_INLINE int fours_packs(const struct type_form form)
{
    return type_fills_bytes(form) ? 1 : 2;
}

KERNEL_INLINE void fours_unpack(const struct type_form form, vf16 d, vf16 m, const uint8_t *at, struct fours_block *to)
{
    struct wide wide;
    widen_block(form, d, m, at, &wide);
    to->d = vf_load(wide.d);
    to->m = form.minimum ? vf_load(wide.m) : m;
    KERNEL_UNROLL
    for (int part = 0; part < 2; part++) {
        const __m128i bytes = _mm_loadu_si128((const __m128i *)(const void *)(at + 16 * part));
        const vi64 scales = _mm512_cvtepi8_epi32(bytes);
        const __m128i twice = _mm_setr_epi32(0x01000100, 0x05040504, 0x09080908, 0x0d0c0d0c);
        to->scales[part] = _mm512_shuffle_epi8(form.scales == TYPE_SCALES_NIBBLES ? vi_and(scales, 15) : scales,
                                               _mm512_broadcast_i32x4(twice));
    }
    KERNEL_UNROLL
    for (int i = 0; i < 8; i++) {
        const vi64 q = dots_numbers(form, wide.packed, i), w = _mm512_xor_si512(q, _mm512_set1_epi8(-128));
        to->q[i] = type_fills_bytes(form) ? _mm512_abs_epi8(w) : q;
        to->signs[i] = _mm512_movepi8_mask(w);
    }
}

/* What dots_begin gives, without its multiplication. */
KERNEL_INLINE vi64 fours_begin(const struct type_form form, const struct four *four, size_t t, const int part)
{
    if (form.offset == 0 || type_fills_bytes(form))
        return _mm512_setzero_si512();
    const int parts = type_parts(form), halvings = __builtin_ctz(16 * parts / form.offset);
    typedef int16_t words __attribute__((vector_size(64)));
    return (vi64)((words)broadcast_4(four->less[parts == 2 ? part : 2][t]) >> halvings);
}

/* acc += one block of tokens [first, first + tokens) of a four. The second pack's totals are FOURS_TOKENS_MAX further on. */
KERNEL_INLINE void fours_tile(const int tokens, const struct type_form form, const struct fours_block w[2],
                              const struct four *four, size_t first, vf16 *acc)
{
    const int packs = fours_packs(form), parts = type_parts(form), groups = 8 / parts;
    vi64 whole[FOUR][2];
    KERNEL_UNROLL
    for (int part = 0; part < parts; part++) {
        vi64 sums[FOUR][2];
        KERNEL_UNROLL
        for (int i = groups * part; i < groups * (part + 1); i++) {
            KERNEL_UNROLL
            for (int t = 0; t < tokens; t++) {
                const vi64 a = broadcast_4(four->q[first + t] + 4 * i);
                if (i == groups * part)
                    sums[t][0] = sums[t][1] = fours_begin(form, four, first + t, part);
                KERNEL_UNROLL
                for (int p = 0; p < packs; p++)
                    sums[t][p] = type_fills_bytes(form) ? dots_add_signed(sums[t][p], w[p].q[i], w[p].signs[i], a)
                                                        : dots_add(form, sums[t][p], w[p].q[i], a);
            }
        }
        KERNEL_UNROLL
        for (int i = 0; i < tokens * packs; i++) {
            const int t = i / packs, p = i % packs;
            const vi64 factors = parts == 2 ? w[p].scales[part] : _mm512_set1_epi16(1);
            const vi64 more = type_fills_bytes(form) ? sums[t][p] : _mm512_madd_epi16(sums[t][p], factors);
            whole[t][p] = part == 0 ? more : _mm512_add_epi32(whole[t][p], more);
        }
    }
    KERNEL_UNROLL
    for (int i = 0; i < tokens * packs; i++) {
        const int t = i / packs, p = i % packs;
        vf16 *to = acc + p * FOURS_TOKENS_MAX + t;
        const vf16 total = scaled_sums(*to, w[p].d, four->d[first + t], _mm512_cvtepi32_ps(whole[t][p]));
        *to = form.minimum ? vf_fma(w[p].m, vf_set1(four->dsum[first + t]), total) : total;
    }
}

/* The same for all tokens of a pass. */
KERNEL_INLINE void fours_tokens(const struct type_form form, const struct fours_block w[2], const struct four *four,
                                size_t stride, size_t tokens, vf16 *acc)
{
    for (; tokens >= FOUR; tokens -= FOUR, four += stride, acc += FOUR) {
        KERNEL_UNROLL
        for (size_t at = 0; at < sizeof *four; at += FOURS_LINE)
            __builtin_prefetch((const uint8_t *)(four + 1) + at);
        if (fours_packs(form) == 1) {
            fours_tile(FOUR, form, w, four, 0, acc);
        } else { /* two packs leave registers for the sums of two tokens */
            fours_tile(2, form, w, four, 0, acc);
            fours_tile(2, form, w, four, 2, acc + 2);
        }
    }
    if (tokens >= 2)
        fours_tile(2, form, w, four, 0, acc);
    if (tokens % 2 == 1)
        fours_tile(1, form, w, four, tokens - 1, acc + tokens - 1);
}

/* Two packs are read side by side, and at their ends the next two follow. */
KERNEL_INLINE void fours_read_ahead(const struct type_form form, const uint8_t *at, const uint8_t *end,
                                    size_t pack_bytes)
{
    if (fours_packs(form) == 1) {
        kernel_read_ahead(at, type_block_bytes(form));
        return;
    }
    const uint8_t *next = at + FOURS_AHEAD_BYTES + (at + FOURS_AHEAD_BYTES < end ? 0 : pack_bytes);
    KERNEL_UNROLL
    for (int p = 0; p < 2; p++, next += pack_bytes) {
        __asm__("" : "+r"(next)); /* or the compiler keeps an offset for every line, and runs out of registers */
        KERNEL_UNROLL
        for (size_t line = 0; line < type_head_at(form, form.blocks) / form.blocks; line += FOURS_LINE)
            __builtin_prefetch(next + line);
    }
}

/* The packs from `pack` on, for tokens [token, end); `token` begins a four. */
KERNEL_INLINE void fours_pass(const struct type_form form, const struct backend_matmul *call, size_t pack, size_t token,
                              size_t end)
{
    const int packs = fours_packs(form);
    const size_t blocks = call->matrix->columns / BACKEND_BLOCK, pack_bytes = call->matrix->pack_bytes;
    const size_t stride = fours_stride(call->act);
    const uint8_t *data = call->matrix->data + pack * pack_bytes, *at = data;
    const struct four *four = (const struct four *)(const void *)call->act->tiles + token / FOUR * stride;
    vf16 acc[2 * FOURS_TOKENS_MAX];
    for (size_t t = 0; t < end - token; t++)
        acc[t] = acc[FOURS_TOKENS_MAX + t] = vf_set1(0.0f);
    for (size_t block = 0; block < blocks; block += form.blocks) {
        vf16 d[2], m[2];
        KERNEL_UNROLL
        for (int p = 0; p < packs; p++)
            load_head(form, at + p * pack_bytes, &d[p], &m[p]);
        at += type_head_bytes(form);
        KERNEL_ROLLED
        for (size_t b = 0; b < form.blocks; b++, at += type_block_bytes(form), four++) {
            struct fours_block w[2];
            fours_read_ahead(form, at, data + pack_bytes, pack_bytes);
            KERNEL_UNROLL
            for (int p = 0; p < packs; p++)
                fours_unpack(form, d[p], m[p], at + p * pack_bytes, &w[p]);
            fours_tokens(form, w, four, stride, end - token, acc);
        }
    }
    const size_t first = MAX_OF(token, call->token_first);
    for (int p = 0; p < packs; p++)
        tile_finish(form, call, pack + p, first, end - first, acc + p * FOURS_TOKENS_MAX + (first - token));
}

/* An even number of packs. The passes are equally long: one of very few tokens would wait for memory. */
KERNEL_INLINE void fours_product(const struct type_form form, const struct backend_matmul *call, size_t first,
                                 size_t last)
{
    const size_t begin = call->token_first / FOUR * FOUR, tokens = call->token_last - begin;
    const size_t passes = (tokens + FOURS_TOKENS_MAX - 1) / FOURS_TOKENS_MAX;
    const size_t most = (tokens + passes * FOUR - 1) / (passes * FOUR) * FOUR;
    for (size_t token = begin; token < call->token_last; token += most) {
        for (size_t pack = first; pack < last; pack += fours_packs(form))
            fours_pass(form, call, pack, token, MIN_OF(token + most, call->token_last));
    }
}

#define FOURS_FUNCTION(type, name)                                                                                     \
    static void fours_##name(const struct backend_matmul *call, size_t first, size_t last)                             \
    {                                                                                                                  \
        fours_product(name##_form(), call, first, last);                                                               \
    }
TYPES_QUANTISED(FOURS_FUNCTION)

#define FOURS_CASE(type, name)                                                                                         \
    case MODEL_##type:                                                                                                 \
        fours_##name(call, first, paired);                                                                             \
        break;

static void fours_matmul(const struct backend_matmul *call, size_t first, size_t last)
{
    const enum model_type type = call->matrix->type;
    const struct type_form form = types_form(type);
    const size_t least = type_fills_bytes(form) || form.bits == 2 ? FOURS_TOKENS_MIN_CHEAP : FOURS_TOKENS_MIN;
    const bool pays =
        backend_type_is_integer(type) && call->act->tiles != NULL && call->token_last - call->token_first >= least;
    const size_t paired = pays ? last - (last - first) % 2 : first;
    if (first < paired) {
        switch (types_packed_as(type)) {
            TYPES_QUANTISED(FOURS_CASE)
        default:
            UNREACHABLE();
        }
    }
    if (paired < last)
        kernel_matmul(call, paired, last);
}

#endif
