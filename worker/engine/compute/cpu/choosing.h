/* choosing: the kernels of sparse attention: a block's summary, and the blocks that a token's queries rate highest. Part of
 * kernels.h, which includes it after attention.h.
 *
 * Quest (Tang et al., 2024) bounds a block's scores by the box around its keys: q · centre + |q| · radius. No key comes near
 * all of the box's corners, so that bound mostly tells how wide the box is. Counting a quarter of the radius ranks blocks
 * better. So does rating each head's blocks against that head's best one, since softmax ignores a head's offset. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CPU_CHOOSING_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CPU_CHOOSING_H

#include <float.h>

enum { CHOOSING_AHEAD = 8 }; /* blocks whose summaries are prefetched: each lies in another page */

static void kernel_kv_summarize(const struct backend_kv *kv, uint32_t block)
{
    uint8_t *base = kv->blocks + (size_t)block * kv->block_bytes;
    const vf16 scales =
        kv->type == DECODER_KV_INT8 ? vf_load((const float *)(const void *)(base + kv->key_scales)) : vf_set1(1.0F);
    uint16_t *summary = (uint16_t *)(void *)(base + kv->summary);
    for (size_t first = 0; first < kv->head_dim; first += 16) {
        float centres[16] = {0}, reaches[16] = {0};
        for (size_t d = first; d < MIN_OF(first + 16, kv->head_dim); d++) {
            const vf16 keys =
                vf_mul(panel_load((enum panel_type)kv->type, base + kv->keys, d * DECODER_BLOCK_TOKENS), scales);
            const float high = vf_largest(keys), low = -vf_largest(vf_mul(keys, vf_set1(-1.0F)));
            centres[d - first] = (high + low) / 2;
            reaches[d - first] = (high - low) / 8;
        }
        vf_store_bf16(summary + first, vf_load(centres));
        vf_store_bf16(summary + kv->head_dim_padded + first, vf_load(reaches));
    }
}

/* ratings[i · stride + b] = factors[i] · the summary of block b, for n queries. */
KERNEL_INLINE void rate_blocks(const int n, const struct backend_kv *kv, const struct backend_choice *choice,
                               float (*factors)[2 * BACKEND_HEAD_DIM_MAX], float *ratings, size_t stride)
{
    const uint8_t *summaries = kv->blocks + kv->summary;
    const size_t length = 2 * kv->head_dim_padded;
    for (size_t b = 0; b < choice->count; b++) {
        const uint8_t *summary = summaries + (size_t)choice->blocks[b] * kv->block_bytes;
        const uint8_t *ahead =
            summaries + (size_t)choice->blocks[MIN_OF(b + CHOOSING_AHEAD, choice->count - 1)] * kv->block_bytes;
        vf16 acc[BACKEND_QUERIES_MAX];
        KERNEL_UNROLL
        for (int i = 0; i < n; i++)
            acc[i] = vf_set1(0.0F);
        for (size_t d = 0; d < length; d += 32) {
            const vf16 one = panel_load(PANEL_BF16, summary, d), other = panel_load(PANEL_BF16, summary, d + 16);
            __builtin_prefetch(ahead + d * sizeof(uint16_t));
            KERNEL_UNROLL
            for (int i = 0; i < n; i++)
                acc[i] = vf_fma(other, vf_load(factors[i] + d + 16), vf_fma(one, vf_load(factors[i] + d), acc[i]));
        }
        KERNEL_UNROLL
        for (int i = 0; i < n; i++)
            ratings[(size_t)i * stride + b] = vf_sum(acc[i]);
    }
}

/* Raises `best` to one query's ratings less the highest of them. What is not a number raises nothing. */
static void raise_ratings(const float *ratings, size_t count, float *best)
{
    vf16 highest = vf_set1(-INFINITY);
    for (size_t b = 0; b < count; b += 16)
        highest = vf_max(vf_first(vf_load(ratings + b), count - b, -INFINITY), highest);
    highest = vf_set1(vf_largest(highest));
    for (size_t b = 0; b < count; b += 16) {
        const vf16 relative = vf_first(vf_sub(vf_load(ratings + b), highest), count - b, -INFINITY);
        vf_store(best + b, vf_max(relative, vf_load(best + b)));
    }
}

static size_t count_at_least(const float *ratings, size_t count, float limit)
{
    vf16 sum = vf_set1(0.0F);
    for (size_t b = 0; b < count; b += 16)
        sum = vf_add(sum, vf_zero_below(vf_load(ratings + b), limit, vf_set1(1.0F)));
    return (size_t)vf_sum(sum);
}

static float negative_of_bits(uint32_t bits)
{
    float magnitude;
    memcpy(&magnitude, &bits, sizeof(magnitude));
    return -magnitude;
}

/* Ratings lie in [−FLT_MAX, 0], where the order of their magnitudes is that of their bits. So a bisection finds the last
 * rating that is taken, with no sort and few branches. */
static void take_best(const struct backend_choice *choice, const float *best)
{
    uint32_t low = 0, high = 0x7f7fffff;
    size_t above = 0; /* ratings that are higher than that of `low` */
    while (low < high) {
        const uint32_t middle = low + (high - low) / 2;
        const size_t count = count_at_least(best, choice->count, negative_of_bits(middle));
        if (count >= choice->wanted) {
            high = middle;
        } else {
            low = middle + 1;
            above = count;
        }
    }
    const float last = negative_of_bits(low);
    size_t ties = choice->wanted - above, taken = 0;
    for (size_t b = 0; taken < choice->wanted && b < choice->count; b++) {
        const bool takes_tie = (best[b] == last) & (ties > 0);
        choice->chosen[taken] = choice->blocks[b];
        taken += (best[b] > last) | takes_tie;
        ties -= takes_tie;
    }
    CHECK(taken == choice->wanted);
}

static void kernel_kv_choose(const struct backend_kv *kv, const struct backend_choice *choice)
{
    _Alignas(64) float factors[BACKEND_QUERIES_MAX][2 * BACKEND_HEAD_DIM_MAX];
    const size_t stride = backend_packs(choice->count) * 16;
    float *best = choice->scratch, *ratings = best + stride;
    for (size_t b = 0; b < choice->count; b += 16)
        vf_store(best + b, vf_first(vf_set1(-FLT_MAX), choice->count - b, -INFINITY));
    for (size_t first = 0; first < choice->heads; first += BACKEND_QUERIES_MAX) {
        const size_t n = MIN_OF(choice->heads - first, (size_t)BACKEND_QUERIES_MAX);
        for (size_t i = 0; i < n; i++) {
            for (size_t d = 0; d < kv->head_dim; d += 16) {
                const vf16 q = vf_load_some(choice->q + (first + i) * kv->head_dim + d, kv->head_dim - d);
                vf_store(factors[i] + d, q);
                vf_store(factors[i] + kv->head_dim_padded + d, vf_abs(q));
            }
        }
        ATTEND_SWITCH(n, rate_blocks, kv, choice, factors, ratings, stride);
        for (size_t i = 0; i < n; i++)
            raise_ratings(ratings + i * stride, choice->count, best);
    }
    take_best(choice, best);
}

#endif
