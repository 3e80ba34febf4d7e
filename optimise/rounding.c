/* rounding: see rounding.h. A thread takes 16 rows at a time, as a tile of [columns][16], which is also the form in which
 * the engine's kernels take a matrix. */
#include "optimise/rounding.h"

#include <float.h>
#include <math.h>

#include "base/check.h"
#include "base/mem.h"
#include "model/gguf_write.h"
#include "model/view.h"
#include "optimise/grid.h"
#include "worker/engine/compute/types/half.h"

enum { BATCH = 32 /* columns that get the earlier ones' errors in one product */ };

/* Of a tile. They are added up in the tiles' order, whichever thread made them. */
struct sums {
    double error, size;
};

struct work {
    const struct cores *cores;
    const struct model_tensor *tensor;
    enum model_type type;
    const struct hessian *hessian; /* NULL: no compensation */
    const float *energy, *cost;    /* by column */
    uint8_t *out;
    size_t row_bytes;
    struct sums *sums; /* by tile */
    _Atomic size_t next;
    atomic_bool is_damaged;
};

struct tile {
    struct grid grid;
    float *row;                  /* [columns]: scratch */
    float (*weights)[GRID_ROWS]; /* by column */
    float (*errors)[GRID_ROWS];  /* in the Hessian's order */
};

static size_t rows_of(const struct model_tensor *tensor)
{
    return model_stack_count(tensor) * tensor->rows;
}

void rounding_read_row(const struct model_tensor *tensor, size_t row, float *out)
{
    const struct model_tensor *part = model_stack_at(tensor, row / tensor->rows);
    uint8_t *scratch = part->column_stride != 0 ? mem_alloc(model_row_bytes(part)) : NULL;
    types_row(part, model_tensor_row(part, row % tensor->rows, scratch), out);
    mem_free(scratch);
}

static void write_floats(enum model_type type, const float *row, size_t columns, uint8_t *out)
{
    if (type == MODEL_F32) {
        memcpy(out, row, columns * sizeof(float));
        return;
    }
    for (size_t i = 0; i < columns; i++) {
        store_u16le(out + 2 * i, type == MODEL_F16 ? half_from_float(row[i]) : bf16_from_float(row[i]));
    }
}

static double weighted_squares(const float values[GRID_ROWS], float weight)
{
    float sum = 0;
    for (size_t row = 0; row < GRID_ROWS; row++) {
        sum += values[row] * values[row];
    }
    return (double)sum * weight;
}

/* Rounds one column towards its weights plus `shift`, leaves its errors in `errors`, and returns their cost. */
static double round_column(const struct work *work, struct tile *tile, size_t column, float shift[GRID_ROWS],
                           float errors[GRID_ROWS])
{
    float values[GRID_ROWS];
    for (size_t row = 0; row < GRID_ROWS; row++) {
        shift[row] += tile->weights[column][row];
    }
    grid_round(&tile->grid, column, shift, values);
    for (size_t row = 0; row < GRID_ROWS; row++) {
        errors[row] = tile->weights[column][row] - values[row];
        shift[row] -= values[row];
    }
    return weighted_squares(shift, work->cost[column]);
}

/* With H = Uᵀ D U, the cost is Σ D[j] · (e[j] + Σ U[j][i] · e[i] for i > j)², so each term is made small in turn. */
static double round_compensating(const struct work *work, struct tile *tile)
{
    const size_t n = work->hessian->n;
    const float *u = work->hessian->matrix;
    double cost = 0;
    for (size_t end = n; end > 0; end -= BATCH) {
        const size_t first = end - BATCH;
        float shifts[BATCH][GRID_ROWS] = {{0}};
        if (end < n) {
            const struct backend_matrix done = {.type = MODEL_F32,
                                                .rows = GRID_ROWS,
                                                .columns = n - end,
                                                .packs = 1,
                                                .data = (uint8_t *)tile->errors[end]};
            const struct backend_matmul call = {.matrix = &done,
                                                .x = u + first * n + end,
                                                .x_stride = n,
                                                .token_last = BATCH,
                                                .y = shifts[0],
                                                .y_stride = GRID_ROWS};
            work->cores->backend->matmul(&call, 0, 1);
        }
        for (size_t i = end; i-- > first;) {
            float errors[GRID_ROWS];
            cost += round_column(work, tile, work->hessian->order[i], shifts[i - first], errors);
            memcpy(tile->errors[i], errors, sizeof(errors));
            for (size_t j = first; j < i; j++) {
                const float factor = u[j * n + i];
#pragma GCC unroll 1
                for (size_t row = 0; row < GRID_ROWS; row++) {
                    shifts[j - first][row] += factor * errors[row];
                }
            }
        }
    }
    return cost;
}

static struct sums round_tile(const struct work *work, struct tile *tile)
{
    struct sums sums = {0};
    grid_fit(&tile->grid, (const float(*)[GRID_ROWS])tile->weights, work->cost);
    for (size_t column = 0; column < work->tensor->columns; column++) {
        float shift[GRID_ROWS] = {0};
        sums.size += weighted_squares(tile->weights[column], work->energy[column]);
        sums.error += work->hessian == NULL ? round_column(work, tile, column, shift, tile->errors[column]) : 0;
    }
    sums.error += work->hessian != NULL ? round_compensating(work, tile) : 0;
    return sums;
}

/* False: a weight does not fit the type. Scales are 16-bit floats, so F16's range holds for quantised types, too. */
static bool convert_rows(const struct work *work, struct tile *tile, size_t index)
{
    const size_t columns = work->tensor->columns, first = index * GRID_ROWS;
    const size_t count = MIN_OF((size_t)GRID_ROWS, rows_of(work->tensor) - first);
    const float largest = work->type == MODEL_F32 || work->type == MODEL_BF16 ? FLT_MAX : 65504;
    const bool is_quantised = backend_type_is_integer(work->type);
    int fits = 1;
    if (count < GRID_ROWS) {
        memset(tile->weights, 0, columns * sizeof(*tile->weights));
    }
    for (size_t row = 0; row < count; row++) {
        rounding_read_row(work->tensor, first + row, tile->row);
        for (size_t i = 0; i < columns; i++) {
            fits &= fabsf(tile->row[i]) <= largest;
            tile->weights[i][row] = tile->row[i];
        }
        if (!is_quantised) {
            write_floats(work->type, tile->row, columns, work->out + (first + row) * work->row_bytes);
        }
    }
    if (fits && is_quantised) {
        work->sums[index] = round_tile(work, tile);
        for (size_t row = 0; row < count; row++) {
            grid_write(&tile->grid, row, work->out + (first + row) * work->row_bytes);
        }
    }
    return fits;
}

static void round_on_thread(void *context, unsigned thread)
{
    (void)thread;
    struct work *work = context;
    const size_t columns = work->tensor->columns;
    void *memory = mem_alloc(2 * columns * GRID_ROWS * sizeof(float) + 64);
    struct tile tile = {.row = mem_new_array(float, columns), .weights = (void *)backend_line(memory)};
    tile.errors = tile.weights + columns;
    if (backend_type_is_integer(work->type)) {
        grid_init(&tile.grid, work->type, columns);
    }
    for (size_t index; (index = work->next++) < backend_packs(rows_of(work->tensor));) {
        if (!convert_rows(work, &tile, index)) {
            work->is_damaged = true;
        }
    }
    grid_free(&tile.grid);
    mem_free(tile.row);
    mem_free(memory);
}

enum status rounding_run(const struct cores *cores, const struct model_tensor *tensor, enum model_type type,
                         const struct hessian *hessian, uint8_t *out, double *loss, struct error *error)
{
    const size_t tiles = backend_packs(rows_of(tensor));
    float *ones = mem_new_array(float, tensor->columns);
    for (size_t i = 0; i < tensor->columns; i++) {
        ones[i] = 1;
    }
    struct work work = {.cores = cores,
                        .tensor = tensor,
                        .type = type,
                        .hessian = type != MODEL_Q8_0 ? hessian : NULL,
                        .energy = hessian != NULL ? hessian->energy : ones,
                        .out = out,
                        .row_bytes = gguf_tensor_bytes(type, 1, tensor->columns),
                        .sums = mem_new_array(struct sums, tiles)};
    work.cost = work.hessian != NULL ? hessian->cost : work.energy;
    pool_run(cores->pool, round_on_thread, &work);
    struct sums total = {0};
    for (size_t i = 0; i < tiles; i++) {
        total.error += work.sums[i].error;
        total.size += work.sums[i].size;
    }
    *loss = total.size > 0 ? total.error / total.size : 0;
    mem_free(work.sums);
    mem_free(ones);
    if (work.is_damaged) {
        return error_set(error, STATUS_CORRUPT, "it has a weight that is not a number, or too large for %s",
                         model_type_name(type));
    }
    return STATUS_OK;
}
