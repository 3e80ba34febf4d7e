/* cuda/fast_choose: finds algorithms of cuBLASLt with which a row's bits don't depend on its batch. The library doesn't
 * promise that, so each shape is tested on the device, with random weights.
 *
 * A batch is drawn from a few distinct rows, so each of them stands at many places and among other neighbours. A shape's
 * reference is the library's first algorithm for DEVICE_SIZE_FIXED whose results are within a rounding bound of the exact
 * kernel's and the same at every place. Each size then gets the fastest algorithm that gives the reference's bits at every
 * place. Timing picks only among algorithms with equal bits, so it changes neither the rung nor the class. */
#include <math.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/mem.h"
#include "base/rng.h"
#include "worker/engine/compute/cuda/fast.h"
#include "worker/engine/compute/cuda/kernels_fast.h"
#include "worker/engine/compute/types/half.h"

enum {
    DISTINCT = 13,
    SHIFT = 48, /* rows between the two batches of a size; keeps x aligned */
    PLACES = DEVICE_SIZE_MAX + SHIFT,
    CANDIDATES_MAX = 8,
    REPEATS_MAX = 64,
    BUFFERS_MAX = 8
};
static const double timed_s = 5e-4; /* at least, so that waiting for the stream hardly counts */

struct exam {
    struct cuda_ranks ranks;
    struct cublaslt *library;
    uint64_t hash;
    /* Of one shape. */
    struct device_shape *shape;
    size_t size_last;         /* the index of the largest size to test */
    float *exact, *reference; /* the host's: [DISTINCT][rows] */
    void *buffers[BUFFERS_MAX];
    size_t buffers_count;
    uint8_t *weights;
    uint16_t *x;     /* [the largest size + SHIFT][columns] */
    uint32_t *which; /* [PLACES]: the distinct row at each place; the first ones are all of them, in order */
    float *y;        /* [the largest size][rows] */
    float *want;     /* [DISTINCT][rows]: the reference's results */
    uint32_t *differs;
};

static bool is_well(const struct exam *exam)
{
    return exam->ranks.error[0] == '\0';
}

static bool check(struct exam *exam, cudaError_t status)
{
    return cuda_ranks_cuda(&exam->ranks, status, "testing cuBLASLt");
}

static void *take(struct exam *exam, size_t bytes)
{
    void *memory = NULL;
    CHECK(exam->buffers_count < BUFFERS_MAX);
    if (is_well(exam) && check(exam, cudaMalloc(&memory, bytes))) {
        exam->buffers[exam->buffers_count++] = memory;
    }
    return memory;
}

/* After all that is queued; returns when it is done. */
static bool copy(struct exam *exam, void *to, const void *from, size_t bytes, enum cudaMemcpyKind kind)
{
    return check(exam, cudaGetLastError()) && check(exam, cudaMemcpyAsync(to, from, bytes, kind, exam->ranks.stream)) &&
           check(exam, cudaStreamSynchronize(exam->ranks.stream));
}

/* ---- a shape's numbers ---- */

/* Fills x and `which`, and `distinct` with the same numbers as floats. */
static bool make_inputs(struct exam *exam, float *distinct)
{
    const struct device_shape *shape = exam->shape;
    const size_t count = DISTINCT * shape->columns;
    float *values = mem_new_array(float, count);
    uint32_t which[PLACES];
    struct rng rng;
    rng_init(&rng, shape->columns);
    for (size_t i = 0; i < count; i++) {
        const float value = (float)(rng_unit(&rng) * 2 - 1);
        values[i] =
            shape->type == MODEL_BF16 ? bf16_to_float(bf16_from_float(value)) : half_to_float(half_from_float(value));
    }
    for (uint32_t place = 0; place < PLACES; place++) {
        which[place] = place < DISTINCT ? place : (uint32_t)rng_below(&rng, DISTINCT);
    }
    const bool good = copy(exam, distinct, values, count * sizeof(float), cudaMemcpyHostToDevice) &&
                      copy(exam, exam->which, which, sizeof(which), cudaMemcpyHostToDevice);
    mem_free(values);
    if (good) {
        kernels_prepare(exam->ranks.stream, &(struct kernels_rows){.x = distinct,
                                                                   .rows = exam->which,
                                                                   .count = device_size(exam->size_last) + SHIFT,
                                                                   .columns = shape->columns,
                                                                   .f16 = shape->type == MODEL_F16 ? exam->x : NULL,
                                                                   .bf16 = shape->type == MODEL_BF16 ? exam->x : NULL});
    }
    return good;
}

/* Weights, inputs, and what the exact kernel makes of them. */
static bool open_shape(struct exam *exam, struct device_shape *shape)
{
    const size_t rows = shape->rows, columns = shape->columns, weights = rows * columns;
    struct backend_matrix packed = {.type = shape->type,
                                    .rows = rows,
                                    .columns = columns,
                                    .packs = rows / BACKEND_PACK,
                                    .pack_bytes = BACKEND_PACK * columns * sizeof(uint16_t),
                                    .data = take(exam, weights * sizeof(uint16_t))};
    float *distinct = take(exam, DISTINCT * columns * sizeof(float));
    exam->shape = shape;
    exam->size_last = MAX_OF(device_size_for(shape->tokens_max), (size_t)DEVICE_SIZE_FIXED);
    exam->exact = mem_new_array(float, (rows * DISTINCT));
    exam->reference = mem_new_array(float, (rows * DISTINCT));
    exam->weights = take(exam, CUBLASLT_WEIGHTS_ALIGN + weights * sizeof(uint16_t));
    exam->x = take(exam, (device_size(exam->size_last) + SHIFT) * columns * sizeof(*exam->x));
    exam->which = take(exam, PLACES * sizeof(*exam->which));
    exam->y = take(exam, device_size(exam->size_last) * rows * sizeof(float));
    exam->want = take(exam, DISTINCT * rows * sizeof(float));
    exam->differs = take(exam, sizeof(*exam->differs));
    if (!is_well(exam) || !make_inputs(exam, distinct)) {
        return false;
    }
    exam->weights += CUBLASLT_WEIGHTS_ALIGN; /* no better aligned than a model's */
    const struct backend_matmul call = {
        .matrix = &packed, .x = distinct, .x_stride = columns, .token_last = DISTINCT, .y = exam->y, .y_stride = rows};
    kernels_random(exam->ranks.stream, shape->type, weights, packed.data);
    kernels_unpack(exam->ranks.stream, packed.data, packed.packs, columns, exam->weights);
    kernels_multiply(exam->ranks.stream, &call, 1);
    return copy(exam, exam->exact, exam->y, DISTINCT * rows * sizeof(float), cudaMemcpyDeviceToHost);
}

static void close_shape(struct exam *exam)
{
    while (exam->buffers_count > 0) {
        (void)cudaFree(exam->buffers[--exam->buffers_count]);
    }
    mem_free(exam->exact);
    mem_free(exam->reference);
}

/* ---- an algorithm ---- */

static struct cublaslt_product product_of(const struct exam *exam, size_t size, size_t place)
{
    const struct device_shape *shape = exam->shape;
    return (struct cublaslt_product){.type = shape->type,
                                     .rows = shape->rows,
                                     .columns = shape->columns,
                                     .tokens = device_size(size),
                                     .weights = exam->weights,
                                     .x = exam->x + place * shape->columns,
                                     .y = exam->y};
}

/* Into y, which is spoiled first so that an earlier result can't pass for this one. */
static bool run(struct exam *exam, const struct device_algorithm *algorithm, size_t size, size_t place)
{
    const struct cublaslt_product product = product_of(exam, size, place);
    if (!check(exam,
               cudaMemsetAsync(exam->y, 0xff, product.tokens * product.rows * sizeof(float), exam->ranks.stream))) {
        return false;
    }
    if (cublaslt_multiply(exam->library, &product, algorithm) == NULL) {
        return true;
    }
    (void)cudaGetLastError(); /* a refused launch leaves the device usable */
    return false;
}

static bool gives_reference(struct exam *exam, const struct device_algorithm *algorithm, size_t size)
{
    uint32_t differs = 0;
    bool good = copy(exam, exam->differs, &differs, sizeof(differs), cudaMemcpyHostToDevice);
    for (size_t place = 0; place <= SHIFT && good; place += SHIFT) {
        good = run(exam, algorithm, size, place);
        kernels_compare(exam->ranks.stream, &(struct kernels_compare){.got = exam->y,
                                                                      .want = exam->want,
                                                                      .which = exam->which + place,
                                                                      .rows = exam->shape->rows,
                                                                      .tokens = device_size(size),
                                                                      .differs = exam->differs});
    }
    return good && copy(exam, &differs, exam->differs, sizeof(differs), cudaMemcpyDeviceToHost) && differs == 0;
}

/* Each addition may be off by the last place of the largest result: tensor cores truncate. Sums in half precision and
 * missing terms exceed that. */
static bool is_near_exact(const struct exam *exam)
{
    const size_t count = DISTINCT * exam->shape->rows;
    float largest = 0;
    for (size_t i = 0; i < count; i++) {
        largest = MAX_OF(largest, fabsf(exam->exact[i]));
    }
    const float bound = largest * 0x1p-23F * (float)exam->shape->columns;
    for (size_t i = 0; i < count; i++) {
        if (!(fabsf(exam->reference[i] - exam->exact[i]) <= bound)) {
            return false;
        }
    }
    return largest > 0;
}

/* Seconds for one product. */
static double measure(struct exam *exam, const struct device_algorithm *algorithm, size_t size)
{
    const struct cublaslt_product product = product_of(exam, size, 0);
    for (unsigned repeats = 1;; repeats *= 4) {
        const double begin_s = cuda_ranks_now_s();
        for (unsigned i = 0; i < repeats; i++) {
            (void)cublaslt_multiply(exam->library, &product, algorithm);
        }
        (void)check(exam, cudaStreamSynchronize(exam->ranks.stream));
        const double took_s = cuda_ranks_now_s() - begin_s;
        if (took_s >= timed_s || repeats >= REPEATS_MAX) {
            return took_s / repeats;
        }
    }
}

/* ---- the rungs ---- */

/* NULL, or why there is none. */
static const char *find_reference(struct exam *exam, struct device_algorithm *out)
{
    const struct cublaslt_product product = product_of(exam, DEVICE_SIZE_FIXED, 0);
    const size_t bytes = DISTINCT * product.rows * sizeof(float);
    struct device_algorithm candidates[CANDIDATES_MAX];
    const size_t count = cublaslt_algorithms(exam->library, &product, candidates, CANDIDATES_MAX);
    const char *why = "cuBLASLt has no algorithm that sums in one piece";
    for (size_t i = 0; i < count && is_well(exam); i++) {
        if (!run(exam, &candidates[i], DEVICE_SIZE_FIXED, 0) ||
            !copy(exam, exam->reference, exam->y, bytes, cudaMemcpyDeviceToHost) ||
            !copy(exam, exam->want, exam->y, bytes, cudaMemcpyDeviceToDevice)) {
            why = "cuBLASLt refuses its own algorithms";
        } else if (!is_near_exact(exam)) {
            why = "cuBLASLt's results are wrong";
        } else if (!gives_reference(exam, &candidates[i], DEVICE_SIZE_FIXED)) {
            why = "a row's bits depend on its place in the batch";
        } else {
            exam->hash = hash_xx64(exam->reference, bytes, exam->hash);
            *out = candidates[i];
            return NULL;
        }
    }
    return why;
}

/* False: no algorithm gives the reference's bits at this size. */
static bool find_fastest(struct exam *exam, const struct device_algorithm *reference, size_t size)
{
    const struct cublaslt_product product = product_of(exam, size, 0);
    struct device_shape *shape = exam->shape;
    struct device_algorithm candidates[CANDIDATES_MAX + 1];
    size_t count = cublaslt_algorithms(exam->library, &product, candidates, CANDIDATES_MAX);
    bool found = false;
    if (size != DEVICE_SIZE_FIXED && cublaslt_takes(exam->library, &product, reference)) {
        candidates[count++] = *reference;
    }
    for (size_t i = 0; i < count && is_well(exam); i++) {
        if (!gives_reference(exam, &candidates[i], size)) {
            continue;
        }
        const double seconds = measure(exam, &candidates[i], size);
        if (!found || seconds < shape->seconds[size]) {
            shape->algorithm[size] = candidates[i];
            shape->seconds[size] = seconds;
        }
        found = true;
    }
    return found;
}

static void step_down(struct device_products *products, enum device_rung rung, const struct device_shape *shape,
                      const char *why)
{
    if (rung < products->rung) {
        products->rung = rung;
        (void)snprintf(products->why, sizeof(products->why), "%s, for %s weights of %zu x %zu", why,
                       shape->type == MODEL_BF16 ? "BF16" : "F16", shape->rows, shape->columns);
    }
}

static void examine(struct exam *exam, struct device_products *products, struct device_shape *shape)
{
    struct device_algorithm reference;
    if (shape->columns % 8 != 0) {
        step_down(products, DEVICE_RUNG_EXACT, shape, "tensor cores need a multiple of 8 columns");
        return;
    }
    const char *why = open_shape(exam, shape) ? find_reference(exam, &reference) : "the device failed";
    if (why != NULL) {
        step_down(products, DEVICE_RUNG_EXACT, shape, why);
    } else if (!find_fastest(exam, &reference, DEVICE_SIZE_FIXED)) {
        step_down(products, DEVICE_RUNG_EXACT, shape, "a repeated product gives other bits");
    }
    for (size_t size = 0; size <= exam->size_last && products->rung == DEVICE_RUNG_TUNED; size++) {
        if (size != DEVICE_SIZE_FIXED && !find_fastest(exam, &reference, size)) {
            step_down(products, DEVICE_RUNG_FIXED, shape, "no algorithm gives the same bits at every batch size");
        }
    }
    close_shape(exam);
}

enum status fast_choose(unsigned index, struct device_products *products, struct error *error)
{
    struct exam exam = {0};
    struct error missing = {0};
    void *workspace = NULL;
    products->rung = DEVICE_RUNG_EXACT;
    if (cuda_ranks_prepare(&exam.ranks, (int)index, 0) &&
        check(&exam, cudaMalloc(&workspace, CUBLASLT_WORKSPACE_BYTES)) &&
        cublaslt_open(exam.ranks.stream, workspace, &exam.library, &missing) == STATUS_OK) {
        products->rung = DEVICE_RUNG_TUNED;
        products->version = cublaslt_version(exam.library);
    }
    (void)snprintf(products->why, sizeof(products->why), "%.*s", (int)sizeof(products->why) - 1, missing.text);
    for (size_t i = 0; i < products->shapes_count && products->rung != DEVICE_RUNG_EXACT; i++) {
        examine(&exam, products, &products->shapes[i]);
    }
    products->hash = exam.hash;
    const enum status status = is_well(&exam) ? STATUS_OK : error_set(error, STATUS_IO, "CUDA: %s.", exam.ranks.error);
    cublaslt_close(exam.library);
    (void)cudaFree(workspace);
    cuda_ranks_close(&exam.ranks);
    return status;
}
