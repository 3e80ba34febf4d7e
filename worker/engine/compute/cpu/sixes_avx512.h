/* sixes_avx512: products of many tokens with quantised weights, six tokens × 32 outputs at a time. Part of
 * path_avx512.c, behind kernels.h.
 *
 * Some blocks of two packs become bytes and floats once for many tokens. The activations of six tokens lie in memory in
 * the order in which they are read: rows that are a power of two apart would push each other out of the caches. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CPU_SIXES_AVX512_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CPU_SIXES_AVX512_H

enum {
    SIXES_TOKENS_MIN = 40, /* fewer do better block by block */
    SIXES_GROUPS = 43,     /* of tokens at most, whose sums are kept at a time */
    SIXES_BLOCKS = 8       /* of weights that are bytes at a time */
};

/* Some blocks of two packs, and what to ask memory for while they are multiplied. */
struct sixes_round {
    struct wide weights[SIXES_BLOCKS][2];
    size_t count;
    const struct six *next_tokens;  /* `count` blocks of them */
    const uint8_t *next_weights[2]; /* `count` lines of each */
};

KERNEL_INLINE void sixes_unpack(const struct type_form form, const uint8_t *data, size_t block, struct wide *to)
{
    widen(form, data, block, to);
    KERNEL_UNROLL
    for (int i = 0; i < 8; i++)
        vi_store(to->q[i], dots_numbers(form, to->packed, i));
}

/* The sums of one part of a block, as floats. A broadcast of four activations serves both packs. */
KERNEL_INLINE void sixes_dots(const struct type_form form, const struct wide w[2], const struct six *six,
                              const int part, vf16 found[2][SIX][2])
{
    const int groups = 8 / type_parts(form);
    __m512i sums[2][SIX];
    KERNEL_UNROLL
    for (int t = 0; t < SIX; t++)
        sums[0][t] = sums[1][t] = sixes_begin(form, six, (size_t)t, part);
    KERNEL_UNROLL
    for (int i = groups * part; i < groups * (part + 1); i++) {
        const __m512i q_0 = vi_load(w[0].q[i]), q_1 = vi_load(w[1].q[i]);
        KERNEL_UNROLL
        for (int t = 0; t < SIX; t++) {
            const __m512i a = broadcast_4(six->q[t] + 4 * i);
            sums[0][t] = dots_add(form, sums[0][t], q_0, a);
            sums[1][t] = dots_add(form, sums[1][t], q_1, a);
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

KERNEL_INLINE void sixes_read_ahead(const struct type_form form, const struct sixes_round *round, size_t b)
{
    KERNEL_UNROLL
    for (size_t at = 0; at < sixes_bytes_read(form); at += SIXES_LINE)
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
        const struct wide *w = round->weights[b];
        sixes_read_ahead(form, round, b);
        KERNEL_UNROLL
        for (int part = 0; part < type_parts(form); part++)
            sixes_dots(form, w, six, part, found);
        KERNEL_UNROLL
        for (int t = 0; t < SIX; t++) {
            total[0][t] = sixes_scaled(form, total[0][t], &w[0], six, t, found[0][t]);
            total[1][t] = sixes_scaled(form, total[1][t], &w[1], six, t, found[1][t]);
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
    const size_t stride = sixes_stride(call->act);
    const uint8_t *data = call->matrix->data + pack * pack_bytes;
    const struct six *tiles = (const struct six *)(const void *)call->act->tiles + group * stride;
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
            const struct six *six = tiles + g * stride + block;
            round.next_tokens = g + 1 < groups ? six + stride : tiles + (is_last ? 0 : block + SIXES_BLOCKS);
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
        blocks_matmul(call, paired, last);
}

#endif
