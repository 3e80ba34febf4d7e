/* adapter_fit: an adapter's modules as products of one base; see adapter.h.
 *
 * The rows of B are the rows of the adapted matrix, so B is cut as model/layouts cuts that, and its parts share A. */
#include "model/formats/adapter.h"

#include <math.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"
#include "model/family.h"
#include "model/layouts.h"
#include "model/view.h"

struct fitting {
    const struct adapter *adapter;
    const struct model_desc *base;
    struct adapter_fit *fit;
    struct error *error;
};

/* Folders and GGUFs order a recurrent layer's value heads differently (model_key_head). The tensor, which has `lines`
 * rounds of all heads, becomes a copy in the base's order. */
static enum status reorder_heads(const struct fitting *fitting, struct model_tensor *tensor, size_t lines)
{
    const struct model_recurrent *shape = &fitting->base->recurrent;
    const size_t heads = shape->value_heads, width = shape->tiled ? shape->key_heads : heads / shape->key_heads;
    const size_t bytes = model_tensor_bytes(tensor) / lines / heads;
    uint8_t *copy = arena_alloc(&fitting->fit->copies, model_tensor_bytes(tensor));
    if (copy == NULL)
        return error_set(fitting->error, STATUS_NO_MEMORY, "not enough memory for the adapter");
    for (size_t i = 0; i < lines * heads; i++) {
        const size_t head = i % heads, source = head % width * (heads / width) + head / width;
        memcpy(copy + i * bytes, tensor->data + (i - head + source) * bytes, bytes);
    }
    tensor->data = copy;
    return STATUS_OK;
}

static enum status add_product(const struct fitting *fitting, struct adapter_product product)
{
    const struct model_layer *layer = &fitting->base->layer[product.layer];
    const enum model_dim rows = model_role(product.role)->rows;
    struct adapter_fit *fit = fitting->fit;
    enum status status = STATUS_OK;
    if (layer->mixer == MODEL_RECURRENT && fitting->base->recurrent.tiled != (fitting->adapter->family != NULL)) {
        if (product.role == ROLE_O)
            status = reorder_heads(fitting, &product.a, product.a.rows);
        else if (rows == DIM_DELTA_VALUES || rows == DIM_DELTA_HEADS)
            status = reorder_heads(fitting, &product.b, 1);
    }
    ARRAY_RESERVE(fit->products, fit->capacity, fit->count + 2);
    fit->products[fit->count++] = product;
    if (product.role == ROLE_K && layer->tensor[ROLE_V].data == layer->tensor[ROLE_K].data) {
        product.role = ROLE_V;
        fit->products[fit->count++] = product;
    }
    return status;
}

/* Of one part of the matrix, and one of the experts, heads or layers that it has. */
static struct adapter_product product_of(const struct adapter_module *module, const struct layouts_matrix *matrix,
                                         size_t rank, size_t part, size_t slice)
{
    const bool is_layer = matrix->roles[part] == ROLE_PLE_PROJECT;
    struct model_tensor a = view_rows(&module->a, module->a.rows > rank ? slice * rank : 0, rank), b;
    if (module->b.columns > rank) { /* PEFT's B is [outputs, rank, experts] */
        b = view_columns(&module->b, slice, rank);
        b.column_stride = matrix->slices * model_type_block_bytes(b.type);
    } else {
        b = view_rows(&module->b, slice * matrix->rows, matrix->rows);
    }
    b = view_runs(&b, matrix->first[part], matrix->first[part + 1] - matrix->first[part], matrix->first[matrix->parts]);
    const bool is_transposed = matrix->roles[part] == ROLE_LATENT_K_UP && matrix->parts > 1;
    return (struct adapter_product){
        .layer = is_layer ? slice : module->layer,
        .role = matrix->roles[part],
        .index = is_layer ? 0 : matrix->expert + slice,
        .a = is_transposed ? view_transposed(&b) : a,
        .b = is_transposed ? view_transposed(&a) : b,
        .scale = (float)(module->alpha / (module->is_stabilised ? sqrt((double)rank) : (double)rank))};
}

static enum status fit_module(const struct fitting *fitting, const struct adapter_module *module)
{
    const struct model_desc *base = fitting->base;
    const enum tensors_dialect dialect = fitting->adapter->family != NULL ? TENSORS_GGUF : TENSORS_HF;
    struct layouts_matrix matrix;
    if (module->layer >= base->layers)
        return error_set(fitting->error, STATUS_INVALID,
                         "the adapter is for another model: it has a layer %zu, and %s has %zu", module->layer,
                         base->id, base->layers);
    if (!layouts_find_matrix(base, module->layer, dialect, module->name, &matrix))
        return error_set(fitting->error, STATUS_UNSUPPORTED,
                         "the adapter changes %s in layer %zu, where %s has no such projection", module->name,
                         module->layer, base->id);
    const size_t across = module->is_parameter && model_role(matrix.roles[0])->stack == DIM_EXPERTS ? matrix.slices : 1;
    const size_t rank = module->b.columns / across, rows = matrix.rows * matrix.slices / across;
    if (module->b.rows != rows || module->a.columns != matrix.columns || module->b.columns % across != 0 ||
        (module->a.rows != rank && module->a.rows != rank * matrix.slices))
        return error_set(fitting->error, STATUS_INVALID,
                         "the adapter is for another model: its %s is %zu × %zu, and that of %s is %zu × %zu",
                         module->name, module->b.rows, module->a.columns, base->id, rows, matrix.columns);
    if (rank > ADAPTER_RANK_MAX || (module->rank != 0 && module->rank != rank))
        return error_set(fitting->error, STATUS_INVALID,
                         "the adapter's %s has rank %zu, which is not its r or exceeds %d", module->name, rank,
                         ADAPTER_RANK_MAX);
    enum status status = STATUS_OK;
    for (size_t i = 0; i < matrix.parts * matrix.slices && status == STATUS_OK; i++)
        status = add_product(fitting, product_of(module, &matrix, rank, i / matrix.slices, i % matrix.slices));
    return status;
}

enum status adapter_fit(const struct adapter *adapter, const struct model_desc *base, struct adapter_fit *out,
                        struct error *error)
{
    const struct fitting fitting = {adapter, base, out, error};
    /* Converters leave the rows of latent attention as they are. */
    *out = (struct adapter_fit){.rope_layout = adapter->family != NULL  ? adapter->family->gguf_rows
                                               : base->latent.rank != 0 ? base->rope_layout
                                                                        : MODEL_ROPE_HALVES};
    arena_init(&out->copies, SIZE_MAX);
    if (base->pooling != MODEL_POOLING_NONE)
        return error_set(error, STATUS_UNSUPPORTED, "adapters on embedding models and rerankers are not supported");
    const char *own = base->family->gguf != NULL ? base->family->gguf : "llama";
    if (adapter->family != NULL && strcmp(adapter->family->gguf, own) != 0)
        return error_set(error, STATUS_INVALID, "the adapter is for the architecture %s, and %s is %s",
                         adapter->family->gguf, base->id, own);
    enum status status = STATUS_OK;
    for (size_t i = 0; i < adapter->modules_count && status == STATUS_OK; i++)
        status = fit_module(&fitting, &adapter->modules[i]);
    return status;
}

void adapter_fit_free(struct adapter_fit *fit)
{
    mem_free(fit->products);
    arena_free(&fit->copies);
}

enum status adapter_check(const struct adapter *adapter, const struct model_desc *base, struct error *error)
{
    struct adapter_fit fit;
    const enum status status = adapter_fit(adapter, base, &fit, error);
    adapter_fit_free(&fit);
    return status;
}
