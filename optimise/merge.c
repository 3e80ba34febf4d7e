/* merge: see merge.h. */
#include "optimise/merge.h"

#include "base/check.h"
#include "base/crypto.h"
#include "base/mem.h"
#include "model/features.h"
#include "model/roles.h"
#include "optimise/lora.h"
#include "optimise/rounding.h"
#include "worker/engine/compute/cpu/cpu.h"

/* scale · B, with its rows in the base's order. mem_free. */
static struct matrix read_b(const struct model_desc *base, enum model_rope_layout layout,
                            const struct adapter_product *product)
{
    const bool is_rotated = model_role(product->role)->rotated;
    const size_t rows = product->b.rows, rank = product->b.columns;
    struct model_desc own = *base;
    own.rope_layout = layout;
    float *halves = mem_new_array(float, rows *rank);
    const struct matrix b = matrix_of(mem_new_array(float, rows *rank), rows, rank);
    for (size_t row = 0; row < rows; row++) {
        rounding_read_row(&product->b, row, halves + (is_rotated ? lora_row_in_halves(&own, row) : row) * rank);
    }
    for (size_t row = 0; row < rows; row++) {
        for (size_t i = 0; i < rank; i++) {
            matrix_row(b, row)[i] =
                product->scale * halves[(is_rotated ? lora_row_in_halves(base, row) : row) * rank + i];
        }
    }
    mem_free(halves);
    return b;
}

static struct matrix read_rows(const struct model_tensor *tensor, float *out)
{
    for (size_t row = 0; row < tensor->rows; row++) {
        rounding_read_row(tensor, row, out + row * tensor->columns);
    }
    return matrix_of(out, tensor->rows, tensor->columns);
}

enum status merge_init(struct merge *merge, const struct model_desc *base, const struct adapter *adapter,
                       struct error *error)
{
    struct matrix_scratch scratch = {0};
    size_t count = 0;
    *merge = (struct merge){0};
    const char *feature = model_feature_beyond(base, 0);
    if (feature != NULL) {
        return error_set(error, STATUS_UNSUPPORTED,
                         "%s has %s, so no adapter can be merged into it; serve the adapter beside it", base->path,
                         feature);
    }
    const struct adapter_fit *fit = &merge->fit;
    enum status status = adapter_fit(adapter, base, &merge->fit, error);
    if (status != STATUS_OK || (status = cpu_backend(NULL, &scratch.backend, error)) != STATUS_OK) {
        return status;
    }
    for (size_t i = 0; i < fit->count; i++) {
        count += fit->products[i].b.rows * fit->products[i].a.columns;
    }
    if ((merge->weights = mem_try_alloc_array(count, sizeof(float))) == NULL) {
        return error_set(error, STATUS_NO_MEMORY, "not enough memory to merge the adapter: it takes %.1f GB",
                         (double)count * sizeof(float) / 1e9);
    }
    merge->desc = *base;
    merge->desc.layer = mem_dup(base->layer, base->layers * sizeof(struct model_layer));
    const struct bytes parts[] = {bytes_of(base->hash, sizeof(base->hash)),
                                  bytes_of(adapter->digest, sizeof(adapter->digest))};
    crypto_blake2b(merge->desc.hash, (struct bytes){0}, parts, COUNT_OF(parts));
    float *next = merge->weights;
    for (const struct adapter_product *product = fit->products; product < fit->products + fit->count; product++) {
        struct model_tensor *tensor = &merge->desc.layer[product->layer].tensor[product->role];
        const struct matrix a = read_rows(&product->a, mem_new_array(float, product->a.rows * product->a.columns));
        const struct matrix b = read_b(base, fit->rope_layout, product);
        matrix_multiply(&scratch, read_rows(tensor, next), MATRIX_ADD, b, a);
        *tensor = (struct model_tensor){
            .data = (const uint8_t *)next, .type = MODEL_F32, .rows = tensor->rows, .columns = tensor->columns};
        next += tensor->rows * tensor->columns;
        mem_free(a.data);
        mem_free(b.data);
        model_release(base, NULL, 0);
    }
    matrix_scratch_free(&scratch);
    return STATUS_OK;
}

void merge_free(struct merge *merge)
{
    mem_free(merge->desc.layer);
    mem_free(merge->weights);
    adapter_fit_free(&merge->fit);
    *merge = (struct merge){0};
}
