/* backend: the table of kernels that a decoder computes with, and the shapes that they share.
 *
 * The decoder knows no instruction set: it deals items (tokens, packs of outputs, heads) to its threads and calls these
 * functions on ranges of them. `cpu/` fills the table once for each level of instructions, plain C first. (GPUs don't: a
 * device computes a step's layers whole, device.h.) Kernels allocate nothing, never fail and keep no state.
 *
 * Numbers (docs/internals/numerics.md): for one input a kernel returns the same bits whatever the range, the number of
 * tokens and the path. All outputs of a matrix product are vectorised over rows of weights, 16 to a pack, and summed
 * over k in ascending order by one chain of fused multiply-adds:
 *   float weights:      acc = fma(w, x, acc), per k
 *   quantised weights:  acc = fma(scale · d_a, isum, acc), per block of 32, isum = Σ (q − offset) · q_a
 *                       then acc = fma(minimum + offset · scale, d_a · Σ q_a, acc), if the type has minima
 *   with two scales:    isum = s0 · isum0 + s1 · isum1, of 16 inputs each; at most 2^24, so exact as a float
 *   minima of halves:   after all blocks, per 256 inputs: acc = fma(−m, Σ n · (d_a · Σ q_a) as one chain, acc)
 * A horizontal sum is 16 virtual lanes (element i goes to lane i mod 16) and the tree 8 + 8, 4 + 4, 2 + 2, 1 + 1. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_BACKEND_H
#define SHOAL_WORKER_ENGINE_COMPUTE_BACKEND_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/status.h"
#include "model/desc.h"
#include "worker/engine/compute/kv_format.h"
#include "worker/engine/compute/types/types.h"

enum {
    BACKEND_PACK = 16,  /* outputs in one pack */
    BACKEND_BLOCK = 32, /* inputs in one quantised block */
    BACKEND_SPAN = 256, /* absolute positions whose attention is one partial result */
    BACKEND_SPAN_BLOCKS = BACKEND_SPAN / DECODER_BLOCK_TOKENS,
    BACKEND_QUERIES_MAX = 6, /* queries that share one pass over keys and values */
    BACKEND_RECURRENT_DIM_MAX = 256,
    BACKEND_TAPS_MAX = 8, /* tokens that a recurrent layer's convolution sees */
    BACKEND_HEAD_DIM_MAX = 512,
    BACKEND_DEVICE_HEAD_DIM_MAX = 256
};

/* A matrix of `rows` outputs and `columns` inputs, kept in the type it came in, 16 rows interleaved (types/form.h). Rows
 * beyond `rows` are zeros. Data is aligned to 64 bytes. */
struct backend_matrix {
    enum model_type type;
    size_t rows;
    size_t columns;
    size_t packs;
    size_t pack_bytes;
    uint8_t *data;
};

/* Quantised activations, [tokens] rows: per block of 32 the scale d = max|x| / 127, q = x / d rounded to nearest even.
 */
struct backend_act {
    size_t columns;
    int8_t *q;    /* [tokens][columns] */
    float *d;     /* [tokens][columns / 32] */
    float *dsum;  /* [tokens][columns / 32]: d · (float)sum */
    int32_t *sum; /* [tokens][columns / 32]: Σ q */
    /* [tokens][columns / 32]: Σ q over the first two and the last two of every four inputs, for each half of 16. Devices
     * have none. */
    int16_t (*pairs)[4];
    /* The same as a CPU's path likes it for products of many tokens (backend_tiles_bytes). NULL: they don't use that. */
    uint8_t *tiles;
};

/* Where one layer's keys and values of one kv head lie inside every block of the pool:
 *   keys   [head_dim][16 tokens], values [16 tokens][head_dim_padded], int8: scales [16 tokens] of each as f32.
 * For sparse attention also a summary of the keys: centres [head_dim_padded], then reaches likewise, as bf16.
 *
 * With latent attention a token's value is the larger part of its key, too, and is stored once: `keys` has only the rest.
 * A query then is [head_dim + latent_dim], and a result [latent_dim]. */
struct backend_kv {
    uint8_t *blocks;
    size_t block_bytes;
    enum decoder_kv_type type;
    size_t head_dim;
    size_t head_dim_padded;                                 /* of the values: a multiple of 16 */
    size_t latent_dim;                                      /* 0: no latent attention; else equal to head_dim_padded */
    size_t keys, values, key_scales, value_scales, summary; /* offsets in the block */
};

/* One query head of one token; q is rotated and scaled. */
struct backend_query {
    const float *q;
    uint32_t position;
    uint32_t first; /* what it sees begins there; ascends with the position */
};

/* The attention of one query over some spans: weights relative to exp(max). acc: [head_dim_padded]. */
struct backend_partial {
    float max;
    float sum;
    float *acc;
};

/* Which of a stream's complete blocks one token reads, for one kv head. */
struct backend_choice {
    const float *q; /* [heads][head_dim]: all q heads of the kv head */
    size_t heads;
    const uint32_t *blocks; /* [count], by position */
    size_t count, wanted;   /* wanted <= count */
    uint32_t *chosen;       /* [wanted], by position */
    float *scratch;         /* [BACKEND_QUERIES_MAX + 1][count, rounded up to 16] */
};

/* Tokens of one stream pass one key head of a recurrent layer, and the value heads that use it (recurrence.h). */
struct backend_recurrence {
    struct model_recurrent shape;   /* heads' sizes are multiples of 16, up to BACKEND_RECURRENT_DIM_MAX */
    const float *taps[3];           /* of q, k and v: [channels / 16][taps][16] */
    const float *rates, *step_bias; /* [value_heads]: −A, and what is added to α */
    const float *norm;              /* [value_dim] */
    float epsilon;
    size_t key_head;
    float *state;      /* [backend_state_floats]; zeros before the first token */
    const float *rows; /* [tokens][rows_stride]: q, k, v, β, α and z of all heads, as the products give them */
    size_t rows_stride, tokens;
    float *out; /* [tokens][value_heads · value_dim]; NULL: only the state is wanted, and rows may end before z */
};

struct backend_matmul {
    const struct backend_matrix *matrix;
    const struct backend_act *act; /* for integer weights */
    const float *x;                /* for float weights: [tokens][x_stride] */
    size_t x_stride;
    size_t token_first, token_last;
    float *y; /* y[token · y_stride + row] */
    size_t y_stride;
    bool add; /* y += instead of y = */
};

struct backend {
    const char *name;
    size_t tile_bytes;       /* of backend_act.tiles, for 16 tokens and one block; 0: the path has no use for them */
    size_t tiled_tokens_min; /* products of fewer tokens don't read the tiles */
    /* Quantises row `token` of `act` from x[act->columns]. */
    void (*quantize)(const struct backend_act *act, size_t token, const float *x);
    /* out = x · (1 / sqrt(mean(x²) + epsilon)) · weight, [n]. */
    void (*norm)(const float *x, const float *weight, float epsilon, size_t n, float *out);
    /* sum = x + more, both [n]; x = (sum − mean(sum)) / sqrt(variance(sum) + epsilon) · weight + bias. */
    void (*layer_norm)(float *x, const float *more, const float *weight, const float *bias, float epsilon, size_t n);
    /* The outputs of packs [first, last) for the tokens of the call. */
    void (*matmul)(const struct backend_matmul *call, size_t first, size_t last);
    /* Row `row` of the matrix as floats, [columns]. */
    void (*gather)(const struct backend_matrix *matrix, size_t row, float *out);
    /* Rotates elements (i, i + half) for i < half by the angles given as [half] cos and sin, and multiplies all
     * head_dim elements by scale. */
    void (*rope)(float *head, const float *cosines, const float *sines, size_t half, size_t head_dim, float scale);
    /* gate = silu(gate) · up, [n]; silu(x) = x / (1 + exp(−x)). */
    void (*swiglu)(float *gate, const float *up, size_t n);
    /* The same with GELU in its tanh form (Hendrycks and Gimpel, 2016): x / (1 + exp(−2u)), u = √(2/π)·(x +
     * 0.044715·x³). */
    void (*geglu)(float *gate, const float *up, size_t n);
    /* gate = (u + 1) · g / (1 + exp(−alpha · g)), [n], with g = min(gate, limit) and u = up within ±limit. */
    void (*swiglu_clamped)(float *gate, const float *up, size_t n, float limit, float alpha);
    /* x = x / (1 + exp(−gate)), [n]. */
    void (*sigmoid_gate)(float *x, const float *gate, size_t n);
    /* sum = fma(x, weight, sum), [n]. */
    void (*add_scaled)(float *sum, const float *x, float weight, size_t n);
    /* x = x · Φ(x), [n], Φ that of the normal distribution: GELU as it is. */
    void (*gelu)(float *x, size_t n);
    /* values = cap · tanh(values / cap), [n]. */
    void (*softcap)(float *values, size_t n, float cap);
    /* Rounds one token's key and value, [head_dim] each, to the pool's type. */
    void (*kv_store)(const struct backend_kv *kv, uint32_t block, size_t offset, const float *key, const float *value);
    /* Writes the summary of a complete block, from its keys as they are stored. */
    void (*kv_summarize)(const struct backend_kv *kv, uint32_t block);
    /* Rates each block by the head that rates it highest, and takes the best; of equals, the earlier ones. */
    void (*kv_choose)(const struct backend_kv *kv, const struct backend_choice *choice);
    /* One span's partial results for up to BACKEND_QUERIES_MAX queries, positions ascending, each of which sees some of
     * it. table: block ids of the stream from position 0. */
    void (*attend)(const struct backend_kv *kv, const uint32_t *table, size_t span, const struct backend_query *queries,
                   size_t queries_count, struct backend_partial *out);
    /* into ⊕= next; next follows into in position. */
    void (*attend_merge)(struct backend_partial *into, const struct backend_partial *next, size_t head_dim);
    /* out = acc / sum, [head_dim]. */
    void (*attend_finish)(const struct backend_partial *partial, size_t head_dim, float *out);
    /* Convolution, gated delta rule and gated norm, token by token. */
    void (*recur)(const struct backend_recurrence *call);
    /* The lowest index of the largest value; 0 when there is none (all NaN). */
    size_t (*argmax)(const float *values, size_t n);
    /* out = exp((values − max) · factor), [n]; returns the sum, in a fixed order. */
    double (*softmax_weights)(const float *values, size_t n, float max, float factor, float *out);
};

static inline size_t backend_packs(size_t rows)
{
    return (rows + BACKEND_PACK - 1) / BACKEND_PACK;
}

/* The first line of 64 bytes that begins there or behind. */
static inline uint8_t *backend_line(void *memory)
{
    return (uint8_t *)memory + (64 - (uintptr_t)memory % 64) % 64;
}

/* A row's blocks in backend_act.tiles: whole fours. */
static inline size_t backend_tiles_blocks(size_t columns)
{
    return (columns / BACKEND_BLOCK + 3) / 4 * 4;
}

/* Of backend_act.tiles, for up to so many tokens and columns. It begins at a line of 64 bytes. */
static inline size_t backend_tiles_bytes(const struct backend *backend, size_t tokens, size_t columns)
{
    return (tokens + 15) / 16 * backend_tiles_blocks(columns) * backend->tile_bytes;
}

/* Of one key head: a matrix for each of its value heads, then the convolution's last inputs. */
static inline size_t backend_state_floats(const struct model_recurrent *shape)
{
    const size_t values = shape->value_heads / shape->key_heads * shape->value_dim;
    return shape->key_dim * values + (shape->taps - 1) * (2 * shape->key_dim + values);
}

/* Packs [first, last) as a matrix of their own. */
static inline struct backend_matrix backend_part(const struct backend_matrix *matrix, size_t first, size_t last)
{
    struct backend_matrix part = *matrix;
    part.data += first * matrix->pack_bytes;
    part.packs = last - first;
    part.rows = last < matrix->packs ? part.packs * BACKEND_PACK : matrix->rows - first * BACKEND_PACK;
    return part;
}

static inline bool backend_type_is_integer(enum model_type type)
{
    return types_form(type).bits != 0;
}

#endif
