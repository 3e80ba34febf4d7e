/* matrix: see matrix.h. */
#include "optimise/matrix.h"

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"

/* A long sum is made in pieces of so many terms, so that the operands of each stay in the core's cache. */
enum { TERMS_MAX = 768 };

void matrix_pack(struct matrix_packed *packed, struct matrix b)
{
    const size_t packs = backend_packs(b.columns), pack_bytes = b.rows * BACKEND_PACK * sizeof(float);
    if (packed->bytes < packs * pack_bytes) {
        mem_free(packed->memory);
        packed->bytes = packs * pack_bytes;
        packed->memory = mem_alloc(packed->bytes + 64);
    }
    packed->kernel = (struct backend_matrix){.type = MODEL_F32,
                                             .rows = b.columns,
                                             .columns = b.rows,
                                             .packs = packs,
                                             .pack_bytes = pack_bytes,
                                             .data = backend_line(packed->memory)};
    float *to = (float *)(void *)packed->kernel.data;
    for (size_t first = 0; first < b.columns; first += BACKEND_PACK) {
        const size_t width = MIN_OF(b.columns - first, (size_t)BACKEND_PACK);
        for (size_t row = 0; row < b.rows; row++, to += BACKEND_PACK) {
            const float *from = matrix_row(b, row) + first * b.column_step;
            if (width == BACKEND_PACK && b.column_step == 1) {
                memcpy(to, from, BACKEND_PACK * sizeof(float));
                continue;
            }
            for (size_t i = 0; i < BACKEND_PACK; i++) {
                to[i] = i < width ? from[i * b.column_step] : 0;
            }
        }
    }
}

void matrix_packed_free(struct matrix_packed *packed)
{
    mem_free(packed->memory);
    *packed = (struct matrix_packed){0};
}

void matrix_scratch_free(struct matrix_scratch *scratch)
{
    matrix_packed_free(&scratch->right);
    mem_free(scratch->left);
    *scratch = (struct matrix_scratch){0};
}

static struct matrix copy_by_rows(struct matrix_scratch *scratch, struct matrix a)
{
    ARRAY_RESERVE(scratch->left, scratch->left_count, a.rows * a.columns);
    for (size_t i = 0; i < a.rows; i++) {
        for (size_t j = 0; j < a.columns; j++) {
            scratch->left[i * a.columns + j] = matrix_row(a, i)[j * a.column_step];
        }
    }
    return matrix_of(scratch->left, a.rows, a.columns);
}

void matrix_multiply_packed(struct matrix_scratch *scratch, struct matrix y, enum matrix_mode mode, struct matrix a,
                            const struct matrix_packed *b)
{
    CHECK(y.column_step == 1 && y.rows == a.rows && y.columns == b->kernel.rows && a.columns == b->kernel.columns);
    if (a.column_step != 1) {
        a = copy_by_rows(scratch, a);
    }
    for (size_t first = 0; first < a.columns; first += TERMS_MAX) {
        struct backend_matrix piece = b->kernel;
        piece.data += first * BACKEND_PACK * sizeof(float);
        piece.columns = MIN_OF(a.columns - first, (size_t)TERMS_MAX);
        const struct backend_matmul call = {.matrix = &piece,
                                            .x = a.data + first,
                                            .x_stride = a.row_step,
                                            .token_last = a.rows,
                                            .y = y.data,
                                            .y_stride = y.row_step,
                                            .add = mode == MATRIX_ADD || first > 0};
        scratch->backend->matmul(&call, 0, piece.packs);
    }
}

void matrix_multiply(struct matrix_scratch *scratch, struct matrix y, enum matrix_mode mode, struct matrix a,
                     struct matrix b)
{
    matrix_pack(&scratch->right, b);
    matrix_multiply_packed(scratch, y, mode, a, &scratch->right);
}
