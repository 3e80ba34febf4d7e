/* recurrence: a recurrent layer's key head: a causal convolution, the gated delta rule (Yang, Kautz and Hatamizadeh, 2024)
 * and a gated norm. Part of kernels.h, which includes it behind the panels.
 *
 * Each value head has a matrix S of key_dim × value_dim. For each token:
 *
 *   q, k, v = silu(convolution)         q and k get length 1, and q is divided by √key_dim
 *   δ   = sigmoid(β) · (v − γ · Sᵀk)    γ = exp(−A · softplus(α + bias))
 *   S   = γ · S + k ⊗ δ
 *   out = norm(Sᵀq) · silu(z)
 *
 * Prompts go token by token too, since the chunked form of the rule sums in another order. Both products with S are
 * vectorised over its columns, and each is one chain of fused multiply-adds in ascending rows. Columns don't depend on each
 * other, so S lies as panels [value_dim / 16][key_dim][16], and a few panels stay in the first cache while a run of tokens
 * passes them. One pass updates them, gives the token's output and reads the next token's Sᵀk. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CPU_RECURRENCE_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CPU_RECURRENCE_H

enum {
    RECUR_TOKENS = 32, /* in a run */
    RECUR_PANELS = VEC_REGISTERS >= 32 ? 4 : 1
};

/* Of a run, for one value head. */
struct recur_run {
    _Alignas(64) float q[RECUR_TOKENS * BACKEND_RECURRENT_DIM_MAX]; /* [tokens][key_dim] */
    float k[RECUR_TOKENS * BACKEND_RECURRENT_DIM_MAX];
    float v[RECUR_TOKENS * BACKEND_RECURRENT_DIM_MAX]; /* [tokens][value_dim]; becomes Sᵀq */
    float decay[RECUR_TOKENS], strength[RECUR_TOKENS]; /* γ and sigmoid(β) */
    const float *rows;
    size_t tokens;
};

/* Sixteen channels of a run. `tail` has their inputs before it, [taps − 1][16], and then those at its end. */
KERNEL_INLINE void convolve_pack(const size_t taps, const float *weights, float *tail, const float *x, size_t x_stride,
                                 size_t tokens, float *out, size_t out_stride)
{
    vf16 seen[BACKEND_TAPS_MAX];
    for (size_t j = 0; j + 1 < taps; j++)
        seen[j] = vf_load(tail + j * 16);
    for (size_t t = 0; t < tokens; t++) {
        vf16 sum = vf_set1(0.0f);
        seen[taps - 1] = vf_load(x + t * x_stride);
#pragma GCC unroll 4
        for (size_t j = 0; j < taps; j++) {
            sum = vf_fma(vf_load(weights + j * 16), seen[j], sum);
            seen[j] = seen[MIN_OF(j + 1, taps - 1)];
        }
        vf_store(out + t * out_stride, vf_gated(sum, vf_sub(vf_set1(0.0f), sum)));
    }
    for (size_t j = 0; j + 1 < taps; j++)
        vf_store(tail + j * 16, seen[j]);
}

/* `count` channels, which begin at `x` in the run's first row, to out [tokens][count]. Returns the end of their tail. */
static float *convolve(const struct backend_recurrence *call, size_t tokens, const float *x, const float *weights,
                       size_t count, float *tail, float *out)
{
    const size_t taps = call->shape.taps;
    for (size_t i = 0; i < count; i += 16, tail += (taps - 1) * 16) {
        if (taps == 4) /* what models have: it stays in registers */
            convolve_pack(4, weights + i * taps, tail, x + i, call->rows_stride, tokens, out + i, count);
        else
            convolve_pack(taps, weights + i * taps, tail, x + i, call->rows_stride, tokens, out + i, count);
    }
    return tail;
}

/* Each of the rows [tokens][n] gets that length. */
static void set_lengths(float *rows, size_t tokens, size_t n, float length)
{
    for (float *x = rows; x < rows + tokens * n; x += n) {
        vf16 squares = vf_set1(0.0f);
        for (size_t i = 0; i < n; i += 16)
            squares = vf_fma(vf_load(x + i), vf_load(x + i), squares);
        const vf16 scale = vf_set1(length / sqrtf(vf_sum(squares) + 1e-6f));
        for (size_t i = 0; i < n; i += 16)
            vf_store(x + i, vf_mul(vf_load(x + i), scale));
    }
}

/* ln(1 + exp(x)) = max(x, 0) + 2 · artanh(z), z = e / (2 + e) ≤ 1/3, e = exp(−|x|); the series to z^15 leaves 2e-9. */
KERNEL_INLINE vf16 vf_softplus(vf16 x)
{
    const vf16 e = vf_exp(vf_sub(vf_set1(0.0f), vf_abs(x)));
    const vf16 z = vf_div(e, vf_add(vf_set1(2.0f), e)), square = vf_mul(z, z);
    vf16 series = vf_set1(2.0f / 15);
    for (int n = 13; n > 0; n -= 2)
        series = vf_fma(series, square, vf_set1(2.0f / (float)n));
    return vf_fma(series, z, vf_max(x, vf_set1(0.0f)));
}

/* `beta`: where a row has the head's β. */
static void take_gates(const struct backend_recurrence *call, struct recur_run *run, size_t head, size_t beta)
{
    const vf16 rate = vf_set1(call->rates[head]), zero = vf_set1(0.0f);
    for (size_t t = 0; t < run->tokens; t++) {
        run->strength[t] = run->rows[t * call->rows_stride + beta];
        run->decay[t] = run->rows[t * call->rows_stride + beta + call->shape.value_heads] + call->step_bias[head];
    }
    for (size_t t = 0; t < run->tokens; t += 16) {
        const vf16 b = vf_load_some(run->strength + t, run->tokens - t);
        const vf16 step = vf_softplus(vf_load_some(run->decay + t, run->tokens - t));
        vf_store(run->strength + t, vf_gated(vf_set1(1.0f), vf_sub(zero, b)));
        vf_store(run->decay + t, vf_exp(vf_min(vf_mul(rate, step), zero)));
    }
}

/* So many panels of S, whose columns are those from `v` on, through the run. */
KERNEL_INLINE void delta_panels(const int panels, const struct backend_recurrence *call, const struct recur_run *run,
                                float *s, float *v)
{
    const size_t rows = call->shape.key_dim, panel = rows * 16;
    vf16 held[RECUR_PANELS], delta[RECUR_PANELS], found[RECUR_PANELS]; /* Sᵀk, δ, Sᵀq */
    KERNEL_UNROLL
    for (int p = 0; p < panels; p++)
        held[p] = vf_set1(0.0f);
    for (size_t i = 0; i < rows; i++) {
        KERNEL_UNROLL
        for (int p = 0; p < panels; p++)
            held[p] = vf_fma(vf_load(s + (size_t)p * panel + i * 16), vf_set1(run->k[i]), held[p]);
    }
    for (size_t t = 0; t < run->tokens; t++, v += call->shape.value_dim) {
        const bool is_last = t + 1 == run->tokens;
        const float *q = run->q + t * rows, *k = run->k + t * rows, *next = is_last ? k : k + rows;
        const float *ahead = is_last ? s + (size_t)panels * panel : s; /* the next panels come from memory */
        const vf16 decay = vf_set1(run->decay[t]), strength = vf_set1(run->strength[t]);
        KERNEL_UNROLL
        for (int p = 0; p < panels; p++) {
            delta[p] = vf_mul(strength, vf_sub(vf_load(v + p * 16), vf_mul(decay, held[p])));
            held[p] = found[p] = vf_set1(0.0f);
        }
        for (size_t i = 0; i < rows; i++) {
            const vf16 key = vf_set1(k[i]), query = vf_set1(q[i]), next_key = vf_set1(next[i]);
            KERNEL_UNROLL
            for (int p = 0; p < panels; p++) {
                float *at = s + (size_t)p * panel + i * 16;
                const vf16 row = vf_fma(key, delta[p], vf_mul(decay, vf_load(at)));
                vf_store(at, row);
                found[p] = vf_fma(row, query, found[p]);
                held[p] = vf_fma(row, next_key, held[p]);
                if (is_last)
                    __builtin_prefetch(ahead + (size_t)p * panel + i * 16, 1, 2);
            }
        }
        KERNEL_UNROLL
        for (int p = 0; p < panels; p++)
            vf_store(v + p * 16, found[p]);
    }
}

static void delta_rule(const struct backend_recurrence *call, struct recur_run *run, float *s)
{
    size_t column = 0;
    for (; column + RECUR_PANELS * 16 <= call->shape.value_dim; column += RECUR_PANELS * 16)
        delta_panels(RECUR_PANELS, call, run, s + column * call->shape.key_dim, run->v + column);
    for (; RECUR_PANELS > 1 && column < call->shape.value_dim; column += 16)
        delta_panels(1, call, run, s + column * call->shape.key_dim, run->v + column);
}

/* `z`: where a row has the head's z. */
static void gated_norm(const struct backend_recurrence *call, struct recur_run *run, size_t z, float *out)
{
    const size_t n = call->shape.value_dim;
    for (size_t t = 0; t < run->tokens; t++, out += call->shape.value_heads * n) {
        float *found = run->v + t * n;
        kernel_norm(found, call->norm, call->epsilon, n, found);
        for (size_t i = 0; i < n; i += 16) {
            const vf16 gate = vf_load(run->rows + t * call->rows_stride + z + i);
            vf_store(out + i, vf_mul(vf_load(found + i), vf_gated(gate, vf_sub(vf_set1(0.0f), gate))));
        }
    }
}

static void kernel_recur(const struct backend_recurrence *call)
{
    const struct model_recurrent *shape = &call->shape;
    const size_t ratio = shape->value_heads / shape->key_heads, key_dim = shape->key_dim, value_dim = shape->value_dim;
    const size_t keys = shape->key_heads * key_dim, width = shape->value_heads * value_dim;
    const size_t betas = 2 * keys + width, gates = betas + 2 * shape->value_heads, key = call->key_head * key_dim;
    struct recur_run run;
    for (size_t token = 0; token < call->tokens; token += RECUR_TOKENS) {
        float *tail = call->state + ratio * key_dim * value_dim;
        run.rows = call->rows + token * call->rows_stride;
        run.tokens = MIN_OF(call->tokens - token, (size_t)RECUR_TOKENS);
        tail = convolve(call, run.tokens, run.rows + key, call->taps[0] + key * shape->taps, key_dim, tail, run.q);
        tail =
            convolve(call, run.tokens, run.rows + keys + key, call->taps[1] + key * shape->taps, key_dim, tail, run.k);
        set_lengths(run.q, run.tokens, key_dim, 1.0f / sqrtf((float)key_dim));
        set_lengths(run.k, run.tokens, key_dim, 1.0f);
        for (size_t i = 0; i < ratio; i++) {
            const size_t head = shape->tiled ? i * shape->key_heads + call->key_head : call->key_head * ratio + i;
            const size_t value = head * value_dim;
            tail = convolve(call, run.tokens, run.rows + 2 * keys + value, call->taps[2] + value * shape->taps,
                            value_dim, tail, run.v);
            take_gates(call, &run, head, betas + head);
            delta_rule(call, &run, call->state + i * key_dim * value_dim);
            if (call->out != NULL)
                gated_norm(call, &run, gates + value, call->out + token * width + value);
        }
    }
}

#endif
