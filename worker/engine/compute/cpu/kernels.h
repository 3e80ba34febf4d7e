/* kernels: the body of every CPU path: one text, compiled once per instruction set.
 *
 * A path file includes its vec_*.h (16 lanes and the integer tiles) and then this, and exports a KERNEL_TABLE. The
 * algorithms and the order of every sum are written here once, so that the paths can't drift apart. Functions are
 * static. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CPU_KERNELS_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CPU_KERNELS_H

#include <math.h>
#include <string.h>

#include "base/check.h"
#include "worker/engine/compute/backend.h"
#include "worker/engine/compute/cpu/inline.h"
#include "worker/engine/compute/types/half.h"

/* Types of memory that a panel reads; the first three are model_type's and decoder_kv_type's common ground. */
enum panel_type { PANEL_F32, PANEL_F16, PANEL_BF16, PANEL_I8, PANEL_FP8 };

static const float MAGIC = 12582912.0f; /* 1.5 · 2^23: adding it rounds to the nearest integer, ties to even */

KERNEL_INLINE vf16 vf_load_some(const float *from, size_t count)
{
    if (count >= 16)
        return vf_load(from);
    float lanes[16] = {0};
    memcpy(lanes, from, count * sizeof(float));
    return vf_load(lanes);
}

KERNEL_INLINE void vf_store_some(float *to, vf16 a, size_t count)
{
    if (count >= 16) {
        vf_store(to, a);
        return;
    }
    float lanes[16];
    vf_store(lanes, a);
    memcpy(to, lanes, count * sizeof(float));
}

KERNEL_INLINE float vf_lane0(vf16 a)
{
    float lanes[16];
    vf_store(lanes, a);
    return lanes[0];
}

/* exp(x) for x ≤ 88, below 2 ulp; 0 for x < −87. x = n·ln 2 + r, |r| ≤ ln 2 / 2; Taylor to r^7 leaves 6e-9. */
KERNEL_INLINE vf16 vf_exp(vf16 x)
{
    const vf16 shifted = vf_fma(x, vf_set1(0x1.715476p+0f), vf_set1(MAGIC));
    const vf16 n = vf_sub(shifted, vf_set1(MAGIC));
    vf16 r =
        vf_fma(n, vf_set1(-0x1.62e4p-1f), x); /* ln 2 in two parts; the first has 15 bits, so n times it is exact */
    r = vf_fma(n, vf_set1(-0x1.7f7d1cp-20f), r);
    vf16 p = vf_set1(1.0f / 5040);
    p = vf_fma(p, r, vf_set1(1.0f / 720));
    p = vf_fma(p, r, vf_set1(1.0f / 120));
    p = vf_fma(p, r, vf_set1(1.0f / 24));
    p = vf_fma(p, r, vf_set1(1.0f / 6));
    p = vf_fma(p, r, vf_set1(0.5f));
    p = vf_fma(p, r, vf_set1(1.0f));
    p = vf_fma(p, r, vf_set1(1.0f));
    return vf_zero_below(x, -87.0f, vf_ldexp(p, shifted));
}

#include "worker/engine/compute/cpu/activations.h"

/* ── matrix products ─────────────────────────────────────────────────────────────────────────────────────────── */

KERNEL_INLINE vf16 panel_load(const enum panel_type type, const uint8_t *base, size_t element)
{
    switch (type) {
    case PANEL_F16:
        return vf_load_f16((const uint16_t *)(const void *)base + element);
    case PANEL_BF16:
        return vf_load_bf16((const uint16_t *)(const void *)base + element);
    case PANEL_I8:
        return vf_load_i8((const int8_t *)base + element);
    default:
        return vf_load((const float *)(const void *)base + element);
    }
}

/* Writes or adds a tile of tokens × 16 outputs; rows beyond the matrix stay untouched. */
KERNEL_INLINE void tile_store(const struct backend_matmul *call, size_t pack, size_t token, size_t tokens,
                              const vf16 *acc)
{
    const size_t row = pack * BACKEND_PACK, rows = call->matrix->rows - row;
    for (size_t t = 0; t < tokens; t++) {
        float *y = call->y + (token + t) * call->y_stride + row;
        vf_store_some(y, call->add ? vf_add(vf_load_some(y, rows), acc[t]) : acc[t], rows);
    }
}

#include "worker/engine/compute/cpu/floats.h"

/* ── Q4_0, Q4_1 and Q8_0 ── */

KERNEL_INLINE int tile_tokens_max(const struct type_form form)
{
    return form.bits == 8 ? VEC_TILE_Q8 : VEC_TILE_Q4;
}

/* Sizes beyond the path's largest tile are not compiled. */
KERNEL_INLINE void narrow_tile(const int tokens, const struct type_form form, const struct backend_matmul *call,
                               size_t pack, size_t token)
{
    const uint8_t *w = call->matrix->data + pack * call->matrix->pack_bytes;
    vf16 acc[VEC_TILE_Q4 > VEC_TILE_Q8 ? VEC_TILE_Q4 : VEC_TILE_Q8];
    if (tokens > tile_tokens_max(form))
        return;
    KERNEL_UNROLL
    for (int t = 0; t < tokens; t++)
        acc[t] = vf_set1(0.0f);
    if (form.bits == 8)
        tile_q8(tokens, w, call->act, token, acc);
    else
        tile_q4(tokens, form.minimum, w, call->act, token, acc);
    tile_store(call, pack, token, (size_t)tokens, acc);
}

#define TILE_CASE(n)                                                                                                   \
    case n:                                                                                                            \
        narrow_tile(n, form, call, pack, token);                                                                       \
        break;

KERNEL_INLINE void matmul_narrow(const struct type_form form, const struct backend_matmul *call, size_t pack)
{
    const size_t most = (size_t)tile_tokens_max(form);
    for (size_t token = call->token_first; token < call->token_last; token += most) {
        switch (MIN_OF(call->token_last - token, most)) {
            TILE_CASE(1)
            TILE_CASE(2)
            TILE_CASE(3)
            TILE_CASE(4)
            TILE_CASE(5)
            TILE_CASE(6)
            TILE_CASE(7)
            TILE_CASE(8)
        default:
            UNREACHABLE();
        }
    }
}

#define MATMUL_NARROW(name)                                                                                            \
    static void matmul_##name(const struct backend_matmul *call, size_t pack)                                          \
    {                                                                                                                  \
        matmul_narrow(name##_form(), call, pack);                                                                      \
    }
MATMUL_NARROW(q4_0)
MATMUL_NARROW(q4_1)
MATMUL_NARROW(q8_0)

/* ── the other quantised types: some blocks of a pack become bytes and floats, which serve many tokens ── */

enum {
    WIDE_BLOCKS = 8,
    WIDE_TOKENS = 20 * VEC_TILE_WIDE,
    WIDE_FEW_TILES = VEC_REGISTERS >= 32 ? 3 : 2 /* up to so many, each tile of tokens unpacks the weights for itself */
};

/* What blocks of a pack share: d and, of types with minima, m. */
KERNEL_INLINE void load_head(const struct type_form form, const uint8_t *head, vf16 *d, vf16 *m)
{
    *d = form.scales == TYPE_SCALES_EXPONENTS ? vf_load_exponents(head)
                                              : vf_load_f16((const uint16_t *)(const void *)head);
    *m = form.minimum ? vf_load_f16((const uint16_t *)(const void *)(head + 32)) : vf_set1(0.0f);
}

KERNEL_INLINE void widen_block(const struct type_form form, vf16 d, vf16 m, const uint8_t *at, struct wide *to)
{
    if (form.scales == TYPE_SCALES_MINIMA) {
        d = vf_mul(d, vf_load_i8((const int8_t *)at));
        m = vf_mul(vf_sub(vf_set1(0.0f), m), vf_load_i8((const int8_t *)at + 16));
    }
    if (form.scales == TYPE_SCALES_WHOLE)
        d = vf_mul(d, vf_load_i8((const int8_t *)at));
    vf_store(to->d, d);
    if (form.minimum)
        vf_store(to->m, form.offset == 0 ? m : vf_fma(vf_set1((float)form.offset), d, m));
    if (form.scales == TYPE_SCALES_HALVES)
        wide_scales((const int8_t *)at, to);
    if (form.scales == TYPE_SCALES_NIBBLES) {
        int8_t scales[32];
        for (int i = 0; i < 32; i++)
            scales[i] = (int8_t)(at[i] & 15);
        wide_scales(scales, to);
    }
    to->packed = at + type_scales_bytes(form);
}

KERNEL_INLINE void widen(const struct type_form form, const uint8_t *pack, size_t block, struct wide *to)
{
    vf16 d, m;
    load_head(form, pack + type_head_at(form, block), &d, &m);
    widen_block(form, d, m, pack + type_block_at(form, block), to);
}

/* acc += what the minima of halves add (TYPE_SCALES_NIBBLES): for each head, a chain over its blocks' n · d_a · Σ q_a. */
static void add_half_minima(const struct backend_matmul *call, size_t pack, size_t token, size_t tokens, vf16 *acc)
{
    const struct type_form form = q2_k_form();
    const size_t blocks = call->matrix->columns / BACKEND_BLOCK;
    const uint8_t *w = call->matrix->data + pack * call->matrix->pack_bytes;
    for (size_t block = 0; block < blocks; block += form.blocks) {
        const vf16 m = vf_load_f16((const uint16_t *)(const void *)(w + type_head_at(form, block) + 32));
        vf16 minima[16];
        KERNEL_UNROLL
        for (size_t half = 0; half < 16; half++) {
            const uint8_t *scales = w + type_block_at(form, block + half / 2) + half % 2 * 16;
            int8_t n[16];
            for (int i = 0; i < 16; i++)
                n[i] = (int8_t)(scales[i] >> 4);
            minima[half] = vf_load_i8(n);
        }
        for (size_t t = 0; t < tokens; t++) {
            const size_t at = (token + t) * blocks + block;
            float sums[16];
            vf16 total = vf_set1(0.0f);
            for (size_t b = 0; b < 8; b++)
                sums[2 * b] = sums[2 * b + 1] = call->act->d[at + b];
            vf_store(sums, vf_mul(vf_load(sums), vf_load_pairs((const int16_t *)(call->act->pairs + at))));
            __asm__ volatile("" : "+m"(sums)); /* broadcasts from memory cost no shuffle */
            KERNEL_UNROLL
            for (size_t half = 0; half < 16; half++)
                total = vf_fma(minima[half], vf_set1(sums[half]), total);
            acc[t] = vf_fma(vf_sub(vf_set1(0.0f), m), total, acc[t]);
        }
    }
}

/* tile_store, after all blocks of a quantised type. */
KERNEL_INLINE void tile_finish(const struct type_form form, const struct backend_matmul *call, size_t pack,
                               size_t token, size_t tokens, vf16 *acc)
{
    if (form.scales == TYPE_SCALES_NIBBLES)
        add_half_minima(call, pack, token, tokens, acc);
    tile_store(call, pack, token, tokens, acc);
}

#define WIDE_CASE(n)                                                                                                   \
    case n:                                                                                                            \
        if (n <= VEC_TILE_WIDE)                                                                                        \
            tile_wide(n, form, true, wide, count, call->act, token + t, block, acc + t);                               \
        break;

/* Unpacks the blocks' numbers once for all tokens. */
KERNEL_INLINE void wide_many(const struct type_form form, struct wide *wide, size_t count,
                             const struct backend_matmul *call, size_t token, size_t tokens, size_t block, vf16 *acc)
{
    for (size_t b = 0; b < count; b++) {
        KERNEL_UNROLL
        for (int i = 0; i < 8; i++)
            vi_store(wide[b].q[i], wide_numbers(form, wide[b].packed, i));
    }
    for (size_t t = 0; t < tokens; t += VEC_TILE_WIDE) {
        switch (MIN_OF(tokens - t, (size_t)VEC_TILE_WIDE)) {
            WIDE_CASE(1)
            WIDE_CASE(2)
            WIDE_CASE(3)
            WIDE_CASE(4)
            WIDE_CASE(5)
            WIDE_CASE(6)
        default:
            UNREACHABLE();
        }
    }
}

/* One tile of tokens through a whole pack. Scales and sums stay in registers, and each block asks memory for a later one, so
 * that reading and multiplying overlap. */
KERNEL_INLINE void wide_few(const int tokens, const struct type_form form, const uint8_t *pack,
                            const struct backend_act *act, size_t token, vf16 *acc)
{
    const size_t blocks = act->columns / BACKEND_BLOCK;
    vf16 sums[VEC_TILE_WIDE];
    KERNEL_UNROLL
    for (int t = 0; t < tokens; t++)
        sums[t] = vf_set1(0.0f);
    for (size_t block = 0; block < blocks; block += form.blocks) {
        vf16 d, m;
        load_head(form, pack, &d, &m);
        pack += type_head_bytes(form);
        KERNEL_ROLLED
        for (size_t b = 0; b < form.blocks; b++, pack += type_block_bytes(form)) {
            struct wide wide;
            kernel_read_ahead(pack, type_block_bytes(form));
            widen_block(form, d, m, pack, &wide);
            tile_wide(tokens, form, false, &wide, 1, act, token, block + b, sums);
        }
    }
    KERNEL_UNROLL
    for (int t = 0; t < tokens; t++)
        acc[t] = sums[t];
}

#define FEW_CASE(n)                                                                                                    \
    case n:                                                                                                            \
        if (n <= VEC_TILE_WIDE)                                                                                        \
            wide_few(n, form, w, call->act, token, acc);                                                               \
        break;

KERNEL_INLINE void matmul_wide(const struct type_form form, const struct backend_matmul *call, size_t pack)
{
    const uint8_t *w = call->matrix->data + pack * call->matrix->pack_bytes;
    const size_t blocks = call->matrix->columns / BACKEND_BLOCK, all = call->token_last - call->token_first;
    const size_t tiles = MAX_OF((all + VEC_TILE_WIDE - 1) / VEC_TILE_WIDE, (size_t)1);
    const size_t most = tiles <= WIDE_FEW_TILES ? (all + tiles - 1) / tiles : WIDE_TOKENS;
    struct wide wide[WIDE_BLOCKS];
    vf16 acc[WIDE_TOKENS];
    for (size_t token = call->token_first; token < call->token_last; token += most) {
        const size_t tokens = MIN_OF(call->token_last - token, most);
        switch (tokens <= VEC_TILE_WIDE ? tokens : 0) {
            FEW_CASE(1)
            FEW_CASE(2)
            FEW_CASE(3)
            FEW_CASE(4)
            FEW_CASE(5)
            FEW_CASE(6)
        default:
            for (size_t t = 0; t < tokens; t++)
                acc[t] = vf_set1(0.0f);
            for (size_t block = 0; block < blocks; block += WIDE_BLOCKS) {
                const size_t count = MIN_OF(blocks - block, (size_t)WIDE_BLOCKS);
                for (size_t b = 0; b < count; b++) {
                    kernel_read_ahead(w + type_block_at(form, block + b), type_block_bytes(form));
                    widen(form, w, block + b, &wide[b]);
                }
                wide_many(form, wide, count, call, token, tokens, block, acc);
            }
        }
        tile_finish(form, call, pack, token, tokens, acc);
    }
}

#define MATMUL_WIDE(type, name)                                                                                        \
    static void matmul_##name(const struct backend_matmul *call, size_t pack)                                          \
    {                                                                                                                  \
        matmul_wide(name##_form(), call, pack);                                                                        \
    }
TYPES_WIDE(MATMUL_WIDE)

#define MATMUL_WIDE_CASE(type, name)                                                                                   \
    case MODEL_##type:                                                                                                 \
        matmul_##name(call, pack);                                                                                     \
        break;

static void matmul_integers(const struct backend_matmul *call, size_t first, size_t last)
{
    for (size_t pack = first; pack < last; pack++) {
        switch (types_packed_as(call->matrix->type)) {
        case MODEL_Q8_0:
            matmul_q8_0(call, pack);
            break;
        case MODEL_Q4_0:
            matmul_q4_0(call, pack);
            break;
        case MODEL_Q4_1:
            matmul_q4_1(call, pack);
            break;
            TYPES_WIDE(MATMUL_WIDE_CASE)
        default:
            UNREACHABLE();
        }
    }
}

static void kernel_matmul(const struct backend_matmul *call, size_t first, size_t last)
{
    if (call->matrix->type == MODEL_F32)
        matmul_floats(PANEL_F32, call, first, last);
    else if (call->matrix->type == MODEL_F16)
        matmul_floats(PANEL_F16, call, first, last);
    else if (call->matrix->type == MODEL_BF16)
        matmul_floats(PANEL_BF16, call, first, last);
    else if (call->matrix->type == MODEL_FP8)
        matmul_floats(PANEL_FP8, call, first, last);
    else
        matmul_integers(call, first, last);
}

static void kernel_gather(const struct backend_matrix *matrix, size_t row, float *out)
{
    types_unpack(matrix->type, matrix->data + row / BACKEND_PACK * matrix->pack_bytes, row % BACKEND_PACK,
                 matrix->columns, out);
}

#include "worker/engine/compute/cpu/attention.h"
#include "worker/engine/compute/cpu/choosing.h"
#include "worker/engine/compute/cpu/gates.h"
#include "worker/engine/compute/cpu/recurrence.h"

/* ── sampling ────────────────────────────────────────────────────────────────────────────────────────────────── */

static size_t kernel_argmax(const float *values, size_t n)
{
    vf16 best = vf_set1(-INFINITY);
    for (size_t i = 0; i < n; i += 16)
        best = vf_max(vf_first(vf_load_some(values + i, n - i), n - i, -INFINITY), best);
    const float largest = vf_largest(best);
    for (size_t i = 0; i < n; i++) {
        if (values[i] == largest)
            return i;
    }
    return 0;
}

static double kernel_softmax_weights(const float *values, size_t n, float max, float factor, float *out)
{
    double total = 0.0;
    for (size_t chunk = 0; chunk < n; chunk += 256) {
        vf16 sum = vf_set1(0.0f);
        for (size_t i = chunk; i < MIN_OF(n, chunk + 256); i += 16) {
            const vf16 x = vf_mul(vf_sub(vf_load_some(values + i, n - i), vf_set1(max)), vf_set1(factor));
            const vf16 p = vf_first(vf_exp(x), n - i, 0.0f);
            sum = vf_add(sum, p);
            vf_store_some(out + i, p, n - i);
        }
        total += (double)vf_sum(sum);
    }
    return total;
}

/* A path's table. What it computes products with, and what it quantises for them, may be its own. */
#define KERNEL_TABLE(path, quantize_row, matrix_product, bytes_of_tiles, tokens_for_tiles)                             \
    {                                                                                                                  \
        .name = (path), .tile_bytes = (bytes_of_tiles), .tiled_tokens_min = (tokens_for_tiles),                        \
        .quantize = (quantize_row), .norm = kernel_norm, .layer_norm = kernel_layer_norm, .matmul = (matrix_product),  \
        .gather = kernel_gather, .rope = kernel_rope, .swiglu = kernel_swiglu, .geglu = kernel_geglu,                  \
        .gelu = kernel_gelu, .softcap = kernel_softcap, .swiglu_clamped = kernel_swiglu_clamped,                       \
        .sigmoid_gate = kernel_sigmoid_gate, .add_scaled = kernel_add_scaled, .kv_store = kernel_kv_store,             \
        .kv_summarize = kernel_kv_summarize, .kv_choose = kernel_kv_choose, .attend = kernel_attend,                   \
        .attend_merge = kernel_attend_merge, .attend_finish = kernel_attend_finish, .recur = kernel_recur,             \
        .argmax = kernel_argmax, .softmax_weights = kernel_softmax_weights                                             \
    }

#endif
