/* cuda/kernels_wide: products of a few tokens with the quantised types that are known by their form alone
 * (types/form.h): one kernel's text for all of them.
 *
 * As in kernels_integer, the warps of a thread block share one pack's blocks out and put exact sums into shared memory,
 * where 16 threads per token run the chain. */
#include "worker/engine/compute/cuda/products_form.h"

enum {
    THREADS = 256,
    WARPS = THREADS / 32,
    TOKENS = PRODUCTS_FEW_TOKENS,
    STEP = 4, /* blocks of a warp in a chunk */
    CHUNK = STEP * WARPS
};

struct wide_shared {
    float sums[2][CHUNK][TOKENS][BACKEND_PACK];
    float scale[2][CHUNK][BACKEND_PACK], minimum[2][CHUNK][BACKEND_PACK];
    float d[2][TOKENS][CHUNK], dsum[2][TOKENS][CHUNK];
};

/* A chunk's sums and scales. What is missing, blocks or tokens, is read from the last one, and reaches no result. */
DEVICE void wide_chunk(const struct type_form form, const struct products *p, const uint8_t *pack, unsigned chunk,
                       struct wide_shared *shared, unsigned buffer)
{
    const unsigned thread = thread_index(), lane = thread % 32, warp = thread / 32;
    const unsigned blocks = p->columns / BACKEND_BLOCK;
    const size_t column = least(lane / 4, p->tokens - 1);
    const size_t scales = (size_t)least(warp, p->tokens - 1) * blocks + least(chunk + lane, blocks - 1);
    shared->d[buffer][warp][lane] = p->d[scales];
    shared->dsum[buffer][warp][lane] = p->dsum[scales];
    UNROLL
    for (unsigned i = 0; i < STEP; i++) {
        const unsigned at = warp * STEP + i, block = least(chunk + at, blocks - 1);
        const uint8_t *weights = pack + type_block_at(form, block);
        const int8_t *q = p->q + column * p->columns + block * BACKEND_BLOCK + lane % 4 * 4;
        uint32_t b[2];
        b[0] = *(const uint32_t *)(const void *)q;
        b[1] = *(const uint32_t *)(const void *)(q + 16);
        struct form_fragment fragment;
        float sums[4];
        form_load(form, weights, &fragment);
        form_sums(form, &fragment, b, sums);
        UNROLL
        for (unsigned j = 0; j < 4; j++)
            shared->sums[buffer][at][lane % 4 * 2 + j % 2][lane / 4 * 2 + j / 2] = sums[j];
        if (lane < BACKEND_PACK)
            form_scales(form, pack + type_head_at(form, block), weights, lane, &shared->scale[buffer][at][lane],
                        &shared->minimum[buffer][at][lane]);
    }
}

/* One output's chain over the chunk's blocks. */
DEVICE float wide_add(const struct type_form form, const struct wide_shared *shared, unsigned buffer, unsigned blocks,
                      float acc)
{
    const unsigned token = thread_index() / BACKEND_PACK, row = thread_index() % BACKEND_PACK;
    for (unsigned i = 0; i < least(blocks, CHUNK); i++) {
        acc =
            fmaf(shared->scale[buffer][i][row] * shared->d[buffer][token][i], shared->sums[buffer][i][token][row], acc);
        if (form.minimum)
            acc = fmaf(shared->minimum[buffer][i][row], shared->dsum[buffer][token][i], acc);
    }
    return acc;
}

DEVICE void wide(const struct type_form form, const struct products *p)
{
    SHARED(wide_shared, shared);
    unsigned first;
    const struct product *product = product_of(p, block_x(), 1, &first);
    const uint8_t *pack = product->data + first * p->pack_bytes;
    const unsigned thread = thread_index(), blocks = p->columns / BACKEND_BLOCK;
    const bool has_output = thread < p->tokens * BACKEND_PACK;
    float acc = 0.0f;
    for (unsigned chunk = 0, buffer = 0; chunk < blocks; chunk += CHUNK, buffer ^= 1) {
        wide_chunk(form, p, pack, chunk, shared, buffer);
        meet(); /* one is enough: the other buffer's readers were done before they came here */
        if (has_output)
            acc = wide_add(form, shared, buffer, blocks - chunk, acc);
    }
    if (has_output)
        product_store(product, thread / BACKEND_PACK, first * BACKEND_PACK + thread % BACKEND_PACK, acc);
}

#define WIDE_KERNEL(type, name)                                                                                        \
    KERNEL(wide_##name, products, THREADS, 3)                                                                          \
    {                                                                                                                  \
        wide(name##_form(), p);                                                                                        \
    }
TYPES_DEVICE_WIDE(WIDE_KERNEL)

#define WIDE_CASE(type, name)                                                                                          \
    case MODEL_##type:                                                                                                 \
        kernel = (const void *)wide_##name;                                                                            \
        break;

void products_wide(cudaStream_t stream, struct products *products, enum model_type type)
{
    const void *kernel = NULL;
    switch (type) {
        TYPES_DEVICE_WIDE(WIDE_CASE)
    default:
        return; /* products.c sends no other */
    }
    LAUNCH(kernel, products_tiles(products, 1), 1, 1, THREADS, sizeof(struct wide_shared), products, stream);
}
