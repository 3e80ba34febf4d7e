/* cuda/fast: a step's products with BF16 and F16 weights on tensor cores, by the algorithms that fast_choose found.
 *
 * The library only ever sees the shapes that were tested: tokens are padded to the next of DEVICE_SIZES, or taken in
 * several calls. The padding is whatever the input's buffer holds, and its results are not read. Neighbouring matrices of
 * one type, such as Q, K and V, are multiplied as one. Such weights lie in plain rows, where the exact kernels want packs.
 * Failures go to ranks->error. Private to the CUDA module. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CUDA_FAST_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CUDA_FAST_H

#include "worker/engine/compute/cuda/cublaslt.h"
#include "worker/engine/compute/cuda/kernels.h"
#include "worker/engine/compute/cuda/ranks_nccl.h"

struct fast {
    struct cuda_ranks *ranks;
    const struct device_products *products;
    struct cublaslt *library; /* NULL: all products are exact */
    void *workspace;
    bool embedding_unpacked; /* it is the output matrix, too */
};

/* Dense rows, in each form that one of the matrices reads. */
struct fast_input {
    size_t tokens;
    const float *f32;
    const uint16_t *f16, *bf16; /* with room for fast_padded rows */
    const struct backend_act *act;
};

/* How many rows a product of so many tokens reads and writes. */
size_t fast_padded(const struct device_products *products, size_t tokens);
/* BF16 or F16 if the matrix is for tensor cores, and else F32. */
enum model_type fast_input_type(const struct fast *fast, const struct backend_matrix *matrix);

/* `slab`: the device's copy of config->weights, whose BF16 and F16 matrices are unpacked in place. */
void fast_open(struct fast *fast, struct cuda_ranks *ranks, const struct device_config *config, uint8_t *slab);
void fast_close(struct fast *fast);
/* Multiplies by up to KERNELS_PRODUCTS_MAX matrices of consecutive roles, with the exact kernels where they are not for
 * tensor cores, and says where in `y` each one's results are. y: [fast_padded][the rows of all their packs]. */
void fast_multiply(const struct fast *fast, const struct fast_input *input, const struct backend_matrix *matrices,
                   size_t count, float *y, struct kernels_floats *results);
/* As kernels_embed. */
void fast_embed(const struct fast *fast, const struct backend_matrix *matrix, const uint32_t *ids, size_t tokens,
                float scale, float *x);

/* fast_choose.c: device_ops.choose. */
MUST_CHECK enum status fast_choose(unsigned index, struct device_products *products, struct error *error);

#endif
