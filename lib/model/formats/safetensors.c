/* safetensors: see safetensors.h. */
#include "model/formats/safetensors.h"

#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/file.h"
#include "base/input/input.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "model/folder.h"
#include "model/formats/quantized.h"
#include "model/owner.h"
#include "model/text_part.h"

/* The claim has its name and shape. */
static enum status type_of(const struct json *value, struct tensors_claim *claim, struct error *error)
{
    static const struct {
        const char *name;
        enum model_type type;
    } types[] = {{"F32", MODEL_F32}, {"F16", MODEL_F16}, {"BF16", MODEL_BF16}, {"F8_E4M3", MODEL_FP8}};
    for (size_t i = 0; i < COUNT_OF(types); i++) {
        if (json_is_string(value, types[i].name)) {
            claim->type = types[i].type;
            return STATUS_OK;
        }
    }
    if (json_is_string(value, "U8") && quantized_claim_bytes(claim))
        return STATUS_OK;
    return error_set(error, STATUS_UNSUPPORTED,
                     "tensor %.128s has dtype %.32s; F32, F16, BF16 and F8_E4M3 are supported",
                     (const char *)claim->name.data, json_kind(value) == JSON_STRING ? json_text(value) : "(none)");
}

static enum status damaged(struct bytes name, const char *what, struct error *error)
{
    return error_set(error, STATUS_INVALID, "tensor %.128s: %s", (const char *)name.data, what);
}

/* {"dtype": "F16", "shape": [64, 32], "data_offsets": [0, 4096]} */
static enum status read_entry(struct bytes name, const struct json *entry, struct bytes data, struct tensors *into,
                              const char *file, struct error *error)
{
    struct tensors_claim claim = {.name = name, .file = file};
    const struct json *dtype = json_get(entry, "dtype");
    if (json_kind(dtype) != JSON_STRING)
        return type_of(dtype, &claim, error);
    const struct json *shape = json_get(entry, "shape"), *offsets = json_get(entry, "data_offsets");
    claim.dims = json_count(shape);
    if (json_kind(shape) != JSON_ARRAY || claim.dims > TENSORS_DIMS_MAX)
        return damaged(name, "its shape is not a list of up to 4 numbers", error);
    for (size_t i = 0; i < claim.dims; i++) {
        int64_t size = json_integer(json_at(shape, i), -1);
        if (size < 0)
            return damaged(name, "its shape has an entry that is not a valid size", error);
        claim.shape[i] = (uint64_t)size;
    }
    if (claim.dims == 0) /* a scalar */
        claim.shape[claim.dims++] = 1;
    enum status status = type_of(dtype, &claim, error);
    if (status != STATUS_OK)
        return status;
    int64_t begin = json_integer(json_at(offsets, 0), -1), end = json_integer(json_at(offsets, 1), -1);
    if (json_kind(offsets) != JSON_ARRAY || json_count(offsets) != 2 || begin < 0 || end < begin)
        return damaged(name, "its data_offsets are not a start and an end", error);
    claim.offset = (uint64_t)begin;
    uint64_t bytes = 0;
    status = tensors_add(into, &claim, data, &bytes, error);
    if (status == STATUS_OK && bytes != (uint64_t)(end - begin))
        return damaged(name, "its data_offsets don't match its dtype and shape", error);
    return status;
}

/* Positions as numbers, which old exports of encoders carry: no weights. */
static bool is_count(struct bytes name)
{
    static const char ending[] = "embeddings.position_ids";
    const size_t length = sizeof ending - 1;
    return name.length >= length && memcmp(name.data + name.length - length, ending, length) == 0;
}

static enum status read_header(const struct json *header, struct bytes data, const char *name, struct tensors *into,
                               struct error *error)
{
    if (json_kind(header) != JSON_OBJECT)
        return error_set(error, STATUS_INVALID, "the header is not a JSON object");
    void *iterator = NULL;
    struct bytes key;
    const struct json *entry;
    while (json_next(header, &iterator, &key, &entry)) {
        char buffer[TEXT_PART_NAME_MAX];
        const struct bytes known = text_part_name(key, buffer);
        if (known.length == 0 || bytes_equal(key, BYTES_LITERAL("__metadata__")) || is_count(key))
            continue;
        enum status status = read_entry(known, entry, data, into, name, error);
        if (status != STATUS_OK)
            return status;
    }
    return STATUS_OK;
}

/* *header: json_free. The weights begin at *data_at. */
static enum status parse_header(struct bytes file, const char *name, struct json **header, size_t *data_at,
                                struct error *error)
{
    struct cursor cursor = cursor_of(file);
    uint64_t length = cursor_u64le(&cursor);
    if (model_folder_check_lfs(name, file, error) != STATUS_OK)
        return STATUS_INVALID;
    if (!cursor.bad && length > SAFETENSORS_HEADER_MAX)
        return error_set(error, STATUS_INVALID, "%s is not a safetensors file: it has no valid header", name);
    struct bytes text = cursor_take(&cursor, length);
    if (cursor.bad)
        return error_set(error, STATUS_INVALID, "%s ends inside its header: it is truncated, fetch it again", name);
    *data_at = cursor.at;
    const enum status status = json_parse(text, header, error);
    if (status != STATUS_OK)
        error_prefix(error, "%s", name);
    return status;
}

enum status safetensors_read(struct bytes file, const char *name, struct tensors *into, struct error *error)
{
    struct json *header = NULL;
    size_t at = 0;
    enum status status = parse_header(file, name, &header, &at, error);
    if (status == STATUS_OK &&
        (status = read_header(header, bytes_of(file.data + at, file.length - at), name, into, error)) != STATUS_OK)
        error_prefix(error, "%s", name);
    json_free(header);
    return status;
}

enum status safetensors_check_size(struct bytes begin, uint64_t size, const char *name, struct error *error)
{
    struct json *header = NULL;
    const struct json *entry;
    size_t data_at = 0;
    int64_t end = 0;
    const enum status status = parse_header(begin, name, &header, &data_at, error);
    for (void *at = NULL; json_next(header, &at, NULL, &entry);)
        end = MAX_OF(end, json_integer(json_at(json_get(entry, "data_offsets"), 1), 0));
    json_free(header);
    if (status != STATUS_OK || (uint64_t)end + data_at <= size)
        return status;
    return error_set(error, STATUS_INVALID, "%s has %llu of %llu bytes: it is truncated, fetch it again", name,
                     (unsigned long long)size, (unsigned long long)end + data_at);
}

static enum status load_file(const char *folder, const char *name, struct model_desc *desc, struct tensors *into,
                             struct error *error)
{
    char *path = file_join(folder, name);
    const char *kept = desc_text(desc, bytes_of_text(name));
    struct bytes bytes;
    enum status status = kept == NULL ? desc_no_memory(error) : desc_map(desc, path, &bytes, error);
    if (status == STATUS_OK)
        status = safetensors_read(bytes, kept, into, error);
    else if (status == STATUS_NOT_FOUND)
        error_set(error, status, "%s is missing: the model is incomplete, fetch it again", path);
    mem_free(path);
    return status;
}

static bool plain_name(const char *name)
{
    return name != NULL && name[0] != '\0' && name[0] != '.' && strchr(name, '/') == NULL && strlen(name) < 256;
}

static int compare_names(const void *a, const void *b)
{
    return strcmp(*(const char *const *)a, *(const char *const *)b);
}

/* Loads every file that the map names, once, in the order of their names. */
static enum status load_shards(const char *folder, const struct json *map, struct model_desc *desc,
                               struct tensors *into, struct error *error)
{
    size_t count = json_count(map), shards = 0;
    const char **names = mem_alloc_array(count, sizeof *names);
    void *iterator = NULL;
    const struct json *value;
    enum status status = STATUS_OK;
    for (size_t i = 0; json_next(map, &iterator, NULL, &value) && status == STATUS_OK; i++) {
        names[i] = json_text(value);
        if (!plain_name(names[i]))
            status = error_set(error, STATUS_INVALID, "the index lists a file outside the folder");
    }
    if (status == STATUS_OK)
        qsort(names, count, sizeof *names, compare_names);
    for (size_t i = 0; i < count && status == STATUS_OK; i++) {
        if (i > 0 && strcmp(names[i], names[i - 1]) == 0)
            continue;
        if (++shards > SAFETENSORS_SHARDS_MAX)
            status = error_set(error, STATUS_LIMIT, "more than %d shards", SAFETENSORS_SHARDS_MAX);
        else
            status = load_file(folder, names[i], desc, into, error);
    }
    mem_free(names);
    return status;
}

/* Each tensor of the index must be in the file that the index names. */
static enum status check_places(const struct json *map, const struct tensors *tensors, struct error *error)
{
    void *iterator = NULL;
    struct bytes key;
    const struct json *value;
    while (json_next(map, &iterator, &key, &value)) {
        char buffer[TEXT_PART_NAME_MAX];
        const struct bytes known = text_part_name(key, buffer);
        if (known.length == 0 || is_count(key))
            continue;
        const struct tensors_entry *entry = map_get(&tensors->by_name, known);
        if (entry == NULL || strcmp(entry->file, json_text(value)) != 0)
            return error_set(error, STATUS_INVALID,
                             "tensor %.128s is not in %.128s, where the index has it: the "
                             "model is incomplete or mixed, fetch it again",
                             (const char *)key.data, json_text(value));
    }
    return STATUS_OK;
}

static enum status load_index(const char *folder, struct model_desc *desc, struct tensors *into, struct error *error)
{
    struct buf text;
    struct json *index = NULL;
    buf_init(&text, SAFETENSORS_HEADER_MAX);
    enum status status =
        model_folder_read(folder, "model.safetensors.index.json", SAFETENSORS_HEADER_MAX, &text, error);
    if (status == STATUS_OK)
        status = input_json(buf_bytes(&text), &index, error);
    const struct json *map = json_get(index, "weight_map");
    if (status == STATUS_OK && (json_kind(map) != JSON_OBJECT || json_count(map) == 0 || json_count(map) > TENSORS_MAX))
        status = error_set(error, STATUS_INVALID, "weight_map is missing, empty or too long");
    if (status == STATUS_OK)
        status = load_shards(folder, map, desc, into, error);
    if (status == STATUS_OK)
        status = check_places(map, into, error);
    if (status != STATUS_OK)
        error_prefix(error, "model.safetensors.index.json");
    json_free(index);
    buf_free(&text);
    return status;
}

enum status safetensors_load(const char *folder, struct model_desc *desc, struct tensors *into, struct error *error)
{
    char *single = file_join(folder, "model.safetensors");
    char *index = file_join(folder, "model.safetensors.index.json");
    enum status status;
    if (file_exists(single))
        status = load_file(folder, "model.safetensors", desc, into, error);
    else if (file_exists(index))
        status = load_index(folder, desc, into, error);
    else
        status =
            error_set(error, STATUS_NOT_FOUND,
                      "the folder has no weights: found neither model.safetensors nor model.safetensors.index.json");
    mem_free(single);
    mem_free(index);
    return status;
}
