/* cuda/kernels_tiled: products of more than a few tokens with weights of any quantised type, on the tensor cores.
 *
 * A thread block has a tile of packs × tokens, whose inputs go through shared memory; a warp's accumulators stay in
 * registers. Tiles with the same weights are neighbours in the grid, so they run together and all but the first find
 * the weights in the L2 cache.
 *
 * Every output is the same chain as with few tokens: acc = fma(d_w · d_a, Σ, acc), block after block. An mma's 128
 * outputs cost three float operations each, so a third of the tensor cores' int8 peak is the most that this order of
 * summing allows on an SM with 128 float lanes. */
#include "worker/engine/compute/cuda/products_form.h"

enum { TILES_ENOUGH = 100 }; /* thread blocks that keep most of a large GPU busy */

/* How a tile is made up; all constants. Warps lie `warps_rows` × `warps_tokens`, each has packs × groups of 8 tokens.
 */
struct tile_shape {
    unsigned warps_rows, warps_tokens, packs, groups;
    unsigned blocks, stages; /* blocks of 32 inputs in a stage, stages in shared memory */
};

struct tile_shared {
    struct words4 first; /* of stages · stage_bytes */
};

/* A stage: weights[packs][blocks] | q[tokens][blocks · 32 + 16] | d[tokens][blocks + 1] | dsum, like d, for minima.
 * What rows have in excess keeps the lanes of a fragment on different banks. */
struct tile_stage {
    uint8_t *weights, *q, *d, *dsum;
};

BOTH unsigned tile_tokens(const struct tile_shape shape)
{
    return shape.warps_tokens * shape.groups * 8;
}

BOTH unsigned q_stride(const struct tile_shape shape)
{
    return shape.blocks * BACKEND_BLOCK + 16;
}

BOTH unsigned d_stride(const struct tile_shape shape)
{
    return (shape.blocks + 1) * 4;
}

/* A stage's part of a pack is laid out as a pack whose heads are shared by no more blocks than the stage has. */
BOTH struct type_form staged_form(struct type_form form, const struct tile_shape shape)
{
    form.blocks = least(form.blocks, shape.blocks);
    return form;
}

BOTH unsigned staged_bytes(const struct type_form form, const struct tile_shape shape, unsigned blocks)
{
    return (unsigned)type_head_at(staged_form(form, shape), blocks);
}

BOTH unsigned weights_bytes(const struct type_form form, const struct tile_shape shape)
{
    return shape.warps_rows * shape.packs * staged_bytes(form, shape, shape.blocks);
}

BOTH unsigned stage_bytes(const struct type_form form, const struct tile_shape shape)
{
    return weights_bytes(form, shape) +
           tile_tokens(shape) * (q_stride(shape) + (form.minimum ? 2 : 1) * d_stride(shape));
}

DEVICE struct tile_stage tile_stage(const struct type_form form, const struct tile_shape shape,
                                    struct tile_shared *shared, unsigned stage)
{
    struct tile_stage at;
    at.weights = (uint8_t *)shared + stage % shape.stages * stage_bytes(form, shape);
    at.q = at.weights + weights_bytes(form, shape);
    at.d = at.q + tile_tokens(shape) * q_stride(shape);
    at.dsum = at.d + tile_tokens(shape) * d_stride(shape);
    return at;
}

/* What a thread block reads. */
struct tile_input {
    const uint8_t *packs;
    unsigned packs_count, token;
};

/* By `parts` warps: `count` blocks of a pack from `first` on, and the head that they share with earlier ones. */
DEVICE void copy_weights(const struct type_form form, const struct tile_shape shape, const unsigned parts, uint8_t *to,
                         const uint8_t *pack, unsigned first, unsigned count)
{
    const uint8_t *head = pack + type_head_at(form, first);
    const unsigned earlier = first % form.blocks * type_block_bytes(form);
    UNROLL
    for (unsigned run = 0; run < staged_bytes(form, shape, shape.blocks); run += parts * 32 * 16) {
        const unsigned at = run + thread_index() % (parts * 32) * 16;
        if (at < staged_bytes(form, shape, count))
            copy_async_16(to + at, head + at + (at < type_head_bytes(form) ? 0 : earlier));
    }
}

/* Starts the warp's share of a stage's copies: a pack or a part of one, and some tokens. Beyond the matrix, the tokens
 * and the blocks there is nothing to copy, and what stands there reaches no result. */
DEVICE void tile_copy(const struct type_form form, const struct tile_shape shape, const struct products *p,
                      const struct tile_input input, struct tile_shared *shared, unsigned stage)
{
    const struct tile_stage to = tile_stage(form, shape, shared, stage);
    const unsigned blocks = p->columns / BACKEND_BLOCK, first = stage * shape.blocks;
    const unsigned warps = shape.warps_rows * shape.warps_tokens, warp = thread_index() / 32;
    const unsigned parts = warps / (shape.warps_rows * shape.packs), pack = warp / parts;
    const unsigned rows = tile_tokens(shape) / warps, row = warp * rows, token = input.token + row;
    if (first < blocks) {
        const unsigned count = least(blocks - first, shape.blocks);
        const unsigned tokens = token < p->tokens ? p->tokens - token : 0;
        const size_t scale = (size_t)token * blocks + first;
        if (pack < input.packs_count)
            copy_weights(form, shape, parts, to.weights + pack * staged_bytes(form, shape, shape.blocks),
                         input.packs + pack * p->pack_bytes, first, count);
        copy_rows(16, shape.blocks * 2, rows, to.q + row * q_stride(shape), q_stride(shape),
                  (const uint8_t *)p->q + (size_t)token * p->columns + first * BACKEND_BLOCK, p->columns, tokens,
                  count * 2);
        copy_rows(4, shape.blocks, rows, to.d + row * d_stride(shape), d_stride(shape), (const uint8_t *)(p->d + scale),
                  blocks * 4, tokens, count);
        if (form.minimum)
            copy_rows(4, shape.blocks, rows, to.dsum + row * d_stride(shape), d_stride(shape),
                      (const uint8_t *)(p->dsum + scale), blocks * 4, tokens, count);
    }
    copy_commit();
}

enum { PACKS_MAX = 2, GROUPS_MAX = 8 };

/* One output's place in the fragment c: 2 · (row is odd) + (token is odd). */
struct tile_sums {
    float acc[PACKS_MAX][GROUPS_MAX][4];
};

/* What a lane holds of one block of a pack; scales by row. */
struct tile_weights {
    struct form_fragment fragment;
    float scale[2], minimum[2];
};

/* acc += one block's sums, for 16 outputs × 8 tokens; d and dsum by token. */
DEVICE void tile_add(const struct type_form form, const struct tile_weights *weights, const uint32_t b[2],
                     const float d[2], const float dsum[2], float acc[4])
{
    float sums[4];
    form_sums(form, &weights->fragment, b, sums);
    UNROLL
    for (unsigned i = 0; i < 4; i++) {
        acc[i] = fmaf(weights->scale[i / 2] * d[i % 2], sums[i], acc[i]);
        if (form.minimum)
            acc[i] = fmaf(weights->minimum[i / 2], dsum[i % 2], acc[i]);
    }
}

/* The warp's packs × groups over one block of a stage. */
DEVICE void tile_block(const struct type_form form, const struct tile_shape shape, const struct tile_stage at,
                       unsigned block, struct tile_sums *sums)
{
    const unsigned warp = thread_index() / 32, lane = thread_index() % 32;
    const unsigned pack = warp % shape.warps_rows * shape.packs, token = warp / shape.warps_rows * shape.groups * 8;
    struct tile_weights weights[PACKS_MAX];
    UNROLL
    for (unsigned i = 0; i < shape.packs; i++) {
        const uint8_t *staged = at.weights + (pack + i) * staged_bytes(form, shape, shape.blocks);
        const uint8_t *head = staged + (unsigned)type_head_at(staged_form(form, shape), block);
        const uint8_t *own = staged + (unsigned)type_block_at(staged_form(form, shape), block);
        form_load(form, own, &weights[i].fragment);
        UNROLL
        for (unsigned j = 0; j < 2; j++)
            form_scales(form, head, own, lane / 4 * 2 + j, &weights[i].scale[j], &weights[i].minimum[j]);
    }
    const uint8_t *q = at.q + (token + lane / 4) * q_stride(shape) + block * BACKEND_BLOCK + lane % 4 * 4;
    const unsigned scale = (token + lane % 4 * 2) * d_stride(shape) + block * 4;
    UNROLL
    for (unsigned g = 0; g < shape.groups; g++) {
        uint32_t b[2];
        float d[2], dsum[2] = {0, 0};
        UNROLL
        for (unsigned i = 0; i < 2; i++) {
            const unsigned column = scale + (g * 8 + i) * d_stride(shape);
            b[i] = *(const uint32_t *)(const void *)(q + g * 8 * q_stride(shape) + i * 16);
            d[i] = *(const float *)(const void *)(at.d + column);
            if (form.minimum)
                dsum[i] = *(const float *)(const void *)(at.dsum + column);
        }
        UNROLL
        for (unsigned i = 0; i < shape.packs; i++)
            tile_add(form, &weights[i], b, d, dsum, sums->acc[i][g]);
    }
}

DEVICE void tile_store(const struct tile_shape shape, const struct products *p, const struct product *product,
                       unsigned pack, unsigned token, const struct tile_sums *sums)
{
    const unsigned lane = thread_index() % 32;
    UNROLL
    for (unsigned i = 0; i < shape.packs; i++) {
        UNROLL
        for (unsigned g = 0; g < shape.groups; g++) {
            UNROLL
            for (unsigned j = 0; j < 4; j++) {
                const unsigned row = (pack + i) * BACKEND_PACK + lane / 4 * 2 + j / 2;
                const unsigned t = token + g * 8 + lane % 4 * 2 + j % 2;
                if (t < p->tokens)
                    product_store(product, t, row, sums->acc[i][g][j]);
            }
        }
    }
}

DEVICE void tile(const struct type_form form, const struct tile_shape shape, const struct products *p)
{
    SHARED(tile_shared, shared);
    const unsigned warp = thread_index() / 32, blocks = p->columns / BACKEND_BLOCK;
    const unsigned tile_packs = shape.warps_rows * shape.packs;
    unsigned first;
    const struct product *product = product_of(p, block_y(), tile_packs, &first);
    struct tile_input input;
    input.packs = product->data + first * p->pack_bytes;
    input.packs_count = least(product->packs - first, tile_packs);
    input.token = block_x() * tile_tokens(shape);
    const unsigned token = input.token + warp / shape.warps_rows * shape.groups * 8;
    struct tile_sums sums;
    memset(&sums, 0, sizeof sums);
    for (unsigned stage = 0; stage + 1 < shape.stages; stage++)
        tile_copy(form, shape, p, input, shared, stage);
    for (unsigned stage = 0; stage * shape.blocks < blocks; stage++) {
        copy_wait(shape.stages - 2);
        meet(); /* the stage has come, and all are through with the one before, whose place is filled again */
        tile_copy(form, shape, p, input, shared, stage + shape.stages - 1);
        if (token < p->tokens) {
            const struct tile_stage at = tile_stage(form, shape, shared, stage);
            const unsigned count = least(blocks - stage * shape.blocks, shape.blocks);
            ROLLED
            for (unsigned i = 0; i < count; i++)
                tile_block(form, shape, at, i, &sums);
        }
    }
    tile_store(shape, p, product, first + warp % shape.warps_rows * shape.packs, token, &sums);
}

/* ── launches ────────────────────────────────────────────────────────────────────────────────────────────────── */

/* Outputs × tokens: 32 × 32 for batches of decoding streams, 64 × 64 and 64 × 128 for prompts. The large one
 * needs more than the 128 registers that four thread blocks on an SM would leave a thread. */
enum tile_size { SMALL, MEDIUM, LARGE };
enum { THREADS = 4 * 32 };

BOTH struct tile_shape shape_of(const enum tile_size size)
{
    const struct tile_shape small = {1, 4, 2, 1, 8, 2}, medium = {2, 2, 2, 4, 4, 2}, large = {2, 2, 2, 8, 2, 2};
    return size == SMALL ? small : size == MEDIUM ? medium : large;
}

#define TILE_KERNEL(name, form, size, per_sm)                                                                          \
    KERNEL(name, products, THREADS, per_sm)                                                                            \
    {                                                                                                                  \
        tile(form, shape_of(size), p);                                                                                 \
    }
#define TILE_KERNELS(type, name)                                                                                       \
    TILE_KERNEL(small_##name, name##_form(), SMALL, 4)                                                                 \
    TILE_KERNEL(medium_##name, name##_form(), MEDIUM, 4)                                                               \
    TILE_KERNEL(large_##name, name##_form(), LARGE, 3)
TYPES_DEVICE(TILE_KERNELS)

#define TILE_CASE(type, name)                                                                                          \
    case MODEL_##type:                                                                                                 \
        return size == SMALL    ? (const void *)small_##name                                                           \
               : size == MEDIUM ? (const void *)medium_##name                                                          \
                                : (const void *)large_##name;

static const void *kernel_of(enum model_type type, enum tile_size size)
{
    switch (type) {
        TYPES_DEVICE(TILE_CASE)
    default:
        return NULL; /* products.c sends no other */
    }
}

/* Launches tiles of this size if the tokens fill more than half of one and there are enough, or if it is the smallest. */
static bool launch_tiles(cudaStream_t stream, struct products *products, enum model_type type, enum tile_size size)
{
    const struct tile_shape shape = shape_of(size);
    const unsigned across = (products->tokens + tile_tokens(shape) - 1) / tile_tokens(shape);
    const unsigned down = products_tiles(products, shape.warps_rows * shape.packs);
    if (size != SMALL && (across * down < TILES_ENOUGH || products->tokens <= tile_tokens(shape) / 2))
        return false;
    LAUNCH(kernel_of(type, size), across, down, 1, THREADS, (size_t)shape.stages * stage_bytes(types_form(type), shape),
           products, stream);
    return true;
}

void products_tiled(cudaStream_t stream, struct products *products, enum model_type type)
{
    if (!launch_tiles(stream, products, type, LARGE) && !launch_tiles(stream, products, type, MEDIUM))
        (void)launch_tiles(stream, products, type, SMALL);
}
