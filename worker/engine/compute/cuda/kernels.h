/* cuda/kernels: the engine's arithmetic on a GPU, as functions that queue work on a stream.
 *
 * The numbers are backend.h's: what is summed, in which order, with which roundings, is the same as on CPUs, so a GPU
 * is in their numerics class and streams and KV blocks move between the two. That costs less than it seems: integer
 * dots are exact in any order and run on tensor cores (one mma covers one block of 32), and only the sums over blocks
 * keep their order; attention is split at the same 256 positions that CPUs split it at. The exceptions are for
 * cuda-fast: results that are rounded to 16 bits, and attention on tensor cores.
 *
 * Every pointer in the arguments, also inside backend.h's structs, is the device's; the structs themselves are read
 * before a call returns. Quantised activations begin at multiples of 16 bytes, as matrices and units of the pool do.
 * Nothing is allocated, nothing waits, and a launch that fails is found with cudaGetLastError. Private to the CUDA
 * module. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CUDA_KERNELS_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CUDA_KERNELS_H

#include <cuda_runtime_api.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "worker/engine/compute/backend.h"

#ifdef __cplusplus
extern "C" {
#endif

enum {
    KERNELS_PRODUCTS_MAX = 3,
    KERNELS_TILE_TOKENS = 8,     /* tokens of one stream that attend together in the exact kernels, at most */
    KERNELS_TENSOR_QUERIES = 64, /* tokens × heads that do so on tensor cores */
    KERNELS_SLICES_MAX = 16,
    KERNELS_PEAK_THREADS = 256,
};

/* Rows that are `stride` elements apart. */
struct kernels_floats {
    float *data;
    size_t stride;
};

/* Likewise, of F32, F16 or BF16. What is too large for F16 becomes its largest number. */
struct kernels_out {
    void *data;
    size_t stride;
    enum model_type type;
};

/* x[token] = row ids[token] of the matrix, as floats, times `scale` (0: as they are): [tokens][columns]. */
void kernels_embed(cudaStream_t stream, const struct backend_matrix *matrix, const uint32_t *ids, size_t tokens,
                   float scale, float *x);

/* Inputs of products: row i is x[rows[i]] (rows NULL: x[i]), normed if `norm`, then put into those of `out`, `f16`, `bf16`
 * and `act` that are not NULL. First `block` and `bias` are added to x, if there is a block; with `block_norm`, their sum
 * is normed before. */
struct kernels_rows {
    float *x;                       /* [...][columns] */
    struct kernels_floats block;    /* has the same rows */
    const float *block_norm, *bias; /* [columns] */
    const uint32_t *rows;
    size_t count, columns;
    const float *norm; /* [columns] */
    float epsilon;
    float *out;           /* [count][columns] */
    uint16_t *f16, *bf16; /* likewise */
    const struct backend_act *act;
};
void kernels_prepare(cudaStream_t stream, const struct kernels_rows *rows);

/* All packs of up to KERNELS_PRODUCTS_MAX products that share input and tokens. */
void kernels_multiply(cudaStream_t stream, const struct backend_matmul *products, size_t products_count);

/* out = act(gate) · up: [tokens][columns]. */
void kernels_activate(cudaStream_t stream, enum model_act act, struct kernels_floats gate, struct kernels_floats up,
                      struct kernels_out out, size_t columns, size_t tokens);

/* Puts slices side by side. Slice i begins i · slice_bytes into `slices`, has rows that are stride[i] bytes apart, and
 * becomes bytes first[i] to first[i + 1] of the rows of `whole`. All sizes are even, and both pointers multiples of 16. */
struct kernels_join {
    const uint8_t *slices;
    uint8_t *whole;
    size_t slice_bytes;
    uint32_t count, rows;
    uint32_t first[KERNELS_SLICES_MAX + 1], stride[KERNELS_SLICES_MAX];
};
void kernels_join(cudaStream_t stream, const struct kernels_join *join);

#define KERNELS_WHOLE                    UINT32_MAX
#define KERNELS_PARTIAL_FLOATS(head_dim) ((head_dim) + 2)
/* A window has the token itself and those before it. */
#define KERNELS_FIRST_SEEN(position, window) ((window) == 0 || (position) < (window) ? 0 : (position) + 1 - (window))

/* Consecutive tokens of one stream attend to all of their spans, or to one. */
struct kernels_work {
    uint32_t slot, token, count, position; /* token, position: the first one's place in the step, and in its stream */
    uint32_t span_first, span_last;
    uint32_t partial; /* the first token's row in scratch memory, or KERNELS_WHOLE */
};

/* A token whose spans' results are in scratch memory, from row `partial` on and `stride` rows apart. */
struct kernels_merge {
    uint32_t token, partial, stride, spans;
};

/* Works that run together, those of prompts before those of decoding rows, and the merges that follow them. */
struct kernels_round {
    uint32_t works_first, prompts, decodes;
    uint32_t merges_first, merges;
};

/* The most tokens of a work, if up to `heads` q heads read one kv head. */
static inline uint32_t kernels_tile_tokens(bool on_tensor_cores, size_t heads)
{
    return on_tensor_cores ? (uint32_t)(KERNELS_TENSOR_QUERIES / heads) : (uint32_t)KERNELS_TILE_TOKENS;
}

/* One layer's attention, of the heads that this rank has. */
struct kernels_attention {
    size_t tokens;
    const uint32_t *positions; /* [tokens] */
    const uint32_t *slots;     /* [tokens] */
    const uint32_t *tables;    /* [slots][table_stride]: block ids */
    size_t table_stride;
    const struct kernels_work *works;
    const struct kernels_merge *merges;
    bool on_tensor_cores; /* only if device_attention_fits */
    size_t q_heads, kv_heads, head_dim;
    size_t per_kv, q_before;      /* q head h reads kv head (h + q_before) / per_kv */
    size_t window;                /* 0: none */
    const float *cosines, *sines; /* [tokens][half] */
    size_t half;
    float query_scale;
    struct kernels_floats q, k, v;         /* [tokens][heads · head_dim]: as the products gave them */
    const float *q_bias, *k_bias, *v_bias; /* NULL: none */
    const float *q_norm, *k_norm;          /* [head_dim], of each head; NULL: none */
    float epsilon;
    struct backend_kv kv; /* of kv head 0; the next one's unit is unit_bytes further */
    size_t unit_bytes;
    struct kernels_out out; /* [tokens][q_heads · head_dim] */
    float *scratch;         /* [rows][q_heads][KERNELS_PARTIAL_FLOATS] */
};
/* Adds biases, norms heads, rotates queries (scaled) and keys, and puts keys and values into the pool; k and v stay as they are. */
void kernels_store(cudaStream_t stream, const struct kernels_attention *attention);
/* May overwrite the queries of the round's tokens. */
void kernels_attend(cudaStream_t stream, const struct kernels_attention *attention, const struct kernels_round *round);

/* How one row's token is drawn: plan.h's plan_sampling, and sampler_random's number. */
struct kernels_draw {
    double random;
    float temperature, top_p, min_p;
    uint32_t top_k;
    uint32_t adjusts_first, adjusts_count; /* no id twice */
    bool is_skipped;                       /* the host draws */
};

/* plan.h's plan_adjust. */
struct kernels_adjust {
    uint32_t id;
    float bias, repetition, less;
    float saved; /* the kernel's own */
};

#define KERNELS_UNDRAWN UINT32_MAX

struct kernels_sampling {
    struct kernels_floats logits; /* [rows][vocab]; they are left capped, but not adjusted */
    size_t rows, vocab;
    float cap;                        /* 0: none */
    const struct kernels_draw *draws; /* [rows] */
    struct kernels_adjust *adjusts;
    uint32_t *ids; /* [rows] */
};
/* Each row's id is the token that sampler_draw_row draws, or KERNELS_UNDRAWN: the row is skipped or, rarely, the host's
 * own rounding decides. */
void kernels_sample(cudaStream_t stream, const struct kernels_sampling *sampling);

/* Keeps thread blocks busy with products in registers, for cuda/peaks; returns how many operations that is. out:
 * [blocks]. */
double kernels_peak(cudaStream_t stream, bool integer, size_t blocks, unsigned rounds, float *out);

#ifdef __cplusplus
}
#endif

#endif
