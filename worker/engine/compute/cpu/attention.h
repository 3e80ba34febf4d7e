/* attention: keys and values into the pool, and a span's attention. Part of kernels.h, which includes it behind the
 * panels.
 *
 * What a span holds is read once, from memory that is seldom near. So blocks are asked for while those before them
 * are computed, several at a time: each lies in another page, and memory gives a few of them more quickly than one. Several
 * panels are computed at once, too: the sums of one would wait for each other, and where there are registers enough, a
 * query's numbers are loaded once for all of them. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CPU_ATTENTION_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CPU_ATTENTION_H

/* Rounds [n] floats to the type and puts element i at to[i · stride] (in elements); returns int8's scale. */
static float store_rounded(enum decoder_kv_type type, const float *x, size_t n, uint8_t *to, size_t stride)
{
    float scale = 1.0f;
    vf16 inverse = vf_set1(1.0f);
    if (type == DECODER_KV_INT8) {
        vf16 largest = vf_set1(0.0f);
        for (size_t i = 0; i < n; i += 16)
            largest = vf_max(vf_abs(vf_load_some(x + i, n - i)), largest);
        scale = vf_largest(largest) / 127.0f;
        inverse = vf_set1(scale > 0.0f ? 1.0f / scale : 0.0f);
    }
    for (size_t i = 0; i < n; i += 16) {
        const size_t count = MIN_OF(n - i, (size_t)16);
        const vf16 v = vf_load_some(x + i, count);
        union {
            float f32[16];
            uint16_t f16[16];
            int8_t i8[16];
        } rounded;
        if (type == DECODER_KV_F32)
            vf_store(rounded.f32, v);
        else if (type == DECODER_KV_F16)
            vf_store_f16(rounded.f16, v);
        else if (type == DECODER_KV_BF16)
            vf_store_bf16(rounded.f16, v);
        else
            vf_store_low_bytes(rounded.i8, vf_add(vf_mul(v, inverse), vf_set1(MAGIC)));
        for (size_t j = 0; j < count; j++) {
            if (type == DECODER_KV_F32)
                ((float *)(void *)to)[(i + j) * stride] = rounded.f32[j];
            else if (type == DECODER_KV_INT8)
                ((int8_t *)to)[(i + j) * stride] = rounded.i8[j];
            else
                ((uint16_t *)(void *)to)[(i + j) * stride] = rounded.f16[j];
        }
    }
    return scale;
}

static size_t kv_element_bytes(enum decoder_kv_type type)
{
    return type == DECODER_KV_F32 ? 4 : type == DECODER_KV_INT8 ? 1 : 2;
}

static void kernel_kv_store(const struct backend_kv *kv, uint32_t block, size_t offset, const float *key,
                            const float *value)
{
    uint8_t *base = kv->blocks + (size_t)block * kv->block_bytes;
    const size_t bytes = kv_element_bytes(kv->type);
    const float key_scale =
        store_rounded(kv->type, key, kv->head_dim, base + kv->keys + offset * bytes, DECODER_BLOCK_TOKENS);
    const size_t value_dim = kv->latent_dim > 0 ? kv->latent_dim : kv->head_dim;
    const float value_scale =
        store_rounded(kv->type, value, value_dim, base + kv->values + offset * kv->head_dim_padded * bytes, 1);
    if (kv->type == DECODER_KV_INT8) {
        ((float *)(void *)(base + kv->key_scales))[offset] = key_scale;
        ((float *)(void *)(base + kv->value_scales))[offset] = value_scale;
    }
}

struct attend {
    const struct backend_kv *kv;
    const uint32_t *table;
    size_t queries;
    size_t blocks;                       /* that the table has from the span on, the next spans' too */
    size_t first[BACKEND_QUERIES_MAX];   /* of the span's positions the query sees these, */
    size_t end[BACKEND_QUERIES_MAX];     /* up to here */
    float *weights[BACKEND_QUERIES_MAX]; /* [BACKEND_SPAN] */
};

static const uint8_t *attend_block(const struct attend *attend, size_t block)
{
    return attend->kv->blocks + (size_t)attend->table[block] * attend->kv->block_bytes;
}

enum { ATTEND_COLUMNS_MAX = 4 };

/* Panels that so many queries read at once. */
KERNEL_INLINE int attend_columns(const int queries)
{
    if (VEC_REGISTERS >= 32)
        return queries <= 4 ? 4 : 2;
    return queries <= 3 ? 2 : 1;
}

/* What is read behind the span's keys, by block: its values, then the next span's keys. */
KERNEL_INLINE const uint8_t *attend_later(const struct attend *attend, size_t block)
{
    block = MIN_OF(block, attend->blocks - 1);
    return attend_block(attend, block) + (block < BACKEND_SPAN_BLOCKS ? attend->kv->values : attend->kv->keys);
}

/* acc[c][t] = fma(w[c][k][16], x[t][k], acc[c][t]) for k ascending: panels beside each other. As many bytes behind
 * each of `ahead` are asked for on the way. */
KERNEL_INLINE void panels(const int columns, const int queries, const enum panel_type type, const uint8_t *const *w,
                          const uint8_t *const *ahead, size_t stride, size_t k_count, const float *const *x, vf16 *acc)
{
    const size_t bytes = type == PANEL_F32 ? 4 : type == PANEL_I8 ? 1 : 2;
    for (size_t k = 0; k < k_count; k++) {
        KERNEL_UNROLL
        for (int c = 0; c < columns; c++) {
            const vf16 row = panel_load(type, w[c], k * stride);
            __builtin_prefetch(ahead[c] + k * 16 * bytes, 0, 1);
            KERNEL_UNROLL
            for (int t = 0; t < queries; t++)
                acc[c * queries + t] = vf_fma(row, vf_set1(x[t][k]), acc[c * queries + t]);
            if (VEC_REGISTERS < 32)
                __asm__ volatile("" ::: "memory"); /* or x's numbers are kept for the next panel, and a sum is not */
        }
    }
}

/* Scores of all queries against the span's blocks. Lanes that a query does not see hold anything. */
KERNEL_INLINE void scores(const int n, const enum panel_type type, const struct attend *attend,
                          const struct backend_query *queries)
{
    const struct backend_kv *kv = attend->kv;
    const int columns = attend_columns(n);
    const size_t first = attend->first[0] / DECODER_BLOCK_TOKENS,
                 last = (attend->end[n - 1] - 1) / DECODER_BLOCK_TOKENS;
    const float *q[BACKEND_QUERIES_MAX];
    KERNEL_UNROLL
    for (int i = 0; i < n; i++)
        q[i] = queries[i].q;
    for (size_t b = first; b <= last; b += (size_t)columns) {
        const uint8_t *keys[ATTEND_COLUMNS_MAX], *ahead[ATTEND_COLUMNS_MAX];
        vf16 acc[ATTEND_COLUMNS_MAX * BACKEND_QUERIES_MAX];
        KERNEL_UNROLL
        for (int c = 0; c < columns; c++) {
            const size_t next = b + (size_t)(columns + c);
            keys[c] = attend_block(attend, MIN_OF(b + (size_t)c, last)) + kv->keys;
            ahead[c] = next <= last ? attend_block(attend, next) + kv->keys : attend_later(attend, first + (size_t)c);
        }
        KERNEL_UNROLL
        for (int i = 0; i < columns * n; i++)
            acc[i] = vf_set1(0.0f);
        panels(columns, n, type, keys, ahead, DECODER_BLOCK_TOKENS, kv->head_dim, q, acc);
        KERNEL_UNROLL
        for (int c = 0; c < columns; c++) {
            if (b + (size_t)c > last)
                break;
            KERNEL_UNROLL
            for (int i = 0; i < n; i++) {
                if (type == PANEL_I8)
                    acc[c * n + i] = vf_mul(
                        acc[c * n + i], vf_load((const float *)(const void *)(keys[c] - kv->keys + kv->key_scales)));
                vf_store(attend->weights[i] + (b + (size_t)c) * DECODER_BLOCK_TOKENS, acc[c * n + i]);
            }
        }
    }
}

/* Adds what the latents give to the scores. They lie as values do, so each product is a horizontal sum. */
KERNEL_INLINE void latent_scores(const int n, const enum panel_type type, const struct attend *attend,
                                 const struct backend_query *queries)
{
    const struct backend_kv *kv = attend->kv;
    const int tokens = VEC_REGISTERS >= 32 ? 4 : n <= 3 ? 2 : 1;
    const size_t row_bytes = kv->latent_dim * kv_element_bytes(kv->type), last = attend->end[n - 1] - 1;
    for (size_t at = attend->first[0] / (size_t)tokens * (size_t)tokens; at <= last; at += (size_t)tokens) {
        const size_t block = at / DECODER_BLOCK_TOKENS, offset = at % DECODER_BLOCK_TOKENS;
        const uint8_t *base = attend_block(attend, block), *rows = base + kv->values + offset * row_bytes;
        const uint8_t *ahead = attend_block(attend, MIN_OF(block + 1, attend->blocks - 1)) + (rows - base);
        vf16 acc[ATTEND_COLUMNS_MAX * BACKEND_QUERIES_MAX];
        KERNEL_UNROLL
        for (int t = 0; t < tokens; t++) {
            KERNEL_UNROLL
            for (int i = 0; i < n; i++)
                acc[t * n + i] = vf_set1(0.0f);
        }
        for (size_t d = 0; d < kv->latent_dim; d += 16) {
            KERNEL_UNROLL
            for (int t = 0; t < tokens; t++) {
                const vf16 latent = panel_load(type, rows + (size_t)t * row_bytes, d);
                __builtin_prefetch(ahead + (size_t)t * row_bytes + d * kv_element_bytes(kv->type), 0, 2);
                KERNEL_UNROLL
                for (int i = 0; i < n; i++)
                    acc[t * n + i] = vf_fma(latent, vf_load(queries[i].q + kv->head_dim + d), acc[t * n + i]);
            }
        }
        KERNEL_UNROLL
        for (int t = 0; t < tokens; t++) {
            const float scale =
                type == PANEL_I8 ? ((const float *)(const void *)(base + kv->value_scales))[offset + (size_t)t] : 1.0f;
            KERNEL_UNROLL
            for (int i = 0; i < n; i++)
                attend->weights[i][at + (size_t)t] += vf_sum(acc[t * n + i]) * scale;
        }
    }
}

/* Turns query i's scores into weights relative to the largest, and sums them: 16 virtual lanes and the tree. */
static void attend_softmax(const struct attend *attend, size_t i, struct backend_partial *out)
{
    float *weights = attend->weights[i];
    const size_t first = attend->first[i] / 16 * 16, end = attend->end[i];
    vf16 largest = vf_set1(-INFINITY), sum = vf_set1(0.0f);
    for (size_t j = first; j < attend->first[i]; j++)
        weights[j] = -INFINITY;
    for (size_t j = first; j < end; j += 16) {
        const vf16 scores = vf_first(vf_load(weights + j), end - j, -INFINITY);
        vf_store(weights + j, scores);
        largest = vf_max(largest, scores);
    }
    out->max = vf_largest(largest);
    const vf16 max = vf_set1(out->max);
    for (size_t j = first; j < end; j += 16) {
        vf16 p = vf_exp(vf_sub(vf_load(weights + j), max));
        sum = vf_add(sum, p);
        if (attend->kv->type == DECODER_KV_INT8) {
            const uint8_t *base = attend_block(attend, j / DECODER_BLOCK_TOKENS);
            p = vf_mul(p, vf_load((const float *)(const void *)(base + attend->kv->value_scales)));
        }
        vf_store(weights + j, p);
    }
    out->sum = vf_sum(sum);
}

/* Some dimensions of a block's positions: out += Σ weight · value. */
KERNEL_INLINE void block_values(const int columns, const int n, const enum panel_type type, const uint8_t *values,
                                const uint8_t *const *ahead, size_t stride, size_t count, const float *const *weights,
                                size_t dimension, struct backend_partial *out)
{
    const size_t bytes = type == PANEL_F32 ? 4 : type == PANEL_I8 ? 1 : 2;
    const uint8_t *w[ATTEND_COLUMNS_MAX], *next[ATTEND_COLUMNS_MAX];
    vf16 acc[ATTEND_COLUMNS_MAX * BACKEND_QUERIES_MAX];
    KERNEL_UNROLL
    for (int c = 0; c < columns; c++) {
        w[c] = values + (dimension + (size_t)c * 16) * bytes;
        next[c] = ahead[c] + dimension / (size_t)columns * DECODER_BLOCK_TOKENS * bytes;
    }
    KERNEL_UNROLL
    for (int i = 0; i < columns * n; i++)
        acc[i] = vf_load(out[i % n].acc + dimension + (size_t)(i / n * 16));
    panels(columns, n, type, w, next, stride, count, weights, acc);
    KERNEL_UNROLL
    for (int i = 0; i < columns * n; i++)
        vf_store(out[i % n].acc + dimension + (size_t)(i / n * 16), acc[i]);
}

/* Adds Σ weight · value for queries [first, first + n) over the span's positions [from, to). Nothing if `to` is no
 * further than `from`. */
KERNEL_INLINE void values(const int n, const enum panel_type type, const struct attend *attend, size_t first,
                          size_t from, size_t to, struct backend_partial *out)
{
    const struct backend_kv *kv = attend->kv;
    const size_t bytes = kv_element_bytes(kv->type), padded = kv->head_dim_padded;
    const int columns = attend_columns(n);
    while (from < to) {
        const size_t block = from / DECODER_BLOCK_TOKENS, offset = from % DECODER_BLOCK_TOKENS;
        const size_t count = MIN_OF(to - from, DECODER_BLOCK_TOKENS - offset);
        const uint8_t *at = attend_block(attend, block) + kv->values + offset * padded * bytes;
        const uint8_t *ahead[ATTEND_COLUMNS_MAX]; /* this block's part of each of the next few */
        const size_t part = block % (size_t)columns;
        KERNEL_UNROLL
        for (int c = 0; c < columns; c++)
            ahead[c] = attend_later(attend, block - part + (size_t)(columns + c)) +
                       part * (DECODER_BLOCK_TOKENS / (size_t)columns) * padded * bytes;
        const float *weights[BACKEND_QUERIES_MAX];
        size_t d = 0;
        KERNEL_UNROLL
        for (int i = 0; i < n; i++)
            weights[i] = attend->weights[first + (size_t)i] + from;
        if (columns > 1) {
            for (; d + (size_t)columns * 16 <= padded; d += (size_t)columns * 16)
                block_values(columns, n, type, at, ahead, padded, count, weights, d, out + first);
        }
        for (; d < padded; d += 16)
            block_values(1, n, type, at, ahead, padded, count, weights, d, out + first);
        from += count;
    }
}

/* For 1 to 6 queries that are known only at run time: a function for each number, or one for all of them. */
#if defined(KERNEL_SMALL)
#define ATTEND_SWITCH(n, function, ...) function((int)(n), __VA_ARGS__)
#else
#define ATTEND_CASE(n, function, ...)                                                                                  \
    case n:                                                                                                            \
        function(n, __VA_ARGS__);                                                                                      \
        break;
#define ATTEND_SWITCH(n, function, ...)                                                                                \
    switch (n) {                                                                                                       \
        ATTEND_CASE(1, function, __VA_ARGS__)                                                                          \
        ATTEND_CASE(2, function, __VA_ARGS__)                                                                          \
        ATTEND_CASE(3, function, __VA_ARGS__)                                                                          \
        ATTEND_CASE(4, function, __VA_ARGS__)                                                                          \
        ATTEND_CASE(5, function, __VA_ARGS__)                                                                          \
        ATTEND_CASE(6, function, __VA_ARGS__)                                                                          \
    default:                                                                                                           \
        UNREACHABLE();                                                                                                 \
    }
#endif

#define ATTEND_FUNCTIONS(name, type)                                                                                   \
    static void scores_##name(const struct attend *attend, const struct backend_query *queries)                        \
    {                                                                                                                  \
        ATTEND_SWITCH(attend->queries, scores, type, attend, queries);                                                 \
        if (attend->kv->latent_dim > 0) {                                                                              \
            ATTEND_SWITCH(attend->queries, latent_scores, type, attend, queries);                                      \
        }                                                                                                              \
    }                                                                                                                  \
    static void values_##name(const struct attend *attend, size_t first, size_t n, size_t from, size_t to,             \
                              struct backend_partial *out)                                                             \
    {                                                                                                                  \
        ATTEND_SWITCH(n, values, type, attend, first, from, to, out);                                                  \
    }

ATTEND_FUNCTIONS(f32, PANEL_F32)
ATTEND_FUNCTIONS(f16, PANEL_F16)
ATTEND_FUNCTIONS(bf16, PANEL_BF16)
ATTEND_FUNCTIONS(i8, PANEL_I8)

static const struct {
    void (*scores)(const struct attend *attend, const struct backend_query *queries);
    void (*values)(const struct attend *attend, size_t first, size_t n, size_t from, size_t to,
                   struct backend_partial *out);
} attend_functions[] = {[DECODER_KV_F32] = {scores_f32, values_f32},
                        [DECODER_KV_F16] = {scores_f16, values_f16},
                        [DECODER_KV_BF16] = {scores_bf16, values_bf16},
                        [DECODER_KV_INT8] = {scores_i8, values_i8}};

static void kernel_attend(const struct backend_kv *kv, const uint32_t *table, size_t span,
                          const struct backend_query *queries, size_t queries_count, struct backend_partial *out)
{
    _Alignas(64) float weights[BACKEND_QUERIES_MAX][BACKEND_SPAN];
    struct attend attend = {.kv = kv, .table = table + span * BACKEND_SPAN_BLOCKS, .queries = queries_count};
    attend.blocks = queries[queries_count - 1].position / DECODER_BLOCK_TOKENS + 1 - span * BACKEND_SPAN_BLOCKS;
    for (size_t i = 0; i < queries_count; i++) {
        attend.first[i] = MAX_OF(queries[i].first, span * BACKEND_SPAN) - span * BACKEND_SPAN;
        attend.end[i] = MIN_OF(queries[i].position + 1 - span * BACKEND_SPAN, (size_t)BACKEND_SPAN);
        attend.weights[i] = weights[i];
    }
    attend_functions[kv->type].scores(&attend, queries);
    for (size_t i = 0; i < queries_count; i++) {
        attend_softmax(&attend, i, &out[i]);
        memset(out[i].acc, 0, kv->head_dim_padded * sizeof(float));
    }
    /* All queries see [first, end) of it, if that is anything; some see what is before, some what is behind. */
    const size_t first = attend.first[queries_count - 1], end = MAX_OF(attend.end[0], first);
    for (size_t i = 0; i < queries_count; i++)
        attend_functions[kv->type].values(&attend, i, 1, attend.first[i], MIN_OF(first, attend.end[i]), out);
    attend_functions[kv->type].values(&attend, 0, queries_count, first, end, out);
    for (size_t i = 0; i < queries_count; i++)
        attend_functions[kv->type].values(&attend, i, 1, end, attend.end[i], out);
}

static void kernel_attend_merge(struct backend_partial *into, const struct backend_partial *next, size_t head_dim)
{
    const float max = into->max > next->max ? into->max : next->max;
    const vf16 keep = vf_exp(vf_set1(into->max - max)), take = vf_exp(vf_set1(next->max - max));
    into->sum = fmaf(into->sum, vf_lane0(keep), next->sum * vf_lane0(take));
    into->max = max;
    for (size_t d = 0; d < head_dim; d += 16)
        vf_store(into->acc + d, vf_fma(vf_load(into->acc + d), keep, vf_mul(vf_load(next->acc + d), take)));
}

static void kernel_attend_finish(const struct backend_partial *partial, size_t head_dim, float *out)
{
    const vf16 sum = vf_set1(partial->sum);
    for (size_t d = 0; d < head_dim; d += 16)
        vf_store_some(out + d, vf_div(vf_load(partial->acc + d), sum), head_dim - d);
}

#endif
