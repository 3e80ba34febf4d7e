/* cuda/fast: see fast.h. */
#include "worker/engine/compute/cuda/fast.h"

#include <stdio.h>

#include "base/check.h"
#include "worker/engine/compute/cuda/kernels_fast.h"

enum model_type fast_input_type(const struct fast *fast, const struct backend_matrix *matrix)
{
    return fast->library != NULL && device_type_is_half(matrix->type) ? matrix->type : MODEL_F32;
}

static bool is_fast(const struct fast *fast, const struct backend_matrix *matrix)
{
    return matrix->rows > 0 && fast_input_type(fast, matrix) != MODEL_F32;
}

/* The index of the size for the next call, where so many tokens are left. */
static size_t size_for(const struct device_products *products, size_t tokens)
{
    return products->rung == DEVICE_RUNG_FIXED ? DEVICE_SIZE_FIXED : device_size_for(tokens);
}

size_t fast_padded(const struct device_products *products, size_t tokens)
{
    size_t padded = products->rung == DEVICE_RUNG_EXACT ? tokens : 0;
    while (padded < tokens) {
        padded += device_size(size_for(products, tokens - padded));
    }
    return padded;
}

static void fail(const struct fast *fast, const char *what, const char *why)
{
    struct cuda_ranks *ranks = fast->ranks;
    if (ranks->error[0] == '\0') {
        (void)snprintf(ranks->error, sizeof(ranks->error), "device %d: %s: %.100s", ranks->device, what, why);
    }
}

/* ---- opening ---- */

/* By way of the workspace, which no product uses yet. */
static void unpack(const struct fast *fast, const struct backend_matrix *matrix, const uint8_t *host_slab,
                   uint8_t *slab)
{
    if (!is_fast(fast, matrix)) {
        return;
    }
    const size_t at_once = CUBLASLT_WORKSPACE_BYTES / matrix->pack_bytes;
    CHECK(at_once > 0);
    for (size_t pack = 0; pack < matrix->packs; pack += at_once) {
        const size_t packs = MIN_OF(at_once, matrix->packs - pack);
        uint8_t *data = slab + (matrix->data - host_slab) + pack * matrix->pack_bytes;
        kernels_unpack(fast->ranks->stream, data, packs, matrix->columns, fast->workspace);
        (void)cuda_ranks_cuda(fast->ranks,
                              cudaMemcpyAsync(data, fast->workspace, packs * matrix->pack_bytes,
                                              cudaMemcpyDeviceToDevice, fast->ranks->stream),
                              "unpacking weights");
    }
}

void fast_open(struct fast *fast, struct cuda_ranks *ranks, const struct device_config *config, uint8_t *slab)
{
    const struct weights *weights = config->weights;
    struct error error;
    *fast = (struct fast){.ranks = ranks, .products = config->products};
    if (fast->products->rung == DEVICE_RUNG_EXACT ||
        !cuda_ranks_cuda(ranks, cudaMalloc(&fast->workspace, CUBLASLT_WORKSPACE_BYTES), "allocating memory")) {
        return;
    }
    if (cublaslt_open(ranks->stream, fast->workspace, &fast->library, &error) != STATUS_OK) {
        fail(fast, "opening", error.text);
        return;
    }
    for (size_t layer = 0; layer < config->layers; layer++) {
        for (enum model_role role = 0; role < ROLE_PLAIN_COUNT; role++) {
            unpack(fast, &weights->layer[layer].matrix[role], weights->slab, slab);
        }
    }
    unpack(fast, &weights->output, weights->slab, slab);
    fast->embedding_unpacked = is_fast(fast, &weights->output) && weights->embedding.data == weights->output.data;
    (void)(cuda_ranks_cuda(ranks, cudaGetLastError(), "unpacking weights") &&
           cuda_ranks_cuda(ranks, cudaStreamSynchronize(ranks->stream), "unpacking weights"));
}

void fast_close(struct fast *fast)
{
    cublaslt_close(fast->library);
    (void)cudaFree(fast->workspace);
}

/* ---- a step ---- */

void fast_embed(const struct fast *fast, const struct backend_matrix *matrix, const uint32_t *ids, size_t tokens,
                float scale, float *x)
{
    (fast->embedding_unpacked ? kernels_embed_unpacked : kernels_embed)(fast->ranks->stream, matrix, ids, tokens, scale,
                                                                        x);
}

/* Multiplies by y.stride rows of weights, from the matrix's first one on. */
static void multiply(const struct fast *fast, const struct fast_input *input, const struct backend_matrix *matrix,
                     struct kernels_floats y)
{
    const struct device_shape *shape = device_shape_of(fast->products, matrix->type, y.stride, matrix->columns);
    const uint16_t *x = matrix->type == MODEL_BF16 ? input->bf16 : input->f16;
    CHECK(shape != NULL && input->tokens <= shape->tokens_max);
    for (size_t token = 0; token < input->tokens;) {
        const size_t size = size_for(fast->products, input->tokens - token);
        const struct cublaslt_product product = {.type = shape->type,
                                                 .rows = shape->rows,
                                                 .columns = shape->columns,
                                                 .tokens = device_size(size),
                                                 .weights = matrix->data,
                                                 .x = x + token * shape->columns,
                                                 .y = y.data + token * y.stride};
        const char *why = cublaslt_multiply(fast->library, &product, &shape->algorithm[size]);
        if (why != NULL) {
            fail(fast, "a product of cuBLASLt", why);
        }
        token += product.tokens;
    }
}

void fast_multiply(const struct fast *fast, const struct fast_input *input, const struct backend_matrix *matrices,
                   size_t count, float *y, struct kernels_floats *results)
{
    struct backend_matmul exact[KERNELS_PRODUCTS_MAX];
    size_t exact_count = 0;
    CHECK(count <= KERNELS_PRODUCTS_MAX);
    for (size_t first = 0, end = 0; first < count; first = end) {
        const struct backend_matrix *matrix = &matrices[first];
        size_t rows = 0;
        do {
            CHECK(matrices[end].data == matrix->data + rows / BACKEND_PACK * matrix->pack_bytes);
            results[end].data = y + rows;
            rows += matrices[end++].packs * BACKEND_PACK;
        } while (end < count && is_fast(fast, matrix) && matrices[end].type == matrix->type);
        for (size_t i = first; i < end; i++) {
            results[i].stride = rows;
        }
        if (is_fast(fast, matrix)) {
            multiply(fast, input, matrix, results[first]);
        } else if (rows > 0) {
            exact[exact_count++] = (struct backend_matmul){.matrix = matrix,
                                                           .act = input->act,
                                                           .x = input->f32,
                                                           .x_stride = matrix->columns,
                                                           .token_last = input->tokens,
                                                           .y = y,
                                                           .y_stride = rows};
        }
        y += fast_padded(fast->products, input->tokens) * rows;
    }
    kernels_multiply(fast->ranks->stream, exact, exact_count);
}
