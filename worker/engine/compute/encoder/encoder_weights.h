/* encoder_weights: an encoder's tensors, packed for the kernels and kept in their own types, in one slab.
 *
 * Nothing points into the description afterwards. Immutable once open. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_ENCODER_ENCODER_WEIGHTS_H
#define SHOAL_WORKER_ENGINE_COMPUTE_ENCODER_ENCODER_WEIGHTS_H

#include "model/encoder.h"
#include "worker/engine/compute/backend.h"
#include "worker/engine/threads/pool.h"

/* By role: those of a layer. */
struct encoder_layer {
    struct backend_matrix matrix[ENCODER_ROLES];
    const float *vector[ENCODER_ROLES];
};

struct encoder_weights {
    struct encoder_layer *layer; /* [layers] */
    struct backend_matrix embedding;
    float *positions;        /* [context_tokens][hidden]: what a token gets besides its embedding; */
    size_t positions_stride; /* from one to the next; 0: all get the same, and heads are turned instead */
    const float *norm, *norm_bias;
    /* Of a reranker; NULL otherwise. */
    const float *head[ENCODER_HEAD_ROLES]; /* row-major */
    float *second_type; /* [hidden]: what a document's tokens get besides `positions`; NULL: nothing */
    uint8_t *slab;
    size_t slab_bytes;
};

size_t encoder_weights_bytes(const struct model_desc *desc);
MUST_CHECK enum status encoder_weights_open(struct encoder_weights *weights, const struct model_desc *desc,
                                            struct pool *pool, struct error *error);
void encoder_weights_close(struct encoder_weights *weights);

#endif
