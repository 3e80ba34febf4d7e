/* hessian: see hessian.h. Summing the inputs and updating the rest of a blocked Cholesky factorisation are the same
 * operation: adding weighted outer products to an upper triangle. */
#include "optimise/hessian.h"

#include <math.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/mem.h"

enum { STRIP = 64 /* columns that a thread updates at a time */, PANEL = 64 /* rows that are factorised together */ };

/* sum[i][j] += Σ weights[t] · x[t][i] · x[t][j], for i ≤ j < n. Strips also write below the diagonal. */
struct update {
    const struct cores *cores;
    float *sum;
    const float *x, *weights;
    size_t n, stride /* of both sum and x */, tokens;
    float *transposed; /* [n][transposed_stride], weighted */
    size_t transposed_stride;
    _Atomic size_t next;
};

static void update_strip(const struct update *update, size_t first, float *packs)
{
    const size_t width = MIN_OF((size_t)STRIP, update->n - first), tokens = update->tokens;
    for (size_t token = 0; token < tokens; token++) {
        for (size_t at = 0; at < width; at += BACKEND_PACK) {
            memcpy(packs + at * tokens + token * BACKEND_PACK, update->x + token * update->stride + first + at,
                   BACKEND_PACK * sizeof(float));
        }
    }
    const struct backend_matrix matrix = {.type = MODEL_F32,
                                          .rows = width,
                                          .columns = tokens,
                                          .packs = width / BACKEND_PACK,
                                          .pack_bytes = tokens * BACKEND_PACK * sizeof(float),
                                          .data = (uint8_t *)packs};
    const struct backend_matmul call = {.matrix = &matrix,
                                        .x = update->transposed,
                                        .x_stride = update->transposed_stride,
                                        .token_last = first + width,
                                        .y = update->sum + first,
                                        .y_stride = update->stride,
                                        .add = true};
    update->cores->backend->matmul(&call, 0, matrix.packs);
}

static void update_on_thread(void *context, unsigned thread)
{
    struct update *update = context;
    const struct pool_range own = pool_share(update->n / BACKEND_PACK, thread, pool_threads(update->cores->pool));
    for (size_t first = own.first * BACKEND_PACK; first < own.last * BACKEND_PACK; first += BACKEND_PACK) {
        for (size_t token = 0; token < update->tokens; token++) {
            const float weight = update->weights != NULL ? update->weights[token] : 1;
            for (size_t i = first; i < first + BACKEND_PACK; i++) {
                update->transposed[i * update->transposed_stride + token] =
                    weight * update->x[token * update->stride + i];
            }
        }
    }
    pool_meet(update->cores->pool);
    void *memory = mem_alloc(STRIP * update->tokens * sizeof(float) + 64);
    const size_t strips = (update->n + STRIP - 1) / STRIP;
    for (size_t taken; (taken = update->next++) < strips;) { /* the longest first */
        update_strip(update, (strips - 1 - taken) * STRIP, (float *)(void *)backend_line(memory));
    }
    mem_free(memory);
}

static void update_triangle(struct update update)
{
    update.transposed_stride = (update.tokens + 31) / 32 * 32 + 16; /* so that rows fall into different cache sets */
    update.transposed = mem_new_array(float, update.n *update.transposed_stride);
    pool_run(update.cores->pool, update_on_thread, &update);
    mem_free(update.transposed);
}

enum status hessian_init(struct hessian *hessian, size_t n, struct error *error)
{
    CHECK(n % BACKEND_BLOCK == 0);
    *hessian = (struct hessian){.n = n,
                                .matrix = mem_try_alloc_array(n * n, sizeof(float)),
                                .order = mem_new_array(uint32_t, n),
                                .energy = mem_new_array(float, n),
                                .cost = mem_new_array(float, n)};
    return hessian->matrix != NULL
               ? STATUS_OK
               : error_set(error, STATUS_NO_MEMORY,
                           "not enough memory to calibrate a matrix of %zu columns; --quick needs less", n);
}

void hessian_free(struct hessian *hessian)
{
    mem_free(hessian->matrix);
    mem_free(hessian->order);
    mem_free(hessian->energy);
    mem_free(hessian->cost);
    *hessian = (struct hessian){0};
}

void hessian_add(struct hessian *hessian, const struct cores *cores, const float *x, size_t tokens,
                 const float *weights)
{
    update_triangle((struct update){.cores = cores,
                                    .sum = hessian->matrix,
                                    .x = x,
                                    .weights = weights,
                                    .n = hessian->n,
                                    .stride = hessian->n,
                                    .tokens = tokens});
}

/* ---- factorising ---- */

static int by_energy(const void *a, const void *b, void *context)
{
    const float *energy = context;
    const uint32_t first = *(const uint32_t *)a, second = *(const uint32_t *)b;
    if (energy[first] != energy[second]) {
        return energy[first] < energy[second] ? -1 : 1;
    }
    return (first > second) - (first < second);
}

/* Permutes rows and columns without a second matrix: the lower triangle keeps the original meanwhile. */
static void reorder(struct hessian *hessian)
{
    const size_t n = hessian->n;
    float *h = hessian->matrix;
    for (size_t i = 0; i < n; i++) {
        hessian->order[i] = (uint32_t)i;
        for (size_t j = i + 1; j < n; j++) {
            h[j * n + i] = h[i * n + j];
        }
    }
    qsort_r(hessian->order, n, sizeof(uint32_t), by_energy, hessian->energy);
    for (size_t i = 0; i < n; i++) {
        const size_t a = hessian->order[i];
        h[i * n + i] = hessian->energy[a];
        for (size_t j = i + 1; j < n; j++) {
            const size_t b = hessian->order[j];
            h[i * n + j] = h[MAX_OF(a, b) * n + MIN_OF(a, b)];
        }
    }
}

/* Eliminates the rows [first, end) among themselves, and returns their pivots, negated. False: one is not positive. */
static bool factor_panel(struct hessian *hessian, size_t first, size_t end, float negated[PANEL])
{
    const size_t n = hessian->n;
    for (size_t k = first; k < end; k++) {
        float *row = hessian->matrix + k * n;
        const float pivot = row[k];
        if (!(pivot > 0)) {
            return false;
        }
        for (size_t i = k + 1; i < end; i++) {
            float *other = hessian->matrix + i * n;
            const float factor = row[i] / pivot;
            for (size_t j = i; j < n; j++) {
                other[j] -= factor * row[j];
            }
        }
        for (size_t j = k; j < n; j++) {
            row[j] /= pivot;
        }
        hessian->cost[hessian->order[k]] = pivot;
        negated[k - first] = -pivot;
    }
    return true;
}

enum status hessian_factor(struct hessian *hessian, const struct cores *cores, float damping, struct error *error)
{
    const size_t n = hessian->n;
    double mean = 0;
    for (size_t i = 0; i < n; i++) {
        mean += hessian->matrix[i * n + i] / (double)n;
    }
    bool is_sound = mean < 1e30;
    /* Scaled to a mean of 1. An input that the text never excited still counts a little. */
    const float scale = mean > 1e-30 ? (float)(1 / mean) : 0, idle = 1e-3F;
    for (size_t i = 0; i < n; i++) {
        for (size_t j = i; j < n; j++) {
            hessian->matrix[i * n + j] *= scale;
        }
        hessian->energy[i] = hessian->matrix[i * n + i] * (1 + damping) + idle;
    }
    if (is_sound) {
        reorder(hessian);
    }
    for (size_t first = 0; is_sound && first < n; first += PANEL) {
        const size_t end = MIN_OF(first + PANEL, n);
        float negated[PANEL];
        is_sound = factor_panel(hessian, first, end, negated);
        if (is_sound && end < n) {
            update_triangle((struct update){.cores = cores,
                                            .sum = hessian->matrix + end * n + end,
                                            .x = hessian->matrix + first * n + end,
                                            .weights = negated,
                                            .n = n - end,
                                            .stride = n,
                                            .tokens = PANEL});
        }
    }
    return is_sound ? STATUS_OK
                    : error_set(error, STATUS_CORRUPT, "its inputs on the calibration text are not finite numbers");
}
