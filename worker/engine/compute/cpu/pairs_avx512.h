/* pairs_avx512: products of many tokens with quantised weights, two packs of outputs at a time. Part of path_amx.c,
 * behind kernels.h: for tokens that are too few for the matrix unit. It reads their rows, since backend_act.tiles is the unit's.
 *
 * Some blocks of both packs become bytes and floats once, for up to PAIR_TOKENS tokens. Then 6 tokens × 32 outputs stay in
 * registers, and a broadcast of four activations serves two dot products. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CPU_PAIRS_AVX512_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CPU_PAIRS_AVX512_H

enum {
    PAIR_TILE = 6,
    PAIR_TILE_HALVES = 4, /* where a block has two sums, which need registers */
    PAIR_TOKENS = 120,    /* a multiple of both */
    PAIR_TOKENS_MIN = 12, /* fewer don't pay for the unpacking */
    PAIR_BLOCKS = 8
};

/* `count` blocks more for `tokens` tokens, whose activations begin at block at[t]. */
KERNEL_INLINE void tile_pair(const int tokens, const struct type_form form, const struct wide *const w[2], size_t count,
                             const struct backend_act *act, const size_t *at, vf16 *const acc[2])
{
    const int parts = type_parts(form), groups = 8 / parts;
    vf16 total[2][PAIR_TILE];
    KERNEL_UNROLL
    for (int t = 0; t < tokens; t++) {
        total[0][t] = acc[0][t];
        total[1][t] = acc[1][t];
    }
    for (size_t b = 0; b < count; b++) {
        const struct wide *w_0 = w[0] + b, *w_1 = w[1] + b;
        vf16 found[2][PAIR_TILE][2];
        KERNEL_UNROLL
        for (int part = 0; part < parts; part++) {
            __m512i sums[2][PAIR_TILE];
            KERNEL_UNROLL
            for (int t = 0; t < tokens; t++)
                sums[0][t] = sums[1][t] = dots_begin(form, act, at[t] + b, part);
            KERNEL_UNROLL
            for (int j = groups * part; j < groups * (part + 1); j++) {
                const __m512i q_0 = _mm512_load_si512(w_0->q[j]), q_1 = _mm512_load_si512(w_1->q[j]);
                KERNEL_UNROLL
                for (int t = 0; t < tokens; t++) {
                    const __m512i a = broadcast_4(act->q + (at[t] + b) * 32 + 4 * j);
                    sums[0][t] = dots_add(form, sums[0][t], q_0, a);
                    sums[1][t] = dots_add(form, sums[1][t], q_1, a);
                }
            }
            KERNEL_UNROLL
            for (int t = 0; t < tokens; t++) {
                found[0][t][part] = dots_end(form, sums[0][t]);
                found[1][t][part] = dots_end(form, sums[1][t]);
            }
        }
        const vf16 d_0 = vf_load(w_0->d), d_1 = vf_load(w_1->d);
        KERNEL_UNROLL
        for (int t = 0; t < tokens; t++) {
            const float da = act->d[at[t] + b];
            total[0][t] = scaled_sums(total[0][t], d_0, da, wide_sum(form, w_0, found[0][t]));
            total[1][t] = scaled_sums(total[1][t], d_1, da, wide_sum(form, w_1, found[1][t]));
            if (form.minimum) {
                const vf16 dsum = vf_set1(act->dsum[at[t] + b]);
                total[0][t] = vf_fma(vf_load(w_0->m), dsum, total[0][t]);
                total[1][t] = vf_fma(vf_load(w_1->m), dsum, total[1][t]);
            }
        }
    }
    KERNEL_UNROLL
    for (int t = 0; t < tokens; t++) {
        acc[0][t] = total[0][t];
        acc[1][t] = total[1][t];
    }
}

/* Packs `pack` and the next one. */
KERNEL_INLINE void matmul_pair(const struct type_form form, const struct backend_matmul *call, size_t pack)
{
    const int tile = type_parts(form) == 2 ? PAIR_TILE_HALVES : PAIR_TILE;
    const size_t blocks = call->matrix->columns / BACKEND_BLOCK;
    struct wide wide[2][PAIR_BLOCKS];
    vf16 acc[2][PAIR_TOKENS];
    for (size_t token = call->token_first; token < call->token_last; token += PAIR_TOKENS) {
        const size_t tokens = MIN_OF(call->token_last - token, (size_t)PAIR_TOKENS);
        for (size_t t = 0; t < PAIR_TOKENS; t++)
            acc[0][t] = acc[1][t] = vf_set1(0.0f);
        for (size_t block = 0; block < blocks; block += PAIR_BLOCKS) {
            const size_t count = MIN_OF(blocks - block, (size_t)PAIR_BLOCKS);
            for (size_t i = 0; i < 2 * count; i++) {
                struct wide *to = &wide[i % 2][i / 2];
                widen(form, call->matrix->data + (pack + i % 2) * call->matrix->pack_bytes, block + i / 2, to);
                KERNEL_UNROLL
                for (int j = 0; j < 8; j++)
                    vi_store(to->q[j], dots_numbers(form, to->packed, j));
            }
            for (size_t t = 0; t < tokens; t += (size_t)tile) {
                size_t at[PAIR_TILE]; /* tokens past the end repeat the last one; they are not stored */
                KERNEL_UNROLL
                for (int i = 0; i < tile; i++)
                    at[i] = (token + MIN_OF(t + (size_t)i, tokens - 1)) * blocks + block;
                tile_pair(tile, form, (const struct wide *const[]){wide[0], wide[1]}, count, call->act, at,
                          (vf16 *const[]){acc[0] + t, acc[1] + t});
            }
        }
        tile_finish(form, call, pack, token, tokens, acc[0]);
        tile_finish(form, call, pack + 1, token, tokens, acc[1]);
    }
}

#define PAIR_FUNCTION(type, name)                                                                                      \
    static void pair_##name(const struct backend_matmul *call, size_t pack)                                            \
    {                                                                                                                  \
        matmul_pair(name##_form(), call, pack);                                                                        \
    }
TYPES_QUANTISED(PAIR_FUNCTION)

#define PAIR_CASE(type, name)                                                                                          \
    case MODEL_##type:                                                                                                 \
        pair_##name(call, pack);                                                                                       \
        break;

static void pairs_matmul(const struct backend_matmul *call, size_t first, size_t last)
{
    const bool pays =
        backend_type_is_integer(call->matrix->type) && call->token_last - call->token_first >= (size_t)PAIR_TOKENS_MIN;
    size_t pack = first;
    for (; pays && pack + 2 <= last; pack += 2) {
        switch (types_packed_as(call->matrix->type)) {
            TYPES_QUANTISED(PAIR_CASE)
        default:
            UNREACHABLE();
        }
    }
    if (pack < last)
        kernel_matmul(call, pack, last);
}

#endif
