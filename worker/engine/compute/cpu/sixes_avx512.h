/* sixes_avx512: products of many tokens with quantised weights, six tokens × 32 outputs at a time. Part of
 * path_avx512.c, behind kernels.h.
 *
 * Some blocks of two packs become bytes and floats once for many tokens. The activations of six tokens lie in memory in
 * the order in which they are read: rows that are a power of two apart would push each other out of the caches.
 *
 * The instructions want one factor without a sign. Here that is the activation, plus 128, and the weights are less their
 * offset. What this adds to a sum, 128 · Σ w, is the same for all tokens, and the sums begin with its negative. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CPU_SIXES_AVX512_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CPU_SIXES_AVX512_H

enum {
    SIX = 6,
    SIXES_TOKENS_MIN = 10, /* fewer don't pay for the unpacking */
    SIXES_GROUPS = 43,     /* of tokens at most, whose sums are kept at a time */
    SIXES_BLOCKS = 8,      /* of weights that are bytes at a time */
    SIXES_LINE = 64
};

/* A block of six tokens in backend_act.tiles, where those of a row follow one another. */
struct six {
    _Alignas(SIXES_LINE) uint8_t q[SIX][BACKEND_BLOCK]; /* plus 128 */
    float d[SIX], dsum[SIX];
};

enum { SIX_TILE_BYTES = 3 * sizeof(struct six) }; /* 16 tokens touch no more */

/* A block of one pack. */
struct sixes_block {
    struct wide wide;                          /* its q are signed: the offset is off */
    _Alignas(SIXES_LINE) uint8_t start[2][64]; /* −128 · Σ q of each output, for each part that is summed apart */
};

/* Some blocks of two packs, and what to ask memory for while they are multiplied. */
struct sixes_round {
    struct sixes_block weights[SIXES_BLOCKS][2];
    size_t count;
    const struct six *next_tokens;  /* `count` blocks of them */
    const uint8_t *next_weights[2]; /* `count` lines of each */
};

static void sixes_quantize(const struct backend_act *act, size_t token, const float *x)
{
    kernel_quantize(act, token, x);
    if (act->tiles == NULL)
        return;
    const size_t blocks = act->columns / BACKEND_BLOCK, t = token % SIX;
    struct six *six = (struct six *)(void *)act->tiles + token / SIX * blocks;
    for (size_t at = token * blocks; at < (token + 1) * blocks; at++, six++) {
        const __m256i q = _mm256_loadu_si256((const __m256i *)(const void *)(act->q + at * BACKEND_BLOCK));
        _mm256_storeu_si256((__m256i *)(void *)six->q[t], _mm256_xor_si256(q, _mm256_set1_epi8(-128)));
        six->d[t] = act->d[at];
        six->dsum[t] = act->dsum[at];
    }
}

KERNEL_INLINE void sixes_unpack(const struct type_form form, const uint8_t *data, size_t block, struct sixes_block *to)
{
    const int parts = type_parts(form), groups = 8 / parts;
    widen(form, data, block, &to->wide);
    KERNEL_UNROLL
    for (int part = 0; part < parts; part++) {
        __m512i sums = _mm512_setzero_si512();
        KERNEL_UNROLL
        for (int i = groups * part; i < groups * (part + 1); i++) {
            const __m512i q = form.bits == 8 ? vi_load(to->wide.packed + 64 * i)
                                             : _mm512_sub_epi8(wide_numbers(form, to->wide.packed, i),
                                                               _mm512_set1_epi8((char)form.offset));
            vi_store(to->wide.q[i], q);
            sums = dots_add(form, sums, _mm512_set1_epi8(-128), q);
        }
        vi_store(to->start[part], _mm512_sub_epi32(_mm512_setzero_si512(), sums));
    }
}

/* The sums of one part of a block, as floats. A broadcast of four activations serves both packs. */
KERNEL_INLINE void sixes_dots(const struct type_form form, const struct sixes_block w[2], const struct six *six,
                              const int part, vf16 found[2][SIX][2])
{
    const int groups = 8 / type_parts(form);
    __m512i sums[2][SIX];
    KERNEL_UNROLL
    for (int t = 0; t < SIX; t++) {
        sums[0][t] = vi_load(w[0].start[part]);
        sums[1][t] = vi_load(w[1].start[part]);
    }
    KERNEL_UNROLL
    for (int i = groups * part; i < groups * (part + 1); i++) {
        const __m512i q_0 = vi_load(w[0].wide.q[i]), q_1 = vi_load(w[1].wide.q[i]);
        KERNEL_UNROLL
        for (int t = 0; t < SIX; t++) {
            const __m512i a = broadcast_4(six->q[t] + 4 * i);
            sums[0][t] = dots_add(form, sums[0][t], a, q_0);
            sums[1][t] = dots_add(form, sums[1][t], a, q_1);
        }
    }
    KERNEL_UNROLL
    for (int t = 0; t < SIX; t++) {
        found[0][t][part] = dots_end(form, sums[0][t]);
        found[1][t][part] = dots_end(form, sums[1][t]);
    }
}

KERNEL_INLINE vf16 sixes_scaled(const struct type_form form, vf16 total, const struct wide *w, const struct six *six,
                                const int t, const vf16 found[2])
{
    total = scaled_sums(total, vf_load(w->d), six->d[t], wide_sum(form, w, found));
    return form.minimum ? vf_fma(vf_load(w->m), vf_set1(six->dsum[t]), total) : total;
}

KERNEL_INLINE void sixes_read_ahead(const struct sixes_round *round, size_t b)
{
    KERNEL_UNROLL
    for (size_t at = 0; at < sizeof(struct six); at += SIXES_LINE)
        __builtin_prefetch((const uint8_t *)(round->next_tokens + b) + at);
    __builtin_prefetch(round->next_weights[0] + b * SIXES_LINE, 0, 2);
    __builtin_prefetch(round->next_weights[1] + b * SIXES_LINE, 0, 2);
}

/* acc += the round's blocks of six tokens. */
KERNEL_INLINE void sixes_tile(const struct type_form form, const struct sixes_round *round, const struct six *six,
                              vf16 *acc_0, vf16 *acc_1)
{
    vf16 total[2][SIX], found[2][SIX][2];
    KERNEL_UNROLL
    for (int t = 0; t < SIX; t++) {
        total[0][t] = acc_0[t];
        total[1][t] = acc_1[t];
    }
    for (size_t b = 0; b < round->count; b++, six++) {
        const struct sixes_block *w = round->weights[b];
        sixes_read_ahead(round, b);
        KERNEL_UNROLL
        for (int part = 0; part < type_parts(form); part++)
            sixes_dots(form, w, six, part, found);
        KERNEL_UNROLL
        for (int t = 0; t < SIX; t++) {
            total[0][t] = sixes_scaled(form, total[0][t], &w[0].wide, six, t, found[0][t]);
            total[1][t] = sixes_scaled(form, total[1][t], &w[1].wide, six, t, found[1][t]);
        }
    }
    KERNEL_UNROLL
    for (int t = 0; t < SIX; t++) {
        acc_0[t] = total[0][t];
        acc_1[t] = total[1][t];
    }
}

/* Packs `pack` and the next one, for some groups of tokens. What a last group lacks is computed, and not stored. */
KERNEL_INLINE void sixes_pair(const struct type_form form, const struct backend_matmul *call, size_t pack, size_t group,
                              size_t groups)
{
    const size_t blocks = call->matrix->columns / BACKEND_BLOCK, pack_bytes = call->matrix->pack_bytes;
    const uint8_t *data = call->matrix->data + pack * pack_bytes;
    const struct six *tiles = (const struct six *)(const void *)call->act->tiles + group * blocks;
    struct sixes_round round;
    vf16 acc[2][SIXES_GROUPS * SIX];
    for (size_t t = 0; t < groups * SIX; t++)
        acc[0][t] = acc[1][t] = vf_set1(0.0f);
    for (size_t block = 0; block < blocks; block += SIXES_BLOCKS) {
        const bool is_last = block + SIXES_BLOCKS >= blocks;
        const uint8_t *next = data + (is_last ? 2 * pack_bytes : type_head_at(form, block + SIXES_BLOCKS));
        round.count = MIN_OF(blocks - block, (size_t)SIXES_BLOCKS);
        for (size_t i = 0; i < 2 * round.count; i++)
            sixes_unpack(form, data + i % 2 * pack_bytes, block + i / 2, &round.weights[i / 2][i % 2]);
        for (size_t g = 0; g < groups; g++) {
            const struct six *six = tiles + g * blocks + block;
            round.next_tokens = g + 1 < groups ? six + blocks : tiles + (is_last ? 0 : block + SIXES_BLOCKS);
            /* A block has a line for each of its bits, and less than one more. */
            round.next_weights[0] = next + MIN_OF(g, (size_t)form.bits) * SIXES_BLOCKS * SIXES_LINE;
            round.next_weights[1] = round.next_weights[0] + pack_bytes;
            sixes_tile(form, &round, six, acc[0] + g * SIX, acc[1] + g * SIX);
        }
    }
    const size_t first = MAX_OF(group * SIX, call->token_first);
    const size_t last = MIN_OF((group + groups) * SIX, call->token_last);
    tile_finish(form, call, pack, first, last - first, acc[0] + (first - group * SIX));
    tile_finish(form, call, pack + 1, first, last - first, acc[1] + (first - group * SIX));
}

/* An even number of packs. Activations stay in the core's cache for all of them. */
KERNEL_INLINE void sixes_pairs(const struct type_form form, const struct backend_matmul *call, size_t first,
                               size_t last)
{
    const size_t end = (call->token_last + SIX - 1) / SIX;
    for (size_t group = call->token_first / SIX; group < end; group += SIXES_GROUPS) {
        for (size_t pack = first; pack < last; pack += 2)
            sixes_pair(form, call, pack, group, MIN_OF(end - group, (size_t)SIXES_GROUPS));
    }
}

#define SIXES_FUNCTION(type, name)                                                                                     \
    static void sixes_##name(const struct backend_matmul *call, size_t first, size_t last)                             \
    {                                                                                                                  \
        sixes_pairs(name##_form(), call, first, last);                                                                 \
    }
TYPES_QUANTISED(SIXES_FUNCTION)

#define SIXES_CASE(type, name)                                                                                         \
    case MODEL_##type:                                                                                                 \
        sixes_##name(call, first, paired);                                                                             \
        break;

static void sixes_matmul(const struct backend_matmul *call, size_t first, size_t last)
{
    const bool pays = backend_type_is_integer(call->matrix->type) && call->act->tiles != NULL &&
                      call->token_last - call->token_first >= (size_t)SIXES_TOKENS_MIN;
    const size_t paired = pays ? last - (last - first) % 2 : first;
    if (first < paired) {
        switch (types_packed_as(call->matrix->type)) {
            TYPES_QUANTISED(SIXES_CASE)
        default:
            UNREACHABLE();
        }
    }
    if (paired < last)
        kernel_matmul(call, paired, last);
}

#endif
