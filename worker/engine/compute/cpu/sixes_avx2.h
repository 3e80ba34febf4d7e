/* sixes_avx2: products of many tokens with quantised weights, six tokens × 16 outputs at a time. Part of path_avx2.c,
 * behind kernels.h.
 *
 * Twelve registers have the sums, so that only four are left for everything else, and no cycle for anything but
 * multiplying and adding. Hence activations lie in memory in the order in which they are read, and some blocks of a pack
 * become bytes once for many tokens. The last four inputs of a block and the scaling of its sums are done token by
 * token: the scaling of one goes on beside the products of the next. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CPU_SIXES_AVX2_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CPU_SIXES_AVX2_H

enum {
    SIX = 6,
    SIXES_TOKENS_MIN = 12, /* fewer don't pay for the unpacking */
    SIXES_GROUPS = 20,     /* of tokens at most, whose sums are kept at a time */
    SIXES_GROUPS_MIN = 5,
    SIXES_BLOCKS = 8,                    /* of weights that are bytes at a time */
    SIXES_ACTIVATIONS_BYTES = 256 * 1024 /* that a core's cache keeps beside the weights */
};

/* A block of six tokens in backend_act.tiles, where those of a row follow one another. */
struct six {
    int8_t q[8][SIX][4];
    float d[SIX], dsum[SIX];
    int16_t less[3][SIX][2]; /* −backend_act.pairs, for each half and for both */
};

enum { SIX_TILE_BYTES = 3 * sizeof(struct six) }; /* 16 tokens touch no more */

static void sixes_quantize(const struct backend_act *act, size_t token, const float *x)
{
    kernel_quantize(act, token, x);
    if (act->tiles == NULL)
        return;
    const size_t blocks = act->columns / BACKEND_BLOCK, t = token % SIX;
    struct six *six = (struct six *)(void *)act->tiles + token / SIX * blocks;
    for (size_t b = 0, at = token * blocks; b < blocks; b++, at++, six++) {
        KERNEL_UNROLL
        for (size_t i = 0; i < 8; i++)
            memcpy(six->q[i][t], act->q + at * BACKEND_BLOCK + 4 * i, 4);
        six->d[t] = act->d[at];
        six->dsum[t] = act->dsum[at];
        for (size_t i = 0; i < 2; i++) {
            six->less[0][t][i] = (int16_t)-act->pairs[at][i];
            six->less[1][t][i] = (int16_t)-act->pairs[at][2 + i];
            six->less[2][t][i] = (int16_t)(six->less[0][t][i] + six->less[1][t][i]);
        }
    }
}

/* −offset · Σ q_a: see wide_start. */
KERNEL_INLINE __m256i sixes_start(const struct type_form form, const struct six *six, int part, int t)
{
    const __m256i less = broadcast_4((const int8_t *)six->less[type_parts(form) == 2 ? part : 2][t]);
    return _mm256_slli_epi16(less, __builtin_ctz(form.offset));
}

/* acc += one block of the first `tokens` of a six. */
KERNEL_INLINE void sixes_block(const int tokens, const struct type_form form, const struct wide *w,
                               const struct six *six, vf16 acc[SIX])
{
    const int parts = type_parts(form), groups = 8 / parts;
    __m256i halves[SIX][2]; /* the first part's sums, in memory meanwhile */
    KERNEL_UNROLL
    for (int part = 0; part < parts; part++) {
        const __m256i ones = _mm256_set1_epi16(1);
        __m256i low[SIX], high[SIX];
        KERNEL_UNROLL
        for (int i = groups * part; i < groups * (part + 1); i++) {
            const __m256i w_low = load_256(w->q[i]), w_high = load_256(w->q[i] + 32);
            KERNEL_UNROLL
            for (int t = 0; t < tokens; t++) {
                const __m256i a = broadcast_4(six->q[i][t]);
                const __m256i more_low = _mm256_maddubs_epi16(w_low, a), more_high = _mm256_maddubs_epi16(w_high, a);
                if (i > groups * part) {
                    low[t] = _mm256_add_epi16(low[t], more_low);
                    high[t] = _mm256_add_epi16(high[t], more_high);
                } else if (form.offset == 0) {
                    low[t] = more_low;
                    high[t] = more_high;
                } else {
                    const __m256i start = sixes_start(form, six, part, t);
                    low[t] = _mm256_add_epi16(start, more_low);
                    high[t] = _mm256_add_epi16(start, more_high);
                }
                __asm__ volatile("" : "+x"(low[t]), "+x"(high[t]));
                if (i < groups * (part + 1) - 1)
                    continue;
                const uint8_t *scales = (const uint8_t *)w->scales[part];
                __m256i sums_low = _mm256_madd_epi16(low[t], parts == 2 ? load_256(scales) : ones);
                __m256i sums_high = _mm256_madd_epi16(high[t], parts == 2 ? load_256(scales + 32) : ones);
                if (part < parts - 1) {
                    halves[t][0] = sums_low;
                    halves[t][1] = sums_high;
                    __asm__ volatile("" : "+m"(halves[t][0]), "+m"(halves[t][1]));
                    continue;
                }
                if (parts == 2) {
                    sums_low = _mm256_add_epi32(sums_low, halves[t][0]);
                    sums_high = _mm256_add_epi32(sums_high, halves[t][1]);
                }
                acc[t].low = scaled_sums(acc[t].low, _mm256_loadu_ps(w->d), six->d[t], sums_low);
                acc[t].high = scaled_sums(acc[t].high, _mm256_loadu_ps(w->d + 8), six->d[t], sums_high);
                if (form.minimum)
                    acc[t] = vf_fma(vf_load(w->m), vf_set1(six->dsum[t]), acc[t]);
                __asm__ volatile("" ::: "memory"); /* acc stays there */
            }
        }
    }
}

/* A block whose q fill their bytes, less the offset: pairs of their products would fill 16 bits, too. So weights and
 * activations become words, which takes as many instructions as to move signs about, and fewer of the multipliers'. */
struct sixes_words {
    _Alignas(32) int16_t q[16][16][2]; /* [inputs / 2][16 outputs][2] */
};

KERNEL_INLINE void sixes_block_words(const int tokens, const struct wide *w, const struct sixes_words *words,
                                     const struct six *six, vf16 acc[SIX])
{
    _Alignas(32) int16_t q[8][SIX][4];
    __m256i low[SIX], high[SIX];
    KERNEL_UNROLL
    for (size_t i = 0; i < sizeof six->q / 16; i++)
        ((__m256i *)(void *)q)[i] = _mm256_cvtepi8_epi16(_mm_loadu_si128((const __m128i *)(const void *)six->q + i));
    __asm__ volatile("" : "+m"(q)); /* broadcasts from memory cost no shuffle */
    KERNEL_UNROLL
    for (int i = 0; i < 16; i++) {
        const vi64 weights = vi_load((const uint8_t *)words->q[i]);
        KERNEL_UNROLL
        for (int t = 0; t < tokens; t++) {
            const __m256i a = broadcast_4((const int8_t *)&q[i / 2][t][i % 2 * 2]);
            const __m256i more_low = _mm256_madd_epi16(weights.low, a), more_high = _mm256_madd_epi16(weights.high, a);
            low[t] = i == 0 ? more_low : _mm256_add_epi32(low[t], more_low);
            high[t] = i == 0 ? more_high : _mm256_add_epi32(high[t], more_high);
            __asm__ volatile("" : "+x"(low[t]), "+x"(high[t]));
            if (i < 15)
                continue;
            acc[t].low = scaled_sums(acc[t].low, _mm256_loadu_ps(w->d), six->d[t], low[t]);
            acc[t].high = scaled_sums(acc[t].high, _mm256_loadu_ps(w->d + 8), six->d[t], high[t]);
            __asm__ volatile("" ::: "memory");
        }
    }
}

/* Of each four signed bytes, two as words: the first two, or the others. */
KERNEL_INLINE __m256i sixes_two_of_four(__m256i bytes, const int second)
{
    const __m256i first = _mm256_setr_epi32(0x01800080, 0x05800480, 0x09800880, 0x0d800c80, 0x01800080, 0x05800480,
                                            0x09800880, 0x0d800c80);
    return _mm256_srai_epi16(
        _mm256_shuffle_epi8(bytes, _mm256_add_epi32(first, _mm256_set1_epi32(second * 0x02000200))), 8);
}

/* A block's numbers as bytes without a sign, or as words. */
KERNEL_INLINE void sixes_unpack(const struct type_form form, const uint8_t *data, size_t block, struct wide *to,
                                struct sixes_words *words)
{
    const __m256i sign = _mm256_set1_epi8(form.bits == 8 ? 0 : -128);
    widen(form, data, block, to);
    KERNEL_UNROLL
    for (int i = 0; i < 8; i++) {
        const vi64 q = form.bits == 8 ? vi_load(to->packed + 64 * i) : wide_numbers(form, to->packed, i);
        if (!type_fills_bytes(form)) {
            vi_store(to->q[i], q);
            continue;
        }
        const __m256i low = _mm256_xor_si256(q.low, sign), high = _mm256_xor_si256(q.high, sign);
        vi_store((uint8_t *)words->q[2 * i], (vi64){sixes_two_of_four(low, 0), sixes_two_of_four(high, 0)});
        vi_store((uint8_t *)words->q[2 * i + 1], (vi64){sixes_two_of_four(low, 1), sixes_two_of_four(high, 1)});
    }
}

/* acc += `count` blocks of the first `tokens` of a six. If `packed` is where the blocks came from, the weights that follow
 * are asked for meanwhile. */
KERNEL_INLINE void sixes_tile(const int tokens, const struct type_form form, const struct wide *wide,
                              const struct sixes_words *words, size_t count, const struct six *six,
                              const uint8_t *packed, vf16 acc[SIX])
{
    for (size_t b = 0; b < count; b++) {
        if (packed != NULL)
            kernel_read_ahead(packed + type_block_at(form, b), type_block_bytes(form));
        if (type_fills_bytes(form))
            sixes_block_words(tokens, &wide[b], &words[b], &six[b], acc);
        else
            sixes_block(tokens, form, &wide[b], &six[b], acc);
    }
}

#define SIXES_TILE_CASE(n)                                                                                             \
    case n:                                                                                                            \
        sixes_tile(n, form, wide, words, count, six, NULL, acc + g * SIX);                                             \
        break;

/* One pack for some groups of tokens. */
KERNEL_INLINE void sixes_pack(const struct type_form form, const struct backend_matmul *call, size_t pack, size_t group,
                              size_t groups)
{
    const size_t blocks = call->matrix->columns / BACKEND_BLOCK;
    const size_t last = MIN_OF((group + groups) * SIX, call->token_last), tokens = last - group * SIX;
    const uint8_t *data = call->matrix->data + pack * call->matrix->pack_bytes;
    const struct six *tiles = (const struct six *)(const void *)call->act->tiles + group * blocks;
    struct wide wide[SIXES_BLOCKS];
    struct sixes_words words[SIXES_BLOCKS];
    vf16 acc[SIXES_GROUPS * SIX];
    for (size_t t = 0; t < groups * SIX; t++)
        acc[t] = vf_set1(0.0f);
    for (size_t block = 0; block < blocks; block += SIXES_BLOCKS) {
        const size_t count = MIN_OF(blocks - block, (size_t)SIXES_BLOCKS);
        const struct six *six = tiles + block;
        size_t g = 0;
        for (size_t b = 0; b < count; b++)
            sixes_unpack(form, data, block + b, &wide[b], &words[b]);
        /* The call's first group is whole, and reads ahead. In the others' loop, even a test for that would cost registers. */
        if (group == call->token_first / SIX) {
            sixes_tile(SIX, form, wide, words, count, six, data + type_head_at(form, block), acc);
            g++;
            six += blocks;
        }
        for (; g < tokens / SIX; g++, six += blocks)
            sixes_tile(SIX, form, wide, words, count, six, NULL, acc + g * SIX);
        switch (tokens % SIX) {
            SIXES_TILE_CASE(1)
            SIXES_TILE_CASE(2)
            SIXES_TILE_CASE(3)
            SIXES_TILE_CASE(4)
            SIXES_TILE_CASE(5)
        default:
            break;
        }
    }
    const size_t first = MAX_OF(group * SIX, call->token_first);
    tile_finish(form, call, pack, first, last - first, acc + (first - group * SIX));
}

/* Activations stay in the core's cache for all packs. */
KERNEL_INLINE void sixes_product(const struct type_form form, const struct backend_matmul *call, size_t first,
                                 size_t last)
{
    const size_t row_bytes = call->matrix->columns / BACKEND_BLOCK * sizeof(struct six);
    const size_t most =
        MIN_OF(MAX_OF(SIXES_ACTIVATIONS_BYTES / row_bytes, (size_t)SIXES_GROUPS_MIN), (size_t)SIXES_GROUPS);
    const size_t end = (call->token_last + SIX - 1) / SIX;
    for (size_t group = call->token_first / SIX; group < end; group += most) {
        for (size_t pack = first; pack < last; pack++)
            sixes_pack(form, call, pack, group, MIN_OF(end - group, most));
    }
}

#define SIXES_FUNCTION(type, name)                                                                                     \
    static void sixes_##name(const struct backend_matmul *call, size_t first, size_t last)                             \
    {                                                                                                                  \
        sixes_product(name##_form(), call, first, last);                                                               \
    }
TYPES_QUANTISED(SIXES_FUNCTION)

#define SIXES_CASE(type, name)                                                                                         \
    case MODEL_##type:                                                                                                 \
        sixes_##name(call, first, last);                                                                               \
        break;

static void sixes_matmul(const struct backend_matmul *call, size_t first, size_t last)
{
    const enum model_type type = call->matrix->type;
    const bool pays = backend_type_is_integer(type) && call->act->tiles != NULL &&
                      call->token_last - call->token_first >= (size_t)SIXES_TOKENS_MIN;
    if (!pays) {
        kernel_matmul(call, first, last);
        return;
    }
    switch (types_packed_as(type)) {
        TYPES_QUANTISED(SIXES_CASE)
    default:
        UNREACHABLE();
    }
}

#endif
