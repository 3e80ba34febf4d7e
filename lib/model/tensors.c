/* tensors: see tensors.h. Which tensors there are, under which names and in which shape, is in model/roles. */
#include "model/tensors.h"

#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "model/encoder.h"
#include "model/layouts.h"
#include "model/owner.h"

void tensors_init(struct tensors *tensors, struct arena *arena)
{
    *tensors = (struct tensors){.arena = arena};
    map_init(&tensors->by_name, TENSORS_MAX);
    tensors->last = &tensors->first;
}

void tensors_free(struct tensors *tensors)
{
    map_free(&tensors->by_name);
}

/* Bytes of a matrix, or false when a factor or the product is out of bounds. */
static bool size_of(const struct model_tensor *tensor, uint64_t *bytes)
{
    uint64_t block = model_type_block(tensor->type), blocks;
    if (tensor->columns % block != 0)
        return false;
    return !__builtin_mul_overflow((uint64_t)tensor->rows, tensor->columns / block, &blocks) &&
           !__builtin_mul_overflow(blocks, (uint64_t)model_type_block_bytes(tensor->type), bytes);
}

static enum status claim_shape(const struct tensors_claim *claim, struct model_tensor *tensor, struct error *error)
{
    int name_length = (int)MIN_OF(claim->name.length, (size_t)128);
    const char *name = (const char *)claim->name.data;
    if (claim->dims < 1 || claim->dims > 3)
        return error_set(error, STATUS_UNSUPPORTED, "tensor %.*s has %zu dimensions; at most 3 are supported",
                         name_length, name, claim->dims);
    uint64_t rows = claim->dims >= 2 ? claim->shape[claim->dims - 2] : 1;
    if (claim->dims == 3 && __builtin_mul_overflow(rows, claim->shape[0], &rows))
        rows = UINT64_MAX; /* no file holds that */
    uint64_t columns = claim->shape[claim->dims - 1];
    if (rows == 0 || columns == 0)
        return error_set(error, STATUS_INVALID, "tensor %.*s is empty", name_length, name);
    if (columns % model_type_block(claim->type) != 0)
        return error_set(error, STATUS_INVALID, "tensor %.*s: %s needs columns in multiples of %zu, the file has %llu",
                         name_length, name, model_type_name(claim->type), model_type_block(claim->type),
                         (unsigned long long)columns);
    tensor->type = claim->type;
    tensor->rows = rows;
    tensor->columns = columns;
    return STATUS_OK;
}

static enum status add_entry(struct tensors *tensors, struct tensors_entry *entry, struct error *error)
{
    const struct bytes name = bytes_of_text(entry->name);
    if (map_get(&tensors->by_name, name) != NULL)
        return error_set(error, STATUS_INVALID, "tensor %.128s appears twice", entry->name);
    if (map_put(&tensors->by_name, name, entry) != STATUS_OK)
        return error_set(error, STATUS_LIMIT, "more than %d tensors", TENSORS_MAX);
    *tensors->last = entry;
    tensors->last = &entry->next;
    tensors->count++;
    return STATUS_OK;
}

enum status tensors_add(struct tensors *tensors, const struct tensors_claim *claim, struct bytes data, uint64_t *bytes,
                        struct error *error)
{
    int name_length = (int)MIN_OF(claim->name.length, (size_t)128);
    const char *name = (const char *)claim->name.data;
    struct model_tensor tensor = {0};
    enum status status = claim_shape(claim, &tensor, error);
    if (status != STATUS_OK)
        return status;
    if (!size_of(&tensor, bytes) || claim->offset > data.length || *bytes > data.length - claim->offset)
        return error_set(error, STATUS_INVALID,
                         "tensor %.*s ends outside the file (offset %llu, %zu bytes of weights): the file is truncated "
                         "or damaged, fetch it again",
                         name_length, name, (unsigned long long)claim->offset, data.length);
    tensor.data = data.data + claim->offset;
    struct tensors_entry *entry = arena_alloc(tensors->arena, sizeof *entry);
    char *name_copy = arena_strndup(tensors->arena, name, claim->name.length);
    if (entry == NULL || name_copy == NULL)
        return desc_no_memory(error);
    *entry = (struct tensors_entry){.name = name_copy,
                                    .file = claim->file,
                                    .tensor = tensor,
                                    .dims = claim->dims,
                                    .depth = claim->dims == 3 ? claim->shape[0] : 1,
                                    .bytes = *bytes};
    return add_entry(tensors, entry, error);
}

enum status tensors_join(struct tensors *into, struct tensors *from, struct error *error)
{
    enum status status = STATUS_OK;
    for (struct tensors_entry *entry = from->first, *next; entry != NULL && status == STATUS_OK; entry = next) {
        next = entry->next;
        entry->next = NULL;
        status = add_entry(into, entry, error);
    }
    return status;
}

struct tensors_entry *tensors_find(const struct tensors *tensors, const char *name)
{
    return map_get(&tensors->by_name, bytes_of_text(name));
}

enum status tensors_missing(const char *name, struct error *error)
{
    return error_set(error, STATUS_INVALID, "tensor %s is missing: the model is incomplete, fetch it again", name);
}

static const char *shape_text(size_t dims, size_t depth, size_t rows, size_t columns, char out[72])
{
    if (dims == 3)
        snprintf(out, 72, "[%zu, %zu, %zu]", depth, rows, columns);
    else
        snprintf(out, 72, "[%zu, %zu]", rows, columns);
    return out;
}

enum status tensors_use(struct tensors_entry *entry, size_t dims, size_t depth, size_t rows, size_t columns,
                        struct model_desc *desc, struct error *error)
{
    const struct model_tensor *tensor = &entry->tensor;
    char has[72], wants[72];
    if (entry->dims != dims || entry->depth != depth || tensor->rows != depth * rows || tensor->columns != columns)
        return error_set(error, STATUS_INVALID,
                         "tensor %s is %s, but the hyper-parameters require %s: file and configuration don't match",
                         entry->name,
                         shape_text(entry->dims, entry->depth, tensor->rows / entry->depth, tensor->columns, has),
                         shape_text(dims, depth, rows, columns, wants));
    desc->weights_bytes += entry->used ? 0 : entry->bytes;
    entry->used = true;
    return STATUS_OK;
}

enum status tensors_take(struct tensors *tensors, const struct model_role_row *row, const char *name,
                         struct model_desc *desc, struct model_tensor *into, struct error *error)
{
    struct tensors_entry *entry = tensors_find(tensors, name);
    if (entry == NULL)
        return row->optional ? STATUS_OK : tensors_missing(name, error);
    const size_t rows = row->rows == DIM_ANY ? entry->tensor.rows : model_dim(desc, row->rows);
    enum status status =
        tensors_use(entry, row->rows == DIM_ONE ? 1 : 2, 1, rows, model_dim(desc, row->columns), desc, error);
    if (status == STATUS_OK && row->rows == DIM_ONE)
        status = tensors_check_floats(entry, error);
    if (status == STATUS_OK)
        *into = entry->tensor;
    return status;
}

enum status tensors_check_floats(const struct tensors_entry *entry, struct error *error)
{
    if (model_type_block(entry->tensor.type) != 1)
        return error_set(error, STATUS_UNSUPPORTED, "tensor %s is a vector in %s; F32, F16 and BF16 are supported",
                         entry->name, model_type_name(entry->tensor.type));
    return STATUS_OK;
}

static bool harmless(const char *name)
{
    /* Old exports carry the rotary frequencies, which follow from the configuration. */
    static const char suffix[] = "rotary_emb.inv_freq";
    size_t length = strlen(name);
    return length >= sizeof suffix - 1 && memcmp(name + length - (sizeof suffix - 1), suffix, sizeof suffix - 1) == 0;
}

static int compare_places(const void *a, const void *b)
{
    const struct tensors_entry *one = *(const struct tensors_entry *const *)a;
    const struct tensors_entry *other = *(const struct tensors_entry *const *)b;
    return (one->tensor.data > other->tensor.data) - (one->tensor.data < other->tensor.data);
}

/* No byte belongs to two tensors; so all of them together are no larger than the files. */
static enum status check_overlap(const struct tensors *tensors, struct error *error)
{
    const struct tensors_entry **sorted = mem_alloc_array(tensors->count, sizeof *sorted);
    enum status status = STATUS_OK;
    size_t count = 0;
    for (const struct tensors_entry *entry = tensors->first; entry != NULL; entry = entry->next)
        sorted[count++] = entry;
    qsort(sorted, count, sizeof *sorted, compare_places);
    for (size_t i = 1; i < count && status == STATUS_OK; i++) {
        if (sorted[i - 1]->tensor.data + sorted[i - 1]->bytes > sorted[i]->tensor.data)
            status = error_set(error, STATUS_INVALID, "tensors %.128s and %.128s overlap in the file",
                               sorted[i - 1]->name, sorted[i]->name);
    }
    mem_free(sorted);
    return status;
}

enum status tensors_bind(struct tensors *tensors, enum tensors_dialect dialect, struct model_desc *desc,
                         struct error *error)
{
    enum status status = check_overlap(tensors, error);
    if (status == STATUS_OK)
        status = (desc->encoder ? encoder_bind : layouts_bind)(tensors, dialect, desc, error);
    for (struct tensors_entry *entry = tensors->first; entry != NULL && status == STATUS_OK; entry = entry->next) {
        if (!entry->used && !harmless(entry->name))
            status = error_set(error, STATUS_UNSUPPORTED,
                               "tensor %.128s is not part of the %s architecture as shoal runs it", entry->name,
                               desc->architecture);
    }
    return status;
}
