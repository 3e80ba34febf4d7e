/* adapter: see adapter.h. Both formats come down to a list of named tensors, which pair_tensors walks. */
#include "model/formats/adapter.h"

#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/input/input.h"
#include "base/mem.h"
#include "model/family.h"
#include "model/folder.h"
#include "model/formats/module_pattern.h"
#include "model/formats/safetensors.h"
#include "model/gguf.h"
#include "model/layouts.h"
#include "model/owner.h"
#include "model/text_part.h"

enum { CONFIG_BYTES_MAX = 1 << 20, NAME_BYTES_MAX = 256, PATTERN_STEPS_MAX = 1 << 27 };
#define WEIGHTS_BYTES_MAX ((size_t)8 << 30)

static const char CONFIG_FILE[] = "adapter_config.json", WEIGHTS_FILE[] = "adapter_model.safetensors";

/* How a format names its tensors, and scales them. */
struct format {
    enum tensors_dialect dialect;
    const char *prefix, *layers, *a, *b; /* prefix, layers, number, module, then a or b */
    double alpha;
    const struct json *config; /* PEFT's */
    int64_t *steps;            /* left for its patterns */
};

/* ---- PEFT's settings ---- */

static bool is_set(const struct json *value)
{
    const enum json_kind kind = json_kind(value);
    return kind == JSON_ARRAY || kind == JSON_OBJECT
               ? json_count(value) > 0
               : kind != JSON_NULL && kind != JSON_FALSE && !json_is_string(value, "none");
}

static enum status check_config(const struct json *config, struct error *error)
{
    static const char *const refused[] = {
        "use_dora",    "modules_to_save",   "bias",       "lora_bias",    "trainable_token_indices",
        "kasa_config", "layer_replication", "use_qalora", "arrow_config", "alora_invocation_tokens",
        "use_bdlora"};
    /* These take their first values out of the base's weights, and so need a base that was changed alike. */
    static const char *const changing[] = {"pissa", "olora", "corda", "loftq", "lora_ga"};
    const char *type = json_text(json_get(config, "peft_type"));
    const char *init = json_text(json_get(config, "init_lora_weights"));
    if (type == NULL || strcmp(type, "LORA") != 0) {
        return error_set(error, STATUS_UNSUPPORTED, "peft_type is %.32s; only LORA is supported",
                         type != NULL ? type : "missing");
    }
    for (size_t i = 0; i < COUNT_OF(refused); i++) {
        if (is_set(json_get(config, refused[i]))) {
            return error_set(error, STATUS_UNSUPPORTED,
                             "%s is not supported: merge the adapter into its base with PEFT, and serve that",
                             refused[i]);
        }
    }
    for (size_t i = 0; init != NULL && i < COUNT_OF(changing); i++) {
        if (strncmp(init, changing[i], strlen(changing[i])) == 0) {
            return error_set(error, STATUS_UNSUPPORTED,
                             "init_lora_weights %.32s changes the base's weights: convert it to plain LoRA with PEFT",
                             init);
        }
    }
    return json_is_number(json_get(config, "lora_alpha")) && json_integer(json_get(config, "r"), 0) > 0
               ? STATUS_OK
               : error_set(error, STATUS_INVALID, "r and lora_alpha must be numbers");
}

/* `name` is the one that PEFT knows the module by. The first pattern that matches counts. */
static enum status find_alpha(const struct format *format, struct bytes name, struct adapter_module *module,
                              struct error *error)
{
    const struct json *config = format->config, *value = NULL;
    module->alpha = config == NULL && format->alpha == 0 ? (double)module->b.columns : format->alpha;
    module->is_stabilised = is_set(json_get(config, "use_rslora"));
    void *iterator = NULL;
    struct bytes key;
    enum status status = STATUS_NOT_FOUND;
    while (status == STATUS_NOT_FOUND && json_next(json_get(config, "alpha_pattern"), &iterator, &key, &value)) {
        status = module_pattern_match((const char *)key.data, name, format->steps);
        if (status == STATUS_UNSUPPORTED) {
            return error_set(error, status, "the key '%.128s' of alpha_pattern is too complex: list the modules' names",
                             (const char *)key.data);
        }
        module->alpha = status == STATUS_OK ? json_number(value, NAN) : module->alpha;
    }
    return fabs(module->alpha) < 1e9 ? STATUS_OK : error_set(error, STATUS_INVALID, "its alpha is not a usable number");
}

/* Writes the name of the base's tensor; true: it is among target_parameters. PEFT stores those under their module's name,
 * and wraps the module once for each, so the earlier of two lies below base_layer. */
static bool name_tensor(const struct json *config, struct bytes module, char out[2 * NAME_BYTES_MAX])
{
    static const char *const last_first[] = {"down_proj", "gate_up_proj", "weight"};
    const struct json *targets = json_get(config, "target_parameters");
    const bool is_inner = is_set(targets) && bytes_ends_with(module, BYTES_LITERAL("experts.base_layer"));
    const int length = (int)(module.length - (is_inner ? strlen(".base_layer") : 0));
    for (size_t i = bytes_ends_with(module, BYTES_LITERAL("experts")) ? 0
                    : is_inner                                        ? 1
                                                                      : 2;
         i < COUNT_OF(last_first); i++) {
        (void)snprintf(out, 2 * NAME_BYTES_MAX, "%.*s.%s", length, (const char *)module.data, last_first[i]);
        for (size_t k = 0; k < json_count(targets); k++) {
            const struct bytes name = bytes_of_text(out), target = json_string(json_at(targets, k));
            if (bytes_ends_with(name, target) &&
                (name.length == target.length || out[name.length - target.length - 1] == '.')) {
                return true;
            }
        }
    }
    return false;
}

/* ---- tensors ---- */

/* What follows the prefix; NULL: the text has another. */
static const char *after(const char *text, const char *prefix)
{
    return strncmp(text, prefix, strlen(prefix)) == 0 ? text + strlen(prefix) : NULL;
}

static size_t stem_length(const char *name, const char *ending)
{
    const size_t length = strlen(name), cut = strlen(ending);
    return length > cut && strcmp(name + length - cut, ending) == 0 ? length - cut : 0;
}

/* From a name such as model.layers.3.mlp.up_proj.weight. False: it belongs to no layer. */
static bool find_place(const struct format *format, const char *name, struct adapter_module *module)
{
    const char *number = after(name, format->layers);
    const size_t digits = number != NULL ? strspn(number, "0123456789") : 0;
    if (digits > 0 && number[digits] == '.' && (number[0] != '0' || digits == 1)) {
        module->layer = strtoul(number, NULL, 10);
        name = number + digits + 1;
    } else if (strcmp(name, layouts_ple_project_name(format->dialect)) != 0) {
        return false;
    }
    (void)bytes_to_text(module->name, sizeof module->name, bytes_of_text(name));
    return true;
}

static enum status check_tensor(const struct tensors_entry *entry, struct error *error)
{
    const enum model_type type = entry->tensor.type;
    if (model_type_block(type) != 1) {
        return error_set(error, STATUS_UNSUPPORTED, "it is %s; adapters must be F32, F16 or BF16",
                         model_type_name(type));
    }
    const size_t size = model_type_block_bytes(type);
    const uint16_t exponent = type == MODEL_F16 ? 0x7c00 : 0x7f80; /* in a number's last two bytes */
    for (size_t at = size - 2; at < entry->bytes; at += size) {
        if ((load_u16le(entry->tensor.data + at) & exponent) == exponent) {
            return error_set(error, STATUS_INVALID, "it has an infinity or a NaN: its training has diverged");
        }
    }
    return STATUS_OK;
}

static enum status add_pair(const struct format *format, struct bytes name, const struct tensors_entry *a,
                            const struct tensors_entry *b, struct adapter_module *module, struct error *error)
{
    const struct json *config = format->config;
    const size_t rank = a->tensor.rows / a->depth;
    module->rank = is_set(json_get(config, "rank_pattern")) ? 0 : (size_t)json_integer(json_get(config, "r"), 0);
    if (b->tensor.columns != rank) {
        return error_set(error, STATUS_INVALID, "A has rank %zu, and B has %zu", rank, b->tensor.columns);
    }
    if (!module->is_parameter && rank > ADAPTER_RANK_MAX) {
        return error_set(error, STATUS_LIMIT, "its rank is %zu; the maximum is %d", rank, ADAPTER_RANK_MAX);
    }
    if (!module->is_parameter && module->rank != 0 && module->rank != rank) {
        return error_set(error, STATUS_INVALID, "its rank is %zu, which is not the r of %s", rank, CONFIG_FILE);
    }
    module->a = a->tensor;
    module->b = b->tensor;
    enum status status = check_tensor(a, error);
    status = status == STATUS_OK ? check_tensor(b, error) : status;
    return status == STATUS_OK ? find_alpha(format, name, module, error) : status;
}

/* An A adds its module; a B is only checked for having one. */
static enum status take_tensor(const struct format *format, const struct tensors *tensors,
                               const struct tensors_entry *entry, struct adapter *adapter, struct error *error)
{
    const size_t as_a = stem_length(entry->name, format->a), stem = as_a + stem_length(entry->name, format->b);
    const size_t prefix = after(entry->name, format->prefix) != NULL ? strlen(format->prefix) : 0;
    char name[2 * NAME_BYTES_MAX], other_name[2 * NAME_BYTES_MAX], buffer[TEXT_PART_NAME_MAX];
    const bool is_lora = stem > prefix && stem < NAME_BYTES_MAX;
    const struct bytes stored = bytes_of(entry->name + prefix, is_lora ? stem - prefix : 0);
    struct adapter_module module = {.is_parameter = name_tensor(format->config, stored, name)};
    const struct bytes whole = bytes_of_text(name);
    const struct bytes known = format->dialect == TENSORS_HF ? text_part_name(whole, buffer) : whole;
    if (is_lora && (known.length == 0 || bytes_starts_with(known, BYTES_LITERAL("mtp.")))) {
        return STATUS_OK; /* of the parts that see, hear or draft */
    }
    if (!is_lora || !find_place(format, (const char *)known.data, &module)) {
        return error_set(error, STATUS_UNSUPPORTED,
                         "only LoRA on the layers' projections is supported: merge the adapter into its base with "
                         "PEFT, and serve that");
    }
    (void)snprintf(other_name, sizeof other_name, "%.*s%s", (int)stem, entry->name, as_a > 0 ? format->b : format->a);
    const struct tensors_entry *other = tensors_find(tensors, other_name);
    if (other == NULL) {
        return error_set(error, STATUS_INVALID, "its %s is missing", as_a > 0 ? "B" : "A");
    }
    const enum status status =
        as_a > 0 ? add_pair(format, module.is_parameter ? whole : stored, entry, other, &module, error) : STATUS_OK;
    if (status == STATUS_OK && as_a > 0) {
        adapter->modules[adapter->modules_count++] = module;
    }
    return status;
}

static enum status pair_tensors(const struct format *format, const struct tensors *tensors, struct adapter *adapter,
                                struct error *error)
{
    adapter->modules = mem_new_array(struct adapter_module, tensors->count + 1);
    for (const struct tensors_entry *entry = tensors->first; entry != NULL; entry = entry->next) {
        const enum status status = take_tensor(format, tensors, entry, adapter, error);
        if (status != STATUS_OK) {
            error_prefix(error, "tensor %.128s", entry->name);
            return status;
        }
    }
    return adapter->modules_count > 0 ? STATUS_OK : error_set(error, STATUS_INVALID, "the adapter has no tensors");
}

/* ---- formats ---- */

static enum status read_peft(struct bytes text, struct bytes weights, struct arena *arena, struct adapter *adapter,
                             struct error *error)
{
    struct json *config = NULL;
    struct tensors tensors;
    tensors_init(&tensors, arena);
    enum status status = input_json(text, &config, error);
    status = status == STATUS_OK ? check_config(config, error) : status;
    if (status != STATUS_OK) {
        error_prefix(error, "%s", CONFIG_FILE);
    }
    const struct format format = {.dialect = TENSORS_HF,
                                  .prefix = "base_model.model.",
                                  .layers = "model.layers.",
                                  .a = ".lora_A.weight",
                                  .b = ".lora_B.weight",
                                  .alpha = json_number(json_get(config, "lora_alpha"), 0),
                                  .config = config,
                                  .steps = &(int64_t){PATTERN_STEPS_MAX}};
    status = status == STATUS_OK ? safetensors_read(weights, WEIGHTS_FILE, &tensors, error) : status;
    status = status == STATUS_OK ? pair_tensors(&format, &tensors, adapter, error) : status;
    tensors_free(&tensors);
    json_free(config);
    return status;
}

static bool gguf_has(const struct gguf *gguf, const char *key, const char *text)
{
    return bytes_equal(gguf_string(gguf_get(gguf, key)), bytes_of_text(text));
}

static enum status check_gguf(const struct gguf *gguf, struct adapter *adapter, struct error *error)
{
    const struct bytes text = gguf_string(gguf_get(gguf, "general.architecture"));
    char architecture[32];
    (void)snprintf(architecture, sizeof architecture, "%.*s", (int)MIN_OF(text.length, sizeof architecture),
                   text.length > 0 ? (const char *)text.data : "");
    adapter->family = family_of_gguf(architecture);
    if (!gguf_has(gguf, "general.type", "adapter") || !gguf_has(gguf, "adapter.type", "lora")) {
        return error_set(error, STATUS_INVALID, "not a LoRA adapter: its general.type or adapter.type is another");
    }
    if (gguf_get(gguf, "adapter.alora.invocation_tokens") != NULL) {
        return error_set(error, STATUS_UNSUPPORTED, "adapter.alora.invocation_tokens is not supported");
    }
    if (gguf->types_not_read != 0) {
        return error_set(error, STATUS_UNSUPPORTED, "it is quantised; adapters must be F32, F16 or BF16");
    }
    return adapter->family != NULL
               ? STATUS_OK
               : error_set(error, STATUS_UNSUPPORTED, "the architecture '%s' is not supported", architecture);
}

static enum status read_gguf(struct bytes file, struct arena *arena, struct adapter *adapter, struct error *error)
{
    struct format format = {
        .dialect = TENSORS_GGUF, .prefix = "", .layers = "blk.", .a = ".weight.lora_a", .b = ".weight.lora_b"};
    struct gguf gguf;
    enum status status = gguf_read(file, arena, &gguf, error);
    status = status == STATUS_OK ? check_gguf(&gguf, adapter, error) : status;
    const struct gguf_value *alpha = gguf_get(&gguf, "adapter.lora.alpha");
    if (status == STATUS_OK && alpha != NULL && !gguf_real(alpha, &format.alpha)) {
        status = error_set(error, STATUS_INVALID, "adapter.lora.alpha is not a float");
    }
    status = status == STATUS_OK ? pair_tensors(&format, &gguf.tensors, adapter, error) : status;
    gguf_free(&gguf);
    return status;
}

/* Empty for a file that is not there. */
static struct bytes sum_of(struct bytes file, uint8_t sum[32])
{
    struct crypto_sha256 sha;
    crypto_sha256_init(&sha);
    crypto_sha256_update(&sha, file.data, file.length);
    crypto_sha256_final(&sha, sum);
    return bytes_of(sum, file.length > 0 ? 32 : 0);
}

enum status adapter_read(struct bytes config, struct bytes weights, struct adapter **out, struct error *error)
{
    if (crypto_init() != STATUS_OK) {
        return error_set(error, STATUS_IO, "the crypto library failed to initialise");
    }
    struct adapter *adapter = mem_new(struct adapter);
    struct arena arena;
    arena_init(&arena, MODEL_ARENA_MAX);
    const enum status status = config.length > 0 ? read_peft(config, weights, &arena, adapter, error)
                                                 : read_gguf(weights, &arena, adapter, error);
    arena_free(&arena);
    if (status != STATUS_OK) {
        adapter_close(adapter);
        return status;
    }
    uint8_t sums[2][32];
    const struct bytes parts[] = {sum_of(config, sums[0]), sum_of(weights, sums[1])};
    crypto_blake2b(adapter->digest, (struct bytes){0}, parts, COUNT_OF(parts));
    *out = adapter;
    return STATUS_OK;
}

static enum status read_folder(const char *path, struct buf *config, struct buf *weights, struct error *error)
{
    char *config_path = file_join(path, CONFIG_FILE), *weights_path = file_join(path, WEIGHTS_FILE);
    char *pickle_path = file_join(path, "adapter_model.bin");
    enum status status = model_folder_read(path, CONFIG_FILE, CONFIG_BYTES_MAX, config, error);
    if (status == STATUS_OK && config->length == 0) {
        status = error_set(error, STATUS_INVALID, "%s is empty", config_path);
    } else if (status == STATUS_OK && !file_exists(weights_path) && file_exists(pickle_path)) {
        status = error_set(error, STATUS_UNSUPPORTED, "%s is a pickle: save the adapter as safetensors", pickle_path);
    }
    status = status == STATUS_OK ? file_read(weights_path, WEIGHTS_BYTES_MAX, weights, error) : status;
    mem_free(config_path);
    mem_free(weights_path);
    mem_free(pickle_path);
    return status;
}

bool adapter_is_at(const char *path)
{
    char *config = file_join(path, CONFIG_FILE), *model = file_join(path, "config.json");
    bool is_adapter = file_exists(config) && !file_exists(model);
    mem_free(config);
    mem_free(model);
    struct file_map map;
    if (!file_is_dir(path) && file_map(path, &map, NULL) == STATUS_OK) {
        struct arena arena;
        struct gguf gguf;
        arena_init(&arena, MODEL_ARENA_MAX);
        is_adapter = gguf_read(bytes_of(map.data, map.length), &arena, &gguf, NULL) == STATUS_OK &&
                     gguf_has(&gguf, "general.type", "adapter");
        gguf_free(&gguf);
        arena_free(&arena);
        file_unmap(&map);
    }
    return is_adapter;
}

char *adapter_place(const char *folder, const uint8_t digest[ADAPTER_DIGEST_BYTES])
{
    char name[2 * ADAPTER_DIGEST_BYTES + 1];
    crypto_hex(name, digest, ADAPTER_DIGEST_BYTES);
    return file_join(folder, name);
}

uint64_t adapter_bytes_at(const char *path)
{
    struct stat info;
    char *weights = file_is_dir(path) ? file_join(path, WEIGHTS_FILE) : mem_strdup(path);
    const uint64_t bytes = stat(weights, &info) == 0 ? (uint64_t)info.st_size : 0;
    mem_free(weights);
    return bytes;
}

enum status adapter_open(const char *path, const uint8_t *digest, struct adapter **out, struct error *error)
{
    if (!adapter_is_at(path) && !file_is_dir(path) && file_exists(path)) { /* a model would take long to read */
        return error_set(error, STATUS_INVALID, "%s is not a LoRA adapter: give a PEFT folder or a whole GGUF adapter",
                         path);
    }
    struct buf config, weights;
    buf_init(&config, CONFIG_BYTES_MAX);
    buf_init(&weights, WEIGHTS_BYTES_MAX);
    enum status status = file_is_dir(path) ? read_folder(path, &config, &weights, error)
                                           : file_read(path, WEIGHTS_BYTES_MAX, &weights, error);
    struct adapter *adapter = NULL;
    if (status == STATUS_OK &&
        (status = adapter_read(buf_bytes(&config), buf_bytes(&weights), &adapter, error)) != STATUS_OK) {
        error_prefix(error, "%s", path);
    }
    if (adapter != NULL && digest != NULL && memcmp(digest, adapter->digest, sizeof adapter->digest) != 0) {
        status = error_set(error, STATUS_CORRUPT, "%s has changed since the adapter was added", path);
    }
    if (adapter != NULL && status == STATUS_OK) {
        adapter->file = weights;
        *out = adapter;
    } else {
        adapter_close(adapter);
        buf_free(&weights);
    }
    buf_free(&config);
    return status;
}

void adapter_close(struct adapter *adapter)
{
    if (adapter != NULL) {
        buf_free(&adapter->file);
        mem_free(adapter->modules);
        mem_free(adapter);
    }
}
