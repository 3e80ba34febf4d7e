/* cuda/kernels_fast: what lays out weights for cuBLASLt, and what tests it. `type` is BF16 or F16. Pointers are the
 * device's; nothing waits, as in kernels.h. Private to the CUDA module. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CUDA_KERNELS_FAST_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CUDA_KERNELS_FAST_H

#include "worker/engine/compute/cuda/kernels.h"

#ifdef __cplusplus
extern "C" {
#endif

/* [packs][columns][16] becomes [packs · 16][columns], elsewhere. */
void kernels_unpack(cudaStream_t stream, const void *packed, size_t packs, size_t columns, void *rows);

/* As kernels_embed, of an unpacked matrix. */
void kernels_embed_unpacked(cudaStream_t stream, const struct backend_matrix *matrix, const uint32_t *ids,
                            size_t tokens, float scale, float *x);

/* Pseudo-random numbers between -1 and 1, the same each time. */
void kernels_random(cudaStream_t stream, enum model_type type, size_t count, void *out);

/* Sets *differs if a bit of got[token] is not that of want[which[token]]. Both have `rows` floats for a token. */
struct kernels_compare {
    const float *got, *want;
    const uint32_t *which;
    size_t rows, tokens;
    uint32_t *differs;
};
void kernels_compare(cudaStream_t stream, const struct kernels_compare *call);

#ifdef __cplusplus
}
#endif

#endif
