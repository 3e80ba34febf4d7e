/* cuda/kernels_fast: see kernels_fast.h. Each thread has elements of its own; none meets another. */
#include "worker/engine/compute/cuda/kernels_fast.h"
#include "worker/engine/compute/cuda/numbers.h"

enum { THREADS = 128, PIECE = 8 * THREADS /* elements of a row that one thread block has */ };

static size_t pieces_of(size_t elements)
{
    return (elements + PIECE - 1) / PIECE;
}

/* The running thread's elements of a row of `count`, of which block_x() says the piece. */
#define EACH_ELEMENT(i, count)                                                                                         \
    for (size_t i = (size_t)block_x() * PIECE + thread_index(); i < least((count), ((size_t)block_x() + 1) * PIECE);   \
         i += THREADS)

/* ---- weights ---- */

struct unpack {
    const uint16_t *packed;
    uint16_t *rows;
    size_t columns, count;
};

KERNEL(unpack_kernel, unpack, THREADS, 8)
{
    EACH_ELEMENT(i, p->count)
    {
        const size_t row = i / p->columns, k = i % p->columns;
        p->rows[i] = p->packed[(row / BACKEND_PACK * p->columns + k) * BACKEND_PACK + row % BACKEND_PACK];
    }
}

void kernels_unpack(cudaStream_t stream, const void *packed, size_t packs, size_t columns, void *rows)
{
    struct unpack p = {(const uint16_t *)packed, (uint16_t *)rows, columns, packs * BACKEND_PACK * columns};
    LAUNCH(unpack_kernel, pieces_of(p.count), 1, 1, THREADS, 0, &p, stream);
}

struct embed_unpacked {
    const uint8_t *data;
    size_t columns;
    enum element_type type;
    const uint32_t *ids;
    float scale;
    float *x;
};

KERNEL(embed_unpacked_kernel, embed_unpacked, THREADS, 8)
{
    for (size_t k = thread_index(); k < p->columns; k += THREADS) {
        const float value = element(p->type, p->data, p->ids[block_x()] * p->columns + k);
        p->x[block_x() * p->columns + k] = p->scale != 0.0f ? value * p->scale : value;
    }
}

void kernels_embed_unpacked(cudaStream_t stream, const struct backend_matrix *matrix, const uint32_t *ids,
                            size_t tokens, float scale, float *x)
{
    const enum element_type type = matrix->type == MODEL_BF16 ? ELEMENT_BF16 : ELEMENT_F16;
    struct embed_unpacked p = {matrix->data, matrix->columns, type, ids, scale, x};
    LAUNCH(embed_unpacked_kernel, tokens, 1, 1, THREADS, 0, &p, stream);
}

/* ---- testing a product ---- */

struct fill {
    enum model_type type;
    size_t count;
    uint16_t *out;
};

/* SplitMix64 of the index (Steele, Lea and Flood, 2014), without its last shift. */
KERNEL(random_kernel, fill, THREADS, 8)
{
    EACH_ELEMENT(i, p->count)
    {
        uint64_t bits = (i + 1) * 0x9e3779b97f4a7c15u;
        bits = (bits ^ bits >> 30) * 0xbf58476d1ce4e5b9u;
        bits = (bits ^ bits >> 27) * 0x94d049bb133111ebu;
        p->out[i] = rounded(p->type, (float)(uint32_t)(bits >> 40) * 0x1p-23f - 1.0f);
    }
}

void kernels_random(cudaStream_t stream, enum model_type type, size_t count, void *out)
{
    struct fill p = {type, count, (uint16_t *)out};
    LAUNCH(random_kernel, pieces_of(count), 1, 1, THREADS, 0, &p, stream);
}

KERNEL(compare_kernel, kernels_compare, THREADS, 8)
{
    EACH_ELEMENT(i, p->tokens * p->rows)
    {
        if (float_bits(p->got[i]) != float_bits(p->want[p->which[i / p->rows] * p->rows + i % p->rows])) {
            *p->differs = 1;
        }
    }
}

void kernels_compare(cudaStream_t stream, const struct kernels_compare *call)
{
    struct kernels_compare p = *call;
    LAUNCH(compare_kernel, pieces_of(p.tokens * p.rows), 1, 1, THREADS, 0, &p, stream);
}
