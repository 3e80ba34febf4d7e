/* sim/draw: the distributions from which sim/workload draws gaps and lengths, and how a user writes those of lengths.
 * Pure. */
#ifndef SHOAL_SIM_DRAW_H
#define SHOAL_SIM_DRAW_H

#include "base/rng.h"
#include "base/status.h"

/* A distribution of token counts. */
struct draw_length {
    enum { DRAW_UNIFORM, DRAW_NORMAL, DRAW_LOGNORMAL, DRAW_EXPONENTIAL } kind;
    double a, b; /* uniform: least and most, which are equal for a fixed length; else mean and standard deviation */
};

/* "1000", "500..1500", "normal:1000,200", "lognormal:1000,800" or "exponential:1000". */
MUST_CHECK enum status draw_length_parse(const char *text, struct draw_length *out, struct error *error);

/* Not rounded, and perhaps below 1. */
double draw_real(struct rng *rng, const struct draw_length *length);

/* With a mean of 1; `cv` is the standard deviation. */
double draw_exponential(struct rng *rng);
double draw_gamma(struct rng *rng, double cv);

#endif
