/* cuda/fast: see fast.h. */
#include "worker/engine/compute/cuda/fast.h"

#include <stdio.h>

#include "base/check.h"
#include "worker/engine/compute/cuda/kernels_fast.h"

static bool is_fast(const struct fast *fast, const struct backend_matrix *matrix)
{
    return fast->library != NULL && matrix->rows > 0 && device_type_is_half(matrix->type);
}

/* The index of the size for the next call, where so many tokens are left. */
static size_t size_for(const struct device_products *products, size_t tokens)
{
    if (products->rung == DEVICE_RUNG_FIXED) {
        return DEVICE_SIZE_FIXED;
    }
    size_t size = 0;
    while (size + 1 < DEVICE_SIZES && device_size(size) < tokens) {
        size++;
    }
    return size;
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

static bool take_memory(struct fast *fast, const struct device_config *config)
{
    const struct weights_slices *own = &config->slices[config->rank];
    const size_t tokens = device_size(size_for(fast->products, MAX_OF(config->tokens_max, config->slots)));
    const size_t wanted = device_size(size_for(fast->products, config->slots));
    const size_t columns = MAX_OF(MAX_OF(config->hidden, config->ffn), config->q_heads * config->head_dim);
    const size_t heads = (own->q_heads.count + 2 * own->kv_heads.count) * config->head_dim;
    const size_t rows = MAX_OF(MAX_OF(heads, 2 * own->ffn.count), own->hidden.count);
    const size_t padding = (size_t)KERNELS_PRODUCTS_MAX * BACKEND_PACK;
    const size_t floats = MAX_OF(tokens * (rows + padding), wanted * (own->vocab.count + padding));
    const char *what = "allocating memory";
    return cuda_ranks_cuda(fast->ranks, cudaMalloc(&fast->workspace, CUBLASLT_WORKSPACE_BYTES), what) &&
           cuda_ranks_cuda(fast->ranks, cudaMalloc((void **)&fast->x, tokens * columns * sizeof(*fast->x)), what) &&
           cuda_ranks_cuda(fast->ranks, cudaMalloc((void **)&fast->y, floats * sizeof(*fast->y)), what);
}

void fast_open(struct fast *fast, struct cuda_ranks *ranks, const struct device_config *config, uint8_t *slab)
{
    const struct weights *weights = config->weights;
    struct error error;
    *fast = (struct fast){.ranks = ranks, .products = config->products};
    if (fast->products->rung == DEVICE_RUNG_EXACT || !take_memory(fast, config)) {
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
    (void)cudaFree(fast->x);
    (void)cudaFree(fast->y);
}

/* ---- a step ---- */

void fast_embed(const struct fast *fast, const struct backend_matrix *matrix, const uint32_t *ids, size_t tokens,
                float scale, float *x)
{
    (fast->embedding_unpacked ? kernels_embed_unpacked : kernels_embed)(fast->ranks->stream, matrix, ids, tokens, scale,
                                                                        x);
}

/* Queues one product of what is in fast->x; returns the floats that it writes to `y`. */
static size_t multiply(const struct fast *fast, const struct backend_matrix *matrix, size_t size, float *y)
{
    const struct cublaslt_product product = {.type = matrix->type,
                                             .rows = matrix->packs * BACKEND_PACK,
                                             .columns = matrix->columns,
                                             .tokens = device_size(size),
                                             .weights = matrix->data,
                                             .x = fast->x,
                                             .y = y};
    const struct device_shape *shape = device_shape_of(fast->products, product.type, product.rows, product.columns);
    CHECK(shape != NULL);
    const char *why = cublaslt_multiply(fast->library, &product, &shape->algorithm[size]);
    if (why != NULL) {
        fail(fast, "a product of cuBLASLt", why);
    }
    return product.tokens * product.rows;
}

/* Tokens from `first` on, as many as one size holds, of calls that share input and tokens. Returns how many. */
static size_t multiply_some(const struct fast *fast, const struct backend_matmul *calls, size_t calls_count,
                            size_t first)
{
    const size_t size = size_for(fast->products, calls->token_last - first);
    struct kernels_scatter scatter = {.count = calls_count,
                                      .tokens = MIN_OF(calls->token_last - first, device_size(size))};
    float *y = fast->y;
    for (size_t i = 0; i < calls_count; i++) {
        const struct backend_matrix *matrix = calls[i].matrix;
        if (i == 0 || matrix->type != calls[i - 1].matrix->type) {
            kernels_round(fast->ranks->stream, &(struct kernels_round){.type = matrix->type,
                                                                       .x = calls->x + first * calls->x_stride,
                                                                       .x_stride = calls->x_stride,
                                                                       .columns = matrix->columns,
                                                                       .tokens = scatter.tokens,
                                                                       .padded = device_size(size),
                                                                       .out = fast->x});
        }
        scatter.result[i] = (struct kernels_result){.from = y,
                                                    .to = calls[i].y + first * calls[i].y_stride,
                                                    .from_stride = matrix->packs * BACKEND_PACK,
                                                    .to_stride = calls[i].y_stride,
                                                    .rows = matrix->rows,
                                                    .add = calls[i].add};
        y += multiply(fast, matrix, size, y);
    }
    kernels_scatter(fast->ranks->stream, &scatter);
    return scatter.tokens;
}

void fast_multiply(const struct fast *fast, const struct backend_matmul *calls, size_t calls_count)
{
    struct backend_matmul exact[KERNELS_PRODUCTS_MAX], ours[KERNELS_PRODUCTS_MAX];
    size_t exact_count = 0, ours_count = 0;
    CHECK(calls_count <= KERNELS_PRODUCTS_MAX);
    for (size_t i = 0; i < calls_count; i++) {
        *(is_fast(fast, calls[i].matrix) ? &ours[ours_count++] : &exact[exact_count++]) = calls[i];
    }
    if (exact_count > 0) {
        kernels_multiply(fast->ranks->stream, exact, exact_count);
    }
    for (size_t token = calls->token_first; ours_count > 0 && token < calls->token_last;) {
        token += multiply_some(fast, ours, ours_count, token);
    }
}
