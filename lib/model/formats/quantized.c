/* quantized: see quantized.h. */
#include "model/formats/quantized.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "model/owner.h"
#include "model/scales.h"
#include "model/view.h"

enum { TILE = 128, MXFP4_BLOCK = 32, MXFP4_BLOCK_BYTES = 16, NAME_BYTES = 512 };

static const char blocks_ending[] = "_blocks";

/* ── the configuration ───────────────────────────────────────────────────────────────────────────────────────── */

static enum status refuse(const char *what, const struct json *value, struct error *error)
{
    struct buf text;
    buf_init(&text, JSON_LENGTH_MAX);
    if (value != NULL)
        json_write_value(&text, value);
    error_set(
        error, STATUS_UNSUPPORTED,
        "quantization_config with %s %.64s isn't supported; shoal reads MXFP4, and FP8 with a scale per tensor, row "
        "or 128 x 128 block: use another form of the model, or --engine vllm",
        what, value != NULL ? buf_text(&text) : "unset");
    buf_free(&text);
    return STATUS_UNSUPPORTED;
}

static enum status check_tile(const struct json *object, const char *key, struct error *error)
{
    const struct json *size = json_get(object, key);
    const bool is_ours =
        json_count(size) == 2 && json_integer(json_at(size, 0), 0) == TILE && json_integer(json_at(size, 1), 0) == TILE;
    return json_kind(size) == JSON_NULL || is_ours ? STATUS_OK : refuse(key, size, error);
}

/* The weights of one of compressed-tensors' groups. */
static enum status check_group(const struct json *weights, struct error *error)
{
    const struct json *type = json_get(weights, "type"), *bits = json_get(weights, "num_bits");
    const struct json *strategy = json_get(weights, "strategy"), *symmetric = json_get(weights, "symmetric");
    if (!json_is_string(type, "float"))
        return refuse("weights of type", type, error);
    if (json_integer(bits, 0) != 8)
        return refuse("num_bits", bits, error);
    if (!json_bool(symmetric, true))
        return refuse("symmetric", symmetric, error);
    if (!json_is_string(strategy, "tensor") && !json_is_string(strategy, "channel") &&
        !json_is_string(strategy, "block"))
        return refuse("strategy", strategy, error);
    return check_tile(weights, "block_structure", error);
}

static enum status check_compressed(const struct json *config, struct error *error)
{
    const struct json *format = json_get(config, "format"), *transforms = json_get(config, "transform_config"), *group;
    const struct json *sparsity = json_get(json_get(config, "sparsity_config"), "format");
    if (!json_is_string(format, "float-quantized") && !json_is_string(format, "naive-quantized"))
        return refuse("format", format, error);
    if (json_count(transforms) > 0)
        return refuse("transform_config", transforms, error);
    if (json_kind(sparsity) != JSON_NULL && !json_is_string(sparsity, "dense"))
        return refuse("sparsity_config", sparsity, error);
    const struct json *groups = json_get(config, "config_groups");
    enum status status = json_kind(groups) == JSON_OBJECT ? STATUS_OK : refuse("config_groups", groups, error);
    void *iterator = NULL;
    while (status == STATUS_OK && json_next(groups, &iterator, NULL, &group))
        status = check_group(json_get(group, "weights"), error);
    return status;
}

enum status quantized_check(const struct json *config, struct error *error)
{
    const struct json *method = json_get(config, "quant_method");
    if (json_kind(config) == JSON_NULL || json_is_string(method, "mxfp4"))
        return STATUS_OK;
    if (json_is_string(method, "compressed-tensors"))
        return check_compressed(config, error);
    if (!json_is_string(method, "fp8"))
        return refuse("quant_method", method, error);
    const struct json *experts = json_get(config, "expert_dtype");
    if (json_kind(experts) != JSON_NULL && !json_is_string(experts, "fp8"))
        return refuse("expert_dtype", experts, error);
    return check_tile(config, "weight_block_size", error);
}

/* ── the tensors ─────────────────────────────────────────────────────────────────────────────────────────────── */

bool quantized_claim_bytes(struct tensors_claim *claim)
{
    uint64_t *shape = claim->shape;
    if (bytes_ends_with(claim->name, bytes_of_text(blocks_ending)) && claim->dims >= 3 &&
        shape[claim->dims - 1] == MXFP4_BLOCK_BYTES) {
        claim->type = MODEL_MXFP4_HF;
        claim->dims--;
        return !__builtin_mul_overflow(shape[claim->dims - 1], (uint64_t)MXFP4_BLOCK, &shape[claim->dims - 1]);
    }
    claim->type = MODEL_FP8; /* exponents are floats of 8 bits, too; they become one vector */
    for (; claim->dims > 1; claim->dims--) {
        if (__builtin_mul_overflow(shape[0], shape[claim->dims - 1], &shape[0]))
            return false;
    }
    return bytes_ends_with(claim->name, bytes_of_text("_scales"));
}

static struct tensors_entry *find_with(const struct tensors *tensors, struct bytes stem, const char *ending)
{
    char name[NAME_BYTES];
    snprintf(name, sizeof name, "%.*s%s", (int)stem.length, (const char *)stem.data, ending);
    return stem.length + strlen(ending) < sizeof name ? tensors_find(tensors, name) : NULL;
}

/* Sets the tile that the scales' shape implies. False: there is none. */
static bool find_tile(const struct tensors_entry *weights, const struct tensors_entry *part,
                      struct model_scales *scales)
{
    const size_t rows = scales->rows, row_bytes = scales->row_bytes, matrices = weights->depth;
    const bool is_mxfp4 = weights->tensor.type == MODEL_MXFP4_HF;
    if (is_mxfp4 ? part->tensor.type != MODEL_FP8 : model_type_block(part->tensor.type) != 1)
        return false;
    scales->element_bytes = is_mxfp4 ? 1 : model_type_block_bytes(part->tensor.type);
    const size_t tiles[][2] = {{1, MXFP4_BLOCK_BYTES}, {TILE, TILE}, {1, row_bytes}, {rows, row_bytes}};
    for (size_t i = is_mxfp4 ? 0 : 1; i < (is_mxfp4 ? 1 : COUNT_OF(tiles)); i++) {
        scales->tile_rows = tiles[i][0];
        scales->tile_bytes = tiles[i][1];
        scales->down = (rows + scales->tile_rows - 1) / scales->tile_rows;
        scales->across = (row_bytes + scales->tile_bytes - 1) / scales->tile_bytes;
        /* There may be as many blocks as rows. */
        const bool has_columns = is_mxfp4 || (part->dims == 1 ? 1 : part->tensor.columns) == scales->across;
        if (has_columns && part->bytes == matrices * scales->down * scales->across * scales->element_bytes)
            return true;
    }
    return false;
}

static enum status join(struct tensors *tensors, struct tensors_entry *entry, struct model_desc *desc,
                        struct error *error)
{
    const bool is_mxfp4 = entry->tensor.type == MODEL_MXFP4_HF;
    const struct bytes stem = bytes_of(entry->name, strlen(entry->name) - (is_mxfp4 ? strlen(blocks_ending) : 0));
    struct tensors_entry *part = find_with(tensors, stem, is_mxfp4 ? "_scales" : "_scale_inv"); /* which multiplies */
    if (part == NULL && !is_mxfp4)
        part = find_with(tensors, stem, "_scale");
    if (part == NULL)
        return error_set(error, STATUS_INVALID, "tensor %.128s is in %s, but its scales are missing", entry->name,
                         is_mxfp4 ? "MXFP4" : "FP8");
    struct model_scales *scales = arena_alloc(tensors->arena, sizeof *scales);
    if (scales == NULL)
        return desc_no_memory(error);
    *scales = (struct model_scales){.data = part->tensor.data,
                                    .bytes = part->bytes,
                                    .type = part->tensor.type,
                                    .weights = entry->tensor.data,
                                    .rows = entry->tensor.rows / entry->depth,
                                    .row_bytes = model_row_bytes(&entry->tensor)};
    if (!find_tile(entry, part, scales))
        return error_set(error, STATUS_UNSUPPORTED, "tensor %.128s doesn't have %s of %.128s", part->name,
                         is_mxfp4 ? "a byte for each block"
                                  : "one float for the whole, for each row or for each 128 x 128 block",
                         entry->name);
    entry->tensor.scales = scales;
    part->used = true;
    desc->weights_bytes += part->bytes;
    if (is_mxfp4 && (map_get(&tensors->by_name, stem) != NULL || map_put(&tensors->by_name, stem, entry) != STATUS_OK))
        return error_set(error, STATUS_INVALID, "tensor %.128s appears twice", entry->name);
    return STATUS_OK;
}

static bool scales_activations(const char *name)
{
    static const char *const endings[] = {"input_scale", "activation_scale", ".output_scale", ".q_scale",
                                          ".k_scale",    ".v_scale",         ".kv_scale",     ".prob_scale"};
    for (size_t i = 0; i < COUNT_OF(endings); i++) {
        if (bytes_ends_with(bytes_of_text(name), bytes_of_text(endings[i])))
            return true;
    }
    return false;
}

enum status quantized_join(struct tensors *tensors, struct model_desc *desc, struct error *error)
{
    enum status status = STATUS_OK;
    for (struct tensors_entry *entry = tensors->first; entry != NULL && status == STATUS_OK; entry = entry->next) {
        if (model_type_block(entry->tensor.type) > 1 && entry->dims > 1)
            status = join(tensors, entry, desc, error);
        else if (scales_activations(entry->name))
            entry->used = true;
    }
    return status;
}
