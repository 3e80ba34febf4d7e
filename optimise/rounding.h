/* optimise/rounding: a matrix of floats in another type, with error compensation if its inputs are known.
 *
 * Columns are rounded from the one with the most energy to the one with the least, and each makes up for the errors so
 * far, as in GPTQ (Frantar et al., 2022), in the form without an inverse that QuIP calls LDLQ (Chee et al., 2023). The
 * scales are fixed beforehand, so the result needs no permutation. Rows are independent, which makes the bytes the same
 * with any number of threads. */
#ifndef SHOAL_OPTIMISE_ROUNDING_H
#define SHOAL_OPTIMISE_ROUNDING_H

#include "optimise/hessian.h"

/* Row `row` of a tensor of any type. Here and below, the rows of a stack are numbered through. */
void rounding_read_row(const struct model_tensor *tensor, size_t row, float *out);

/* Writes the tensor as `type`. `hessian` is factorised; NULL: all inputs count alike. *loss is the squared error of the
 * outputs, relative to their size. CORRUPT: a weight is not a number, or too large for the type. */
MUST_CHECK enum status rounding_run(const struct cores *cores, const struct model_tensor *tensor, enum model_type type,
                                    const struct hessian *hessian, uint8_t *out, double *loss, struct error *error);

#endif
