/* rope: angles of rotary position embeddings (Su et al., RoFormer, 2021), in double precision, rounded once.
 *
 * sin, cos, log and exp are our own: libm picks variants by CPU, and the tables decide bits. Pure; owns nothing. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_ROPE_H
#define SHOAL_WORKER_ENGINE_COMPUTE_ROPE_H

#include <stddef.h>
#include <stdint.h>

#include "model/desc.h"

/* [model_rope_dim / 2] angles per position of desc->rope[which], scaling (linear, Llama 3, YaRN, factors of the file)
 * applied. */
void rope_frequencies(const struct model_desc *desc, unsigned which, double *frequencies);
/* By how much a rotation makes heads longer: 1, but with YaRN and LongRoPE. */
double rope_magnitude(const struct model_rope *rope);
/* What a query at this position is multiplied by besides its scale: 1 in most models. */
float rope_query_growth(const struct model_desc *desc, uint32_t position);
/* [count] cosines and sines of position · frequency, times `magnitude`. */
void rope_angles(const double *frequencies, size_t count, double magnitude, uint32_t position, float *cosines,
                 float *sines);

/* For tests: within 2 ulp for |x| < 2^21, x > 0, and |x| < 700 respectively. */
void rope_sincos(double x, double *sine, double *cosine);
double rope_log(double x);
double rope_exp(double x);

#endif
