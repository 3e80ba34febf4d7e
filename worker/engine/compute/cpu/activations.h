/* activations: what is done to rows of numbers between the products: quantising, norms, rotation, gates. Part of
 * kernels.h, which includes it once a path's vectors are there. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CPU_ACTIVATIONS_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CPU_ACTIVATIONS_H

static void kernel_quantize(const struct backend_act *act, size_t token, const float *x)
{
    const size_t blocks = act->columns / BACKEND_BLOCK, at = token * blocks;
    vf16 zeros = vf_set1(0.0f); /* NaN after a value that is not finite, which rounding would hide */
    for (size_t b = 0; b < blocks; b++, x += BACKEND_BLOCK) {
        const vf16 low = vf_load(x), high = vf_load(x + 16);
        zeros = vf_fma(vf_add(low, high), vf_set1(0.0f), zeros);
        const float largest = vf_largest(vf_max(vf_abs(low), vf_abs(high)));
        const float d = largest / 127.0f;
        const vf16 inverse = vf_set1(d > 0.0f ? 1.0f / d : 0.0f);
        int8_t *q = act->q + (at + b) * BACKEND_BLOCK;
        int16_t *pairs = act->pairs[at + b];
        vf_store_low_bytes(q, vf_add(vf_mul(low, inverse), vf_set1(MAGIC)));
        vf_store_low_bytes(q + 16, vf_add(vf_mul(high, inverse), vf_set1(MAGIC)));
        vi_sum_pairs(q, pairs);
        vi_sum_pairs(q + 16, pairs + 2);
        const int32_t sum = pairs[0] + pairs[1] + pairs[2] + pairs[3];
        act->d[at + b] = d;
        act->sum[at + b] = sum;
        act->dsum[at + b] = d * (float)sum;
    }
    if (isnan(vf_sum(zeros)))
        act->d[at] = NAN;
}

static void kernel_norm(const float *x, const float *weight, float epsilon, size_t n, float *out)
{
    vf16 squares = vf_set1(0.0f);
    for (size_t i = 0; i < n; i += 16) {
        const vf16 v = vf_load_some(x + i, n - i);
        squares = vf_fma(v, v, squares);
    }
    const vf16 scale = vf_set1(1.0f / sqrtf(vf_sum(squares) / (float)n + epsilon));
    for (size_t i = 0; i < n; i += 16) {
        const vf16 v = vf_mul(vf_load_some(x + i, n - i), scale);
        vf_store_some(out + i, vf_mul(v, vf_load_some(weight + i, n - i)), n - i);
    }
}

static void kernel_layer_norm(float *x, const float *more, const float *weight, const float *bias, float epsilon,
                              size_t n)
{
    vf16 sum = vf_set1(0.0f), squares = vf_set1(0.0f);
    for (size_t i = 0; i < n; i += 16) {
        const vf16 v = vf_add(vf_load_some(x + i, n - i), vf_load_some(more + i, n - i));
        vf_store_some(x + i, v, n - i);
        sum = vf_add(sum, v);
    }
    const vf16 mean = vf_set1(vf_sum(sum) / (float)n);
    for (size_t i = 0; i < n; i += 16) {
        const vf16 v = vf_first(vf_sub(vf_load_some(x + i, n - i), mean), n - i, 0.0f);
        squares = vf_fma(v, v, squares);
    }
    const vf16 scale = vf_set1(1.0f / sqrtf(vf_sum(squares) / (float)n + epsilon));
    for (size_t i = 0; i < n; i += 16) {
        const vf16 v = vf_mul(vf_sub(vf_load_some(x + i, n - i), mean), scale);
        vf_store_some(x + i, vf_fma(v, vf_load_some(weight + i, n - i), vf_load_some(bias + i, n - i)), n - i);
    }
}

static void kernel_rope(float *head, const float *cosines, const float *sines, size_t half, size_t head_dim,
                        float scale)
{
    for (size_t i = 0; i < half; i += 16) {
        const size_t count = half - i;
        const vf16 x = vf_load_some(head + i, count), y = vf_load_some(head + half + i, count);
        const vf16 c = vf_load_some(cosines + i, count), s = vf_load_some(sines + i, count);
        vf_store_some(head + i, vf_fma(y, vf_sub(vf_set1(0.0f), s), vf_mul(x, c)), count);
        vf_store_some(head + half + i, vf_fma(y, c, vf_mul(x, s)), count);
    }
    if (scale == 1.0f)
        return;
    for (size_t i = 0; i < head_dim; i += 16)
        vf_store_some(head + i, vf_mul(vf_load_some(head + i, head_dim - i), vf_set1(scale)), head_dim - i);
}

/* x / (1 + exp(z)) */
KERNEL_INLINE vf16 vf_gated(vf16 x, vf16 z)
{
    return vf_div(x, vf_add(vf_set1(1.0f), vf_exp(vf_min(z, vf_set1(88.0f)))));
}

static void kernel_swiglu(float *gate, const float *up, size_t n)
{
    for (size_t i = 0; i < n; i += 16) {
        const vf16 g = vf_load_some(gate + i, n - i), u = vf_load_some(up + i, n - i);
        vf_store_some(gate + i, vf_mul(vf_gated(g, vf_sub(vf_set1(0.0f), g)), u), n - i);
    }
}

static void kernel_geglu(float *gate, const float *up, size_t n)
{
    const vf16 cubic = vf_set1(0.044715f), slope = vf_set1(-1.5957691216f); /* −2 · √(2/π) */
    for (size_t i = 0; i < n; i += 16) {
        const vf16 g = vf_load_some(gate + i, n - i), u = vf_load_some(up + i, n - i);
        const vf16 bent = vf_fma(vf_mul(vf_mul(g, g), g), cubic, g);
        vf_store_some(gate + i, vf_mul(vf_gated(g, vf_mul(bent, slope)), u), n - i);
    }
}

/* x · Φ(x) = max(x, 0) − |x| · erfc(|x| / √2) / 2; erfc by Abramowitz and Stegun's 7.1.26, off by 1.5e-7 at most. */
static void kernel_gelu(float *x, size_t n)
{
    static const float factors[] = {1.061405429f / 2, -1.453152027f / 2, 1.421413741f / 2, -0.284496736f / 2,
                                    0.254829592f / 2};
    const vf16 one = vf_set1(1.0f), slope = vf_set1(0.3275911f * 0.70710678f);
    for (size_t i = 0; i < n; i += 16) {
        const vf16 v = vf_load_some(x + i, n - i), size = vf_abs(v);
        const vf16 t = vf_div(one, vf_fma(size, slope, one));
        vf16 tail = vf_set1(factors[0]);
        for (size_t f = 1; f < sizeof factors / sizeof factors[0]; f++)
            tail = vf_fma(tail, t, vf_set1(factors[f]));
        tail = vf_mul(vf_mul(tail, t), vf_exp(vf_mul(vf_mul(v, v), vf_set1(-0.5f))));
        vf_store_some(x + i, vf_sub(vf_max(v, vf_set1(0.0f)), vf_mul(size, tail)), n - i);
    }
}

static void kernel_softcap(float *values, size_t n, float cap)
{
    const vf16 slope = vf_set1(-2.0f / cap), twice = vf_set1(2.0f * cap), all = vf_set1(cap);
    for (size_t i = 0; i < n; i += 16) {
        const vf16 v = vf_load_some(values + i, n - i);
        vf_store_some(values + i, vf_sub(vf_gated(twice, vf_mul(v, slope)), all), n - i);
    }
}

#endif
