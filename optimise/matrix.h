/* optimise/matrix: products of float matrices in any orientation, on the engine's kernels and the calling thread. Pure. */
#ifndef SHOAL_OPTIMISE_MATRIX_H
#define SHOAL_OPTIMISE_MATRIX_H

#include "worker/engine/compute/backend.h"

/* A view: element (i, j) is data[i · row_step + j · column_step]. */
struct matrix {
    float *data;
    size_t rows, columns, row_step, column_step;
};

/* The right operand of a product in the kernels' form, which is worth keeping if it is used often. Zeroed: empty. */
struct matrix_packed {
    struct backend_matrix kernel;
    void *memory;
    size_t bytes;
};

/* What one thread's products work with. It grows as needed. */
struct matrix_scratch {
    const struct backend *backend;
    struct matrix_packed right;
    float *left;
    size_t left_count;
};

enum matrix_mode { MATRIX_SET, MATRIX_ADD };

static inline struct matrix matrix_of(float *data, size_t rows, size_t columns)
{
    return (struct matrix){data, rows, columns, columns, 1};
}

static inline struct matrix matrix_transposed(struct matrix a)
{
    return (struct matrix){a.data, a.columns, a.rows, a.column_step, a.row_step};
}

/* The columns [first, first + count). */
static inline struct matrix matrix_columns(struct matrix a, size_t first, size_t count)
{
    return (struct matrix){a.data + first * a.column_step, a.rows, count, a.row_step, a.column_step};
}

static inline float *matrix_row(struct matrix a, size_t row)
{
    return a.data + row * a.row_step;
}

void matrix_pack(struct matrix_packed *packed, struct matrix b);
void matrix_packed_free(struct matrix_packed *packed);
void matrix_scratch_free(struct matrix_scratch *scratch);

/* y = a · b, or y += a · b. The column step of y is 1. */
void matrix_multiply(struct matrix_scratch *scratch, struct matrix y, enum matrix_mode mode, struct matrix a,
                     struct matrix b);
void matrix_multiply_packed(struct matrix_scratch *scratch, struct matrix y, enum matrix_mode mode, struct matrix a,
                            const struct matrix_packed *b);

#endif
