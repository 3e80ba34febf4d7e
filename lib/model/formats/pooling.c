/* pooling: see pooling.h. */
#include "model/formats/pooling.h"

#include <stdarg.h>
#include <string.h>

#include "base/check.h"
#include "base/file.h"
#include "base/format.h"
#include "base/input/input.h"
#include "base/mem.h"
#include "model/folder.h"
#include "model/formats/safetensors.h"
#include "model/owner.h"
#include "model/sentence.h"

#define TRANSFORMER_FILE "sentence_bert_config.json"
#define MODEL_FILE       "config_sentence_transformers.json"

enum { CONFIG_BYTES_MAX = 16 << 20, STEP_PATH_MAX = 64, FAULT_BYTES = 240 };

struct reader {
    const char *folder; /* NULL: `files` has them all */
    struct json *files; /* owns those that were read */
    const struct model_options *options;
    struct model_desc *desc;
    struct sentence *sentence;
    bool has_pooled;
};

/* The first one counts. */
PRINTF_LIKE(2, 3) static void set_fault(struct reader *reader, const char *format, ...)
{
    char text[FAULT_BYTES];
    if (reader->sentence->fault != NULL || reader->options->is_legacy)
        return;
    va_list args;
    va_start(args, format);
    (void)format_into_v(text, sizeof text, format, args);
    va_end(args);
    reader->sentence->fault = desc_text(reader->desc, bytes_of_text(text));
}

/* *out is NULL when the file isn't there. */
static enum status read_file(struct reader *reader, const char *name, enum json_kind kind, const struct json **out,
                             struct error *error)
{
    char *path = reader->folder != NULL ? file_join(reader->folder, name) : NULL;
    enum status status = STATUS_OK;
    if (path != NULL && json_get(reader->files, name) == NULL && file_exists(path)) {
        struct json *value = NULL;
        struct buf text;
        buf_init(&text, CONFIG_BYTES_MAX);
        status = model_folder_read(reader->folder, name, CONFIG_BYTES_MAX, &text, error);
        status = status == STATUS_OK ? input_json(buf_bytes(&text), &value, error) : status;
        if (status == STATUS_OK)
            json_put(reader->files, bytes_of_text(name), value);
        buf_free(&text);
    }
    mem_free(path);
    *out = json_get(reader->files, name);
    if (*out != NULL && json_kind(*out) != kind)
        status = error_set(error, STATUS_INVALID, "not a JSON %s", kind == JSON_ARRAY ? "array" : "object");
    if (status != STATUS_OK)
        error_prefix(error, "%s", name);
    return status;
}

/* NULL: the file isn't there, or it is broken, which is a fault. */
static const struct json *config_of(struct reader *reader, const char *name)
{
    const struct json *config;
    struct error why;
    if (read_file(reader, name, JSON_OBJECT, &config, &why) == STATUS_OK)
        return config;
    set_fault(reader, "%s", why.text);
    return NULL;
}

static const char *text_of(const struct json *value)
{
    const char *text = json_text(value);
    return text != NULL ? text : "";
}

/* "sentence_transformers.models.Pooling", or another path to the same class. */
static bool is_class(const struct json *type, const char *name)
{
    const char *dot = strrchr(text_of(type), '.');
    return dot != NULL && strcmp(dot + 1, name) == 0;
}

static bool is_absent_or(const struct json *config, const char *key, const char *usual)
{
    return json_kind(json_get(config, key)) == JSON_NULL || json_is_string(json_get(config, key), usual);
}

/* Without a name, *out stays. */
static bool read_activation(const struct json *name, enum sentence_activation last, enum sentence_activation *out)
{
    static const char *const classes[] = {"Sigmoid", "Identity", "Tanh", "ReLU", "GELU", "SiLU"};
    for (size_t i = 0; i < COUNT_OF(classes) && i <= last; i++) {
        if (is_class(name, classes[i])) {
            *out = (enum sentence_activation)i;
            return true;
        }
    }
    return json_kind(name) == JSON_NULL;
}

/* ---- modules.json ------------------------------------------------------------------------------------------- */

static enum status read_pooling(struct reader *reader, const struct json *config, struct error *error)
{
    static const struct {
        const char *flag, *name;
        enum model_pooling pooling;
    } ways[] = {
        {"pooling_mode_lasttoken", "lasttoken", MODEL_POOLING_LAST},
        {"pooling_mode_mean_tokens", "mean", MODEL_POOLING_MEAN},
        {"pooling_mode_cls_token", "cls", MODEL_POOLING_FIRST},
        {"pooling_mode_max_tokens", "max", MODEL_POOLING_MAX},
        {"pooling_mode_mean_sqrt_len_tokens", "mean_sqrt_len_tokens", MODEL_POOLING_ROOT},
        {"pooling_mode_weightedmean_tokens", "weightedmean", MODEL_POOLING_WEIGHTED},
    };
    const struct json *mode = json_get(config, "pooling_mode");
    unsigned found = 0;
    mode = json_kind(mode) == JSON_ARRAY && json_count(mode) == 1 ? json_at(mode, 0) : mode;
    reader->has_pooled = true;
    reader->sentence->normalizes = false;
    reader->desc->pooling = MODEL_POOLING_MEAN;
    reader->sentence->names_pooling = true;
    for (size_t i = 0; i < COUNT_OF(ways); i++) {
        if (json_bool(json_get(config, ways[i].flag), false) || json_is_string(mode, ways[i].name)) {
            reader->desc->pooling = ways[i].pooling;
            found++;
        }
    }
    if (found > 1 || (found == 0 && json_kind(mode) != JSON_NULL))
        return error_set(error, STATUS_UNSUPPORTED,
                         "its pooling_mode isn't supported; shoal runs one of cls, lasttoken, max, mean, "
                         "mean_sqrt_len_tokens and weightedmean");
    reader->sentence->skips_prompt = !json_bool(json_get(config, "include_prompt"), true) &&
                                     reader->desc->pooling != MODEL_POOLING_LAST && !reader->options->is_legacy;
    return STATUS_OK;
}

/* rows 0: a vector. */
static enum status take_tensor(struct reader *reader, const struct tensors *tensors, const char *name, size_t rows,
                               size_t columns, struct model_tensor *out, struct error *error)
{
    struct tensors_entry *entry = tensors_find(tensors, name);
    if (entry == NULL)
        return tensors_missing(name, error);
    *out = entry->tensor;
    const enum status status =
        tensors_use(entry, rows > 0 ? 2 : 1, 1, rows > 0 ? rows : 1, columns, reader->desc, error);
    return status == STATUS_OK ? tensors_check_floats(entry, error) : status;
}

static enum status load_dense(struct reader *reader, const char *path, bool has_bias, struct sentence_step *step,
                              struct error *error)
{
    char *folder = file_join(reader->folder, path);
    struct tensors tensors;
    tensors_init(&tensors, desc_arena(reader->desc));
    enum status status = safetensors_load(folder, reader->desc, &tensors, error);
    if (status == STATUS_OK)
        status = take_tensor(reader, &tensors, "linear.weight", step->outputs, step->inputs, &step->weight, error);
    if (status == STATUS_OK && has_bias)
        status = take_tensor(reader, &tensors, "linear.bias", 0, step->outputs, &step->bias, error);
    if (status == STATUS_OK && step->has_residual && step->inputs != step->outputs)
        status = take_tensor(reader, &tensors, "residual.weight", step->outputs, step->inputs, &step->residual, error);
    for (const struct tensors_entry *entry = tensors.first; entry != NULL && status == STATUS_OK; entry = entry->next) {
        if (!entry->used)
            status = error_set(error, STATUS_INVALID, "its config.json has no use for the tensor %.96s", entry->name);
    }
    tensors_free(&tensors);
    mem_free(folder);
    return status;
}

static bool is_of_pooled(const struct json *config)
{
    return is_absent_or(config, "module_input_name", "sentence_embedding") &&
           is_absent_or(config, "module_output_name", "sentence_embedding");
}

static enum status read_dense(struct reader *reader, const char *path, const struct json *config, struct error *error)
{
    struct sentence *sentence = reader->sentence;
    const struct json *activation = json_get(config, "activation_function");
    struct sentence_step step = {.inputs = model_vector_length(reader->desc),
                                 .outputs = (size_t)json_integer(json_get(config, "out_features"), 0),
                                 .normalizes_input = sentence->normalizes,
                                 .has_residual = json_bool(json_get(config, "use_residual"), false),
                                 .activation = SENTENCE_TANH};
    if (reader->desc->is_onnx)
        return error_set(error, STATUS_UNSUPPORTED, "a Dense step isn't supported with --engine onnx");
    if (config == NULL)
        return error_set(error, STATUS_NOT_FOUND, "config.json is missing: copy the model with its subfolders");
    if (!reader->has_pooled || !is_of_pooled(config) || sentence->steps_count == SENTENCE_STEPS_MAX)
        return error_set(error, STATUS_UNSUPPORTED, "shoal runs up to %d Dense steps, and only on the pooled vector",
                         SENTENCE_STEPS_MAX);
    if (step.outputs < 1 || step.outputs > SENTENCE_WIDTH_MAX)
        return error_set(error, STATUS_INVALID, "out_features must be from 1 to %d", SENTENCE_WIDTH_MAX);
    if (!read_activation(activation, SENTENCE_SILU, &step.activation))
        return error_set(error, STATUS_UNSUPPORTED, "activation_function %.96s isn't supported", text_of(activation));
    const enum status status = reader->options->vocab_only || reader->folder == NULL
                                   ? STATUS_OK
                                   : load_dense(reader, path, json_bool(json_get(config, "bias"), true), &step, error);
    sentence->steps[sentence->steps_count++] = step;
    sentence->normalizes = false;
    return status;
}

static enum status read_module(struct reader *reader, const struct json *module, struct error *error)
{
    static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_-";
    const struct json *type = json_get(module, "type"), *config;
    const char *path = text_of(json_get(module, "path"));
    const bool has_folder = path[0] != '\0' && strlen(path) < STEP_PATH_MAX && path[strspn(path, plain)] == '\0';
    char name[STEP_PATH_MAX + sizeof "/config.json"];
    (void)format_into(name, sizeof name, "%s/config.json", path);
    if (!bytes_starts_with(json_string(type), BYTES_LITERAL("sentence_transformers.")))
        reader->sentence->own_fault = "modules.json has a step with the model's own code, which shoal doesn't run";
    if (is_class(type, "Transformer") || is_class(type, "Dropout"))
        return STATUS_OK;
    if (reader->desc->pooling == MODEL_POOLING_SCORE) {
        set_fault(reader, "modules.json has a step that isn't supported in a reranker: %.96s", text_of(type));
        return STATUS_OK;
    }
    if (is_class(type, "Normalize")) {
        if (has_folder && !is_of_pooled(config_of(reader, name)))
            set_fault(reader, "%s: only the pooled vector can be normalized", name);
        reader->sentence->normalizes = true;
        return STATUS_OK;
    }
    const bool pools = is_class(type, "Pooling") && reader->sentence->steps_count == 0;
    if (!pools && !is_class(type, "Dense"))
        return error_set(error, STATUS_UNSUPPORTED, "modules.json has a step that isn't supported: %.96s",
                         text_of(type));
    if (!has_folder)
        return error_set(error, STATUS_INVALID, "modules.json names no folder for the step %.96s", text_of(type));
    enum status status = read_file(reader, name, JSON_OBJECT, &config, error);
    if (status != STATUS_OK)
        return status;
    if (pools && config == NULL)
        set_fault(reader, "%s is missing: copy the model with its subfolders", name);
    status = pools ? read_pooling(reader, config, error) : read_dense(reader, path, config, error);
    if (status != STATUS_OK)
        error_prefix(error, "%s", path);
    return status;
}

/* ---- what routers follow ------------------------------------------------------------------------------------ */

/* Keys that change what the model is given, or which of its outputs is taken. */
static void check_transformer(struct reader *reader, const struct json *config)
{
    static const char *const arguments[] = {"model_args",        "model_kwargs",   "config_args",
                                            "config_kwargs",     "tokenizer_args", "processor_kwargs",
                                            "processing_kwargs", "query_expansion"};
    const bool ranks = reader->desc->pooling == MODEL_POOLING_SCORE;
    const struct json *modalities = json_get(config, "modality_config"), *text = json_get(modalities, "text");
    for (size_t i = 0; i < COUNT_OF(arguments); i++) {
        const struct json *given = json_get(config, arguments[i]);
        if (json_count(given) > (json_get(given, "trust_remote_code") != NULL ? 1U : 0U))
            set_fault(reader, TRANSFORMER_FILE ": %s isn't supported", arguments[i]);
    }
    if (!is_absent_or(config, "transformer_task", ranks ? "sequence-classification" : "feature-extraction"))
        set_fault(reader, TRANSFORMER_FILE ": its transformer_task isn't supported");
    if (json_get(modalities, "message") != NULL)
        set_fault(reader, TRANSFORMER_FILE ": modality_config puts texts into a chat template, which isn't supported");
    if (!is_absent_or(text, "method", "forward") ||
        !is_absent_or(text, "method_output_name", ranks ? "logits" : "last_hidden_state"))
        set_fault(reader, TRANSFORMER_FILE ": modality_config names an output that isn't supported");
}

static enum status read_prompts(struct reader *reader, const struct json *config, struct error *error)
{
    struct sentence *sentence = reader->sentence;
    const struct json *prompts = json_get(config, "prompts"), *usual = json_get(config, "default_prompt_name"), *text;
    struct bytes name;
    if (json_count(prompts) > SENTENCE_PROMPTS_MAX) {
        set_fault(reader, MODEL_FILE " has more than %d prompts", SENTENCE_PROMPTS_MAX);
        return STATUS_OK;
    }
    sentence->prompts = arena_alloc_array(desc_arena(reader->desc), json_count(prompts) + 1, sizeof *sentence->prompts);
    for (void *at = NULL; json_kind(prompts) == JSON_OBJECT && json_next(prompts, &at, &name, &text);) {
        const struct sentence_prompt prompt = {desc_text(reader->desc, name),
                                               desc_text(reader->desc, json_string(text))};
        if (sentence->prompts == NULL || prompt.name == NULL || prompt.text == NULL)
            return desc_no_memory(error);
        if (json_kind(text) != JSON_STRING && json_kind(text) != JSON_NULL)
            set_fault(reader, MODEL_FILE ": the prompt %.64s is not a string", prompt.name);
        if (reader->desc->is_onnx && sentence->skips_prompt && prompt.text[0] != '\0') /* a graph may pool by itself */
            set_fault(reader, "include_prompt: false isn't supported with --engine onnx");
        sentence->prompts[sentence->prompts_count++] = prompt;
    }
    if (json_kind(usual) == JSON_NULL)
        return STATUS_OK;
    sentence->default_prompt = sentence_find_prompt(sentence, json_string(usual));
    if (sentence->default_prompt == NULL)
        set_fault(reader, MODEL_FILE ": default_prompt_name %.64s is not among its prompts", text_of(usual));
    return STATUS_OK;
}

/* Three releases of sentence-transformers have saved it in three places; the newest counts. */
static void read_score(struct reader *reader)
{
    const struct json *config = config_of(reader, "config.json");
    const struct json *name = json_get(config_of(reader, MODEL_FILE), "activation_fn");
    if (json_kind(name) == JSON_NULL)
        name = json_get(json_get(config, "sentence_transformers"), "activation_fn");
    if (json_kind(name) == JSON_NULL)
        name = json_get(config, "sbert_ce_default_activation_function");
    reader->desc->scores_are_logits = is_class(name, "Identity");
    if (!reader->options->is_legacy && !read_activation(name, SENTENCE_RELU, &reader->sentence->activation))
        set_fault(reader, "activation_fn %.96s isn't supported; Identity, Sigmoid, Tanh and ReLU are", text_of(name));
}

/* 0: there is none below `most`. */
static size_t limit_of(const struct json *value, size_t most)
{
    const double limit = json_number(value, 0);
    return limit >= 1 && limit < (double)most ? (size_t)limit : 0;
}

static enum status read_rest(struct reader *reader, struct error *error)
{
    struct model_desc *desc = reader->desc;
    struct sentence *sentence = reader->sentence;
    const struct json *config = config_of(reader, TRANSFORMER_FILE), *length = json_get(config, "max_seq_length");
    if (desc->encoder && json_integer(length, 0) > 0)
        desc->context_tokens = MIN_OF(desc->context_tokens, (size_t)json_integer(length, 0));
    if (desc->pooling == MODEL_POOLING_SCORE)
        read_score(reader);
    if (reader->options->is_legacy) {
        sentence->own_fault = NULL;
        return STATUS_OK;
    }
    const struct json *tokenizer = config_of(reader, "tokenizer_config.json"), *model = config_of(reader, MODEL_FILE);
    length = json_kind(length) != JSON_NULL ? length : json_get(tokenizer, "model_max_length");
    sentence->tokens_max = limit_of(length, desc->context_tokens > 0 ? desc->context_tokens : UINT32_MAX);
    sentence->truncates_left = json_is_string(json_get(tokenizer, "truncation_side"), "left");
    sentence->lowers = json_bool(json_get(config, "do_lower_case"), false);
    sentence->dimensions = limit_of(json_get(model, "truncate_dim"), model_vector_length(desc));
    if (!desc->encoder && !json_bool(json_get(config_of(reader, "config.json"), "is_causal"), true))
        sentence->own_fault = "config.json: is_causal is false, but shoal's engine runs decoders only with causal "
                              "attention; choose another --engine";
    check_transformer(reader, config);
    return read_prompts(reader, model, error);
}

/* Frees `files`. */
static enum status read_all(const char *folder, struct json *files, const struct model_options *options,
                            struct model_desc *desc, struct error *error)
{
    struct reader reader = {.folder = folder, .files = files, .options = options, .desc = desc};
    const struct json *modules = NULL;
    desc->sentence = reader.sentence = arena_alloc(desc_arena(desc), sizeof *reader.sentence);
    if (reader.sentence == NULL) {
        json_free(files);
        return desc_no_memory(error);
    }
    enum status status = read_file(&reader, "modules.json", JSON_ARRAY, &modules, error);
    for (size_t i = 0; status == STATUS_OK && i < json_count(modules); i++)
        status = read_module(&reader, json_at(modules, i), error);
    if ((options->vocab_only && !desc->is_onnx) || desc->pooling == MODEL_POOLING_SCORE)
        status = STATUS_OK; /* the steps are another program's business, or there are none */
    if (desc->pooling == MODEL_POOLING_NONE)
        desc->sentence = NULL;
    else if (status == STATUS_OK)
        status = read_rest(&reader, error);
    json_free(files);
    return status;
}

enum status pooling_load(const char *folder, const struct model_options *options, struct model_desc *desc,
                         struct error *error)
{
    return read_all(folder, json_new_object(), options, desc, error);
}

enum status pooling_read(const struct json *files, const struct model_options *options, struct model_desc *desc,
                         struct error *error)
{
    return read_all(NULL, json_share(files), options, desc, error);
}
