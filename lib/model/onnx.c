/* onnx: see onnx.h. Field numbers are those of onnx.proto. */
#include "model/onnx.h"

#include <stdio.h>
#include <string.h>
#include <sys/stat.h>

#include "base/check.h"
#include "base/file.h"
#include "model/encoder.h"
#include "model/owner.h"
#include "model/protobuf.h"
#include "model/sample.h"

enum { DEPTH_MAX = 64, PATH_BYTES = 4200, CONTEXT_DEFAULT = 512, CONTEXT_MAX = 1 << 20, HIDDEN_MAX = 1 << 16 };

/* ---- paths -------------------------------------------------------------------------------------------------- */

bool onnx_is_graph(const char *path)
{
    return bytes_ends_with(bytes_of_text(path), BYTES_LITERAL(".onnx"));
}

/* Where the part of a path begins that ends at `end`. */
static const char *part_before(const char *path, const char *end)
{
    while (end > path && end[-1] != '/')
        end--;
    return end;
}

const char *onnx_graph_name(const char *path, bool (*has_file)(const void *context, const char *path),
                            const void *context)
{
    const char *file = part_before(path, path + strlen(path));
    if (file - path < 2)
        return file;
    const char *const starts[2] = {file, part_before(path, file - 1)};
    bool has_config[2];
    for (size_t i = 0; i < 2; i++) {
        char config[PATH_BYTES];
        (void)snprintf(config, sizeof config, "%.*sconfig.json", (int)(starts[i] - path), path);
        has_config[i] = has_file != NULL ? has_file(context, config) : file_exists(config);
    }
    /* Publishers copy config.json into onnx/, but the files that say how to pool stay above it. */
    const bool is_usual = strncmp(starts[1], "onnx/", 5) == 0;
    return starts[has_config[0] == has_config[1] ? is_usual : has_config[1]];
}

/* ---- external data ------------------------------------------------------------------------------------------ */

enum message { MODEL, FUNCTION, GRAPH, NODE, ATTRIBUTE, SPARSE_TENSOR, TENSOR, EXTERNAL_ENTRY };
enum { MODEL_GRAPH = 7, ENTRY_KEY = 1, ENTRY_VALUE = 2 };

/* The fields that lead from a model to its tensors' entries. */
static const struct {
    enum message outer;
    uint32_t number;
    enum message inner;
} nested[] = {
    {MODEL, MODEL_GRAPH, GRAPH},  {MODEL, 25, FUNCTION},
    {FUNCTION, 7, NODE},          {GRAPH, 1, NODE},
    {GRAPH, 5, TENSOR},           {GRAPH, 15, SPARSE_TENSOR},
    {NODE, 5, ATTRIBUTE},         {ATTRIBUTE, 5, TENSOR},
    {ATTRIBUTE, 6, GRAPH},        {ATTRIBUTE, 10, TENSOR},
    {ATTRIBUTE, 11, GRAPH},       {ATTRIBUTE, 22, SPARSE_TENSOR},
    {SPARSE_TENSOR, 1, TENSOR},   {SPARSE_TENSOR, 2, TENSOR},
    {TENSOR, 13, EXTERNAL_ENTRY},
};

static enum status not_a_graph(struct error *error)
{
    return error_set(error, STATUS_INVALID, "not an ONNX graph, or one that is cut short: download or export it again");
}

static bool stays_inside(struct bytes name)
{
    for (size_t i = 0; i < name.length; i++) {
        const bool begins_part = i == 0 || name.data[i - 1] == '/';
        if (name.data[i] < ' ' || (begins_part && (name.data[i] == '.' || name.data[i] == '/')))
            return false;
    }
    return name.length > 0;
}

static enum status add_name(struct bytes name, struct buf *names, struct error *error)
{
    if (bytes_starts_with(name, BYTES_LITERAL("./")))
        name = bytes_of(name.data + 2, name.length - 2);
    if (!stays_inside(name))
        return error_set(error, STATUS_INVALID,
                         "the graph names a data file outside its folder: export it with its data beside it");
    for (size_t at = 0; at < names->length; at += strlen((const char *)names->data + at) + 1) {
        if (bytes_equal(name, bytes_of_text((const char *)names->data + at)))
            return STATUS_OK;
    }
    buf_append(names, name.data, name.length);
    buf_append_u8(names, 0);
    return names->overflow ? error_set(error, STATUS_LIMIT, "the graph has too many data files: export it with one")
                           : STATUS_OK;
}

/* One message that is being read, and what it has shown so far. */
struct level {
    struct cursor cursor;
    enum message message;
    struct bytes key, value;
};

enum status onnx_data_names(struct bytes graph, struct buf *names, struct error *error)
{
    struct level levels[DEPTH_MAX] = {{.cursor = cursor_of(graph), .message = MODEL}};
    bool has_graph = false;
    enum status status = STATUS_OK;
    for (size_t depth = 1; depth > 0 && status == STATUS_OK;) {
        struct level *level = &levels[depth - 1];
        struct protobuf_field field;
        if (!protobuf_next(&level->cursor, &field)) {
            if (level->cursor.bad)
                return not_a_graph(error);
            if (level->message == EXTERNAL_ENTRY && bytes_equal(level->key, BYTES_LITERAL("location")))
                status = add_name(level->value, names, error);
            depth--;
            continue;
        }
        level->key = field.number == ENTRY_KEY ? field.bytes : level->key;
        level->value = field.number == ENTRY_VALUE ? field.bytes : level->value;
        for (size_t i = 0; i < COUNT_OF(nested) && field.bytes.length > 0; i++) {
            if (nested[i].outer != level->message || nested[i].number != field.number)
                continue;
            if (depth == DEPTH_MAX)
                return not_a_graph(error);
            has_graph = has_graph || (depth == 1 && field.number == MODEL_GRAPH);
            levels[depth++] = (struct level){.cursor = cursor_of(field.bytes), .message = nested[i].inner};
        }
    }
    return status == STATUS_OK && !has_graph ? not_a_graph(error) : status;
}

enum status onnx_data_names_at(const char *path, struct buf *names, struct error *error)
{
    struct file_map map;
    enum status status = file_map(path, &map, error);
    if (status != STATUS_OK)
        return status;
    status = onnx_data_names(bytes_of(map.data, map.length), names, error);
    if (status != STATUS_OK)
        error_prefix(error, "%s", path);
    file_unmap(&map);
    return status;
}

static enum status sample_file(const char *path, struct model_desc *desc, struct error *error)
{
    struct stat info;
    if (stat(path, &info) != 0)
        return error_set(error, STATUS_NOT_FOUND, "%s is missing: the graph keeps weights in it", path);
    desc->weights_bytes += (size_t)info.st_size;
    model_sample_files(path, desc->hash);
    return STATUS_OK;
}

enum status onnx_sample(struct model_desc *desc, struct error *error)
{
    const int folder_length = (int)(part_before(desc->path, desc->path + strlen(desc->path)) - desc->path);
    struct buf names;
    buf_init(&names, ONNX_DATA_NAMES_BYTES_MAX);
    enum status status = onnx_data_names_at(desc->path, &names, error);
    if (status == STATUS_OK)
        status = sample_file(desc->path, desc, error);
    for (size_t at = 0; status == STATUS_OK && at < names.length; at += strlen((const char *)names.data + at) + 1) {
        char path[PATH_BYTES];
        (void)snprintf(path, sizeof path, "%.*s%s", folder_length, desc->path, (const char *)names.data + at);
        status = sample_file(path, desc, error);
    }
    buf_free(&names);
    return status;
}

/* ---- config.json -------------------------------------------------------------------------------------------- */

/* The first of the keys that has a size of at most `most`; 0: none has. */
static size_t size_of(const struct json *config, const char *const *keys, int64_t most)
{
    for (; *keys != NULL; keys++) {
        const int64_t size = json_integer(json_get(config, *keys), 0);
        if (size > 0 && size <= most)
            return (size_t)size;
    }
    return 0;
}

static size_t context_of(const struct json *config, const struct json *tokenizer_config)
{
    size_t positions = size_of(config, (const char *[]){"max_position_embeddings", "n_positions", NULL}, CONTEXT_MAX);
    const size_t longest = size_of(tokenizer_config, (const char *[]){"model_max_length", NULL}, CONTEXT_MAX);
    if (positions > 2 && positions % 16 == 2) /* RoBERTa, MPNet and their kin count from 2: 514 rows are 512 tokens */
        positions -= 2;
    if (positions == 0)
        return longest > 0 ? longest : CONTEXT_DEFAULT;
    return longest > 0 ? MIN_OF(positions, longest) : positions;
}

enum status onnx_config(const struct json *config, const struct json *tokenizer_config, struct model_desc *desc,
                        struct error *error)
{
    const char *class = json_text(json_at(json_get(config, "architectures"), 0));
    class = class != NULL ? class : "";
    /* To an engine it is an encoder of one layer, in which it finds no tensors. */
    desc->is_onnx = desc->encoder = true;
    desc->layers = desc->q_heads = desc->kv_heads = 1;
    desc->head_dim = desc->rope_dim = desc->ffn = 0;
    desc->layer = arena_alloc_array(desc_arena(desc), 1, sizeof *desc->layer);
    if (desc->layer == NULL)
        return desc_no_memory(error);
    desc->hidden = size_of(config, (const char *[]){"hidden_size", "dim", "d_model", "n_embd", NULL}, HIDDEN_MAX);
    desc->context_tokens = context_of(config, tokenizer_config);
    if (desc->hidden == 0)
        return error_set(error, STATUS_INVALID, "hidden_size is missing: set it to the length of the model's vectors");
    if (bytes_ends_with(bytes_of_text(class), BYTES_LITERAL("ForSequenceClassification")))
        return encoder_read_reranker(config, class, desc, error);
    const bool generates = bytes_ends_with(bytes_of_text(class), BYTES_LITERAL("ForCausalLM")) ||
                           bytes_ends_with(bytes_of_text(class), BYTES_LITERAL("LMHeadModel")) ||
                           bytes_ends_with(bytes_of_text(class), BYTES_LITERAL("Generation"));
    desc->pooling = generates ? MODEL_POOLING_NONE : MODEL_POOLING_MEAN; /* unless modules.json says otherwise */
    return STATUS_OK;
}
