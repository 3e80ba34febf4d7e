/* optimise/hessian: what a matrix's inputs were on the calibration text, as H = Σ x xᵀ.
 *
 * A row of weights with the errors e changes its output by e H eᵀ, in squares. Once H is factorised, optimise/rounding can
 * cancel one weight's error with the others. Products run on the engine's kernels, which sum in one order, so the bits
 * do not depend on the number of threads. */
#ifndef SHOAL_OPTIMISE_HESSIAN_H
#define SHOAL_OPTIMISE_HESSIAN_H

#include "worker/engine/compute/backend.h"
#include "worker/engine/threads/pool.h"

struct cores {
    const struct backend *backend;
    struct pool *pool;
};

struct hessian {
    size_t n;      /* inputs: a multiple of 32 */
    float *matrix; /* [n][n], upper triangle: first H, then U with its rows scaled to a diagonal of 1 */
    /* After hessian_factor, H = Uᵀ D U with the columns in this order, which is that of rising energy: */
    uint32_t *order;
    float *energy; /* [n] by column: H's diagonal */
    float *cost;   /* [n] by column: D, which is what remains of the energy if earlier columns make up for an error */
};

MUST_CHECK enum status hessian_init(struct hessian *hessian, size_t n, struct error *error);
void hessian_free(struct hessian *hessian); /* a zeroed one is fine */
/* x is [tokens][n]. A token counts `weights` times; NULL: once. */
void hessian_add(struct hessian *hessian, const struct cores *cores, const float *x, size_t tokens,
                 const float *weights);
/* The diagonal is first raised by the share `damping`, so that chance correlations of a short text count less. CORRUPT:
 * the inputs were not numbers. */
MUST_CHECK enum status hessian_factor(struct hessian *hessian, const struct cores *cores, float damping,
                                      struct error *error);

#endif
