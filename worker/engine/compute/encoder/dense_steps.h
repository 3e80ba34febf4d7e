/* dense_steps: the Dense steps that follow an embedding model's pooling (model/sentence.h). They see one vector for each text, which
 * is little beside the model's layers, so one thread computes them in plain C. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_ENCODER_DENSE_STEPS_H
#define SHOAL_WORKER_ENGINE_COMPUTE_ENCODER_DENSE_STEPS_H

#include "model/sentence.h"

struct dense_steps;

/* Copies the weights. NULL: there are no steps. */
struct dense_steps *dense_steps_new(const struct sentence *sentence);
void dense_steps_free(struct dense_steps *dense); /* NULL is fine */
/* `pooled` is not normalized. `out` gets length 1, unless it keeps its norm. */
void dense_steps_run(struct dense_steps *dense, const float *pooled, bool keeps_norm, float *out);

#endif
