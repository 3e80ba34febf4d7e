/* hf: a Hugging Face folder as a description: configuration, weights, tokenizer, chat template.
 *
 * config.json and the weights must be there (unless only the vocabulary is asked for); generation_config.json,
 * tokenizer.json, tokenizer_config.json, chat_template.jinja and additional_chat_templates/ may be. Without a
 * tokenizer.json, tokenizer.model is read, then vocab.json with merges.txt, then vocab.txt, then tiktoken.model. */
#include <string.h>

#include "base/check.h"
#include "base/file.h"
#include "base/input/input.h"
#include "base/mem.h"
#include "model/builtin_templates.h"
#include "model/ends.h"
#include "model/folder.h"
#include "model/formats/advice.h"
#include "model/formats/config.h"
#include "model/formats/pooling.h"
#include "model/formats/quantized.h"
#include "model/formats/safetensors.h"
#include "model/onnx.h"
#include "model/owner.h"
#include "model/vocabulary/sentencepiece.h"
#include "model/vocabulary/tiktoken.h"
#include "model/vocabulary/tokenizer_config.h"
#include "model/vocabulary/tokenizer_json.h"
#include "model/vocabulary/vocab_files.h"

enum { CONFIG_BYTES_MAX = 16 << 20, TEMPLATE_BYTES_MAX = 1 << 20 };

/* *found is false when the file isn't there. */
static enum status read_binary(const char *folder, const char *name, size_t bytes_max, struct buf *out, bool *found,
                               struct error *error)
{
    char *path = file_join(folder, name);
    *found = file_exists(path);
    enum status status = *found ? model_folder_read(folder, name, bytes_max, out, error) : STATUS_OK;
    mem_free(path);
    return status;
}

/* The same, decoded. */
static enum status read_text(const char *folder, const char *name, size_t bytes_max, struct buf *out, bool *found,
                             struct error *error)
{
    enum status status = read_binary(folder, name, bytes_max, out, found, error);
    if (status != STATUS_OK || !*found)
        return status;
    status = input_decode(out, error);
    if (status == STATUS_OK)
        status = input_check_utf8(buf_bytes(out), error);
    if (status != STATUS_OK)
        error_prefix(error, "%s/%s", folder, name);
    return status;
}

struct json *hf_peek(const char *folder, const char *name)
{
    struct json *value = NULL;
    struct buf text;
    bool found;
    buf_init(&text, CONFIG_BYTES_MAX);
    const bool is_read = read_binary(folder, name, CONFIG_BYTES_MAX, &text, &found, NULL) == STATUS_OK && found &&
                         input_json(buf_bytes(&text), &value, &(struct error){0}) == STATUS_OK;
    buf_free(&text);
    return is_read ? value : NULL;
}

/* Reads and parses folder/name; *out stays NULL when the file isn't there. */
static enum status read_value(const char *folder, const char *name, enum json_kind kind, size_t bytes_max,
                              struct json **out, struct error *error)
{
    char *path = file_join(folder, name);
    struct buf text;
    enum status status = STATUS_OK;
    *out = NULL;
    buf_init(&text, bytes_max);
    if (file_exists(path)) {
        status = model_folder_read(folder, name, bytes_max, &text, error);
        if (status == STATUS_OK)
            status = input_json(buf_bytes(&text), out, error);
        if (status == STATUS_OK && json_kind(*out) != kind)
            status = error_set(error, STATUS_INVALID, "not a JSON %s", kind == JSON_ARRAY ? "array" : "object");
        if (status != STATUS_OK)
            error_prefix(error, "%s", name);
    }
    buf_free(&text);
    mem_free(path);
    return status;
}

static enum status read_json(const char *folder, const char *name, size_t bytes_max, struct json **out,
                             struct error *error)
{
    return read_value(folder, name, JSON_OBJECT, bytes_max, out, error);
}

static enum status load_config(const char *folder, const struct model_options *options, struct model_desc *desc,
                               struct error *error)
{
    struct json *config, *generation = NULL;
    enum status status = read_json(folder, "config.json", CONFIG_BYTES_MAX, &config, error);
    if (status == STATUS_OK && config == NULL && !options->vocab_only)
        status = error_set(error, STATUS_NOT_FOUND,
                           "config.json is missing: a model is a Hugging Face folder or a "
                           ".gguf file");
    else if (status == STATUS_OK && config != NULL) {
        status = config_read(config, options, desc, error);
        if (status != STATUS_OK)
            error_prefix(error, "config.json");
    }
    if (status == STATUS_OK)
        status = read_json(folder, "generation_config.json", CONFIG_BYTES_MAX, &generation, error);
    if (status == STATUS_OK && generation != NULL) {
        advice_of_folder(generation, &desc->sampling);
        status = config_read_generation(generation, desc, error);
        if (status != STATUS_OK)
            error_prefix(error, "generation_config.json");
    }
    json_free(config);
    json_free(generation);
    return status;
}

static enum status load_weights(const char *folder, struct model_desc *desc, struct error *error)
{
    struct tensors tensors;
    tensors_init(&tensors, desc_arena(desc));
    enum status status = safetensors_load(folder, desc, &tensors, error);
    if (status == STATUS_OK)
        status = quantized_join(&tensors, desc, error);
    if (status == STATUS_OK)
        status = tensors_bind(&tensors, TENSORS_HF, desc, error);
    tensors_free(&tensors);
    return status;
}

/* ---- chat templates ----------------------------------------------------------------------------------------- */

/* The two that have a use; a folder's others are of no interest. */
enum template_name { TEMPLATE_DEFAULT, TEMPLATE_TOOL_USE };

static enum status keep_template(enum template_name name, struct bytes source, struct model_desc *desc,
                                 struct error *error)
{
    if (source.length > TEMPLATE_BYTES_MAX)
        return error_set(error, STATUS_LIMIT, "the chat template is longer than %d bytes", TEMPLATE_BYTES_MAX);
    const char *text = desc_text(desc, source);
    if (text == NULL)
        return desc_no_memory(error);
    *(name == TEMPLATE_DEFAULT ? &desc->chat_template : &desc->tool_template) = text;
    *(name == TEMPLATE_DEFAULT ? &desc->chat_template_length : &desc->tool_template_length) = source.length;
    return STATUS_OK;
}

/* chat_template is a text, or a list of {name, template}. */
static enum status read_template(const struct json *value, struct model_desc *desc, struct error *error)
{
    if (json_kind(value) == JSON_STRING)
        return keep_template(TEMPLATE_DEFAULT, json_string(value), desc, error);
    enum status status = STATUS_OK;
    for (size_t i = 0; json_kind(value) == JSON_ARRAY && i < json_count(value) && status == STATUS_OK; i++) {
        const struct json *entry = json_at(value, i), *source = json_get(entry, "template");
        if (json_kind(source) != JSON_STRING)
            continue;
        if (json_is_string(json_get(entry, "name"), "default"))
            status = keep_template(TEMPLATE_DEFAULT, json_string(source), desc, error);
        else if (json_is_string(json_get(entry, "name"), "tool_use"))
            status = keep_template(TEMPLATE_TOOL_USE, json_string(source), desc, error);
    }
    return status;
}

static enum status load_template_file(const char *folder, const char *file, enum template_name name,
                                      struct model_desc *desc, struct error *error)
{
    struct buf text;
    bool found;
    buf_init(&text, TEMPLATE_BYTES_MAX);
    enum status status = read_text(folder, file, TEMPLATE_BYTES_MAX, &text, &found, error);
    if (found && name == TEMPLATE_DEFAULT)
        desc->tool_template = NULL; /* the field's others go with its default */
    if (found && status == STATUS_OK)
        status = keep_template(name, buf_bytes(&text), desc, error);
    buf_free(&text);
    return status;
}

/* The folder's own files win over tokenizer_config.json's field. chat_template.json is a processor's, and the last resort. */
enum status hf_load_templates(const char *folder, const struct json *config, struct model_desc *desc,
                              struct error *error)
{
    enum status status = read_template(json_get(config, "chat_template"), desc, error);
    if (status == STATUS_OK)
        status = load_template_file(folder, "chat_template.jinja", TEMPLATE_DEFAULT, desc, error);
    if (status == STATUS_OK && desc->chat_template == NULL) {
        struct json *file = hf_peek(folder, "chat_template.json");
        status = read_template(json_get(file, "chat_template"), desc, error);
        json_free(file);
    }
    if (status == STATUS_OK)
        status = load_template_file(folder, "additional_chat_templates/tool_use.jinja", TEMPLATE_TOOL_USE, desc, error);
    return status;
}

/* ---- the tokenizer ------------------------------------------------------------------------------------------ */

/* vocab.json with merges.txt, or vocab.txt; *found is false when there are none. */
static enum status load_vocab_files(const char *folder, const struct json *config, struct model_desc *desc, bool *found,
                                    struct error *error)
{
    struct json *added = NULL;
    struct buf vocab, merges, made;
    bool has_merges = false, words = false;
    buf_init(&vocab, JSON_LENGTH_MAX);
    buf_init(&merges, JSON_LENGTH_MAX);
    buf_init(&made, JSON_LENGTH_MAX);
    enum status status = read_text(folder, "vocab.json", JSON_LENGTH_MAX, &vocab, found, error);
    if (status == STATUS_OK && *found)
        status = read_text(folder, "merges.txt", JSON_LENGTH_MAX, &merges, &has_merges, error);
    if (status == STATUS_OK && *found && !has_merges)
        status = error_set(error, STATUS_NOT_FOUND, "merges.txt is missing next to vocab.json");
    if (status == STATUS_OK && !*found) {
        status = read_text(folder, "vocab.txt", JSON_LENGTH_MAX, &vocab, &words, error);
        *found = words;
    }
    if (status == STATUS_OK && *found)
        status = read_json(folder, "added_tokens.json", CONFIG_BYTES_MAX, &added, error);
    if (status == STATUS_OK && *found)
        status = words ? vocab_files_wordpiece(buf_bytes(&vocab), config, added, &made, error)
                       : vocab_files_bpe(buf_bytes(&vocab), buf_bytes(&merges), config, added, &made, error);
    if (status == STATUS_OK && *found) {
        status = tokenizer_json_read_text(buf_bytes(&made), config, desc, error);
        if (status != STATUS_OK)
            error_prefix(error, words ? "vocab.txt" : "vocab.json and merges.txt");
    }
    json_free(added);
    buf_free(&vocab);
    buf_free(&merges);
    buf_free(&made);
    return status;
}

/* Without `amends`, texts get the ids that 0.3.0 gave them. */
static enum status load_tokenizer(const char *folder, bool amends, struct model_desc *desc, struct error *error)
{
    struct json *config;
    struct buf text;
    bool found = false;
    buf_init(&text, JSON_LENGTH_MAX);
    enum status status = read_json(folder, "tokenizer_config.json", CONFIG_BYTES_MAX, &config, error);
    struct json *map = hf_peek(folder, "special_tokens_map.json"), *added = hf_peek(folder, "added_tokens.json");
    config = config != NULL ? config : json_new_object();
    if (status == STATUS_OK) {
        tokenizer_config_merge(config, amends ? map : NULL);
        status = read_text(folder, "tokenizer.json", JSON_LENGTH_MAX, &text, &found, error);
        if (status == STATUS_OK && found)
            status = tokenizer_json_read_text(buf_bytes(&text), config, desc, error);
        if (status != STATUS_OK)
            error_prefix(error, "tokenizer.json");
    }
    if (status == STATUS_OK && !found) {
        buf_clear(&text);
        status = read_binary(folder, "tokenizer.model", JSON_LENGTH_MAX, &text, &found, error);
        if (status == STATUS_OK && found)
            status = sentencepiece_read(buf_bytes(&text), config, desc, error);
        if (status != STATUS_OK)
            error_prefix(error, "tokenizer.model");
    }
    if (status == STATUS_OK && !found)
        status = load_vocab_files(folder, config, desc, &found, error);
    if (status == STATUS_OK && !found) {
        status = read_text(folder, "tiktoken.model", JSON_LENGTH_MAX, &text, &found, error);
        if (status == STATUS_OK && found)
            status = tiktoken_read(buf_bytes(&text), config, desc, error);
        if (status != STATUS_OK)
            error_prefix(error, "tiktoken.model");
    }
    buf_free(&text);
    if (status == STATUS_OK && found && amends)
        status = tokenizer_config_apply(config, added, desc, error);
    json_free(map);
    json_free(added);
    if (status == STATUS_OK)
        status = ends_lead(desc, tokenizer_config_token(json_get(config, "eos_token")), error);
    if (status == STATUS_OK)
        status = hf_load_templates(folder, config, desc, error);
    tokenizer_config_name_tokens(config, desc);
    json_free(config);
    return status == STATUS_OK ? builtin_templates_apply(desc, (struct bytes){0}, error) : status;
}

/* Everything but config.json. */
static enum status load_rest(const char *folder, const struct model_options *options, struct model_desc *desc,
                             struct error *error)
{
    enum status status = pooling_load(folder, options, desc, error);
    if (status == STATUS_OK && !options->vocab_only)
        status = load_weights(folder, desc, error);
    if (status == STATUS_OK)
        status = load_tokenizer(folder, !options->is_legacy || desc->pooling == MODEL_POOLING_NONE, desc, error);
    if (status == STATUS_OK && options->vocab_only && desc->vocab == NULL)
        status = error_set(error, STATUS_NOT_FOUND, "tokenizer.json is missing");
    if (status == STATUS_OK && desc->pooling == MODEL_POOLING_SCORE && desc->tokenizer.between_count == 0)
        status = error_set(error, STATUS_UNSUPPORTED, "the reranker's tokenizer has no separator for a pair of texts");
    return status == STATUS_OK ? desc_check_vocab(desc, error) : status;
}

/* A file was not found. The reason may be that the folder is models--OWNER--NAME of a Hugging Face cache. */
static enum status name_snapshot(const char *folder, struct error *error)
{
    char *snapshots = file_join(folder, "snapshots"), *config = file_join(folder, "config.json");
    struct file_names names = file_list(snapshots);
    struct buf commit;
    size_t chosen = 0;
    buf_init(&commit, 64);
    if (model_folder_read(folder, "refs/main", commit.max, &commit, NULL) == STATUS_OK) {
        for (size_t i = 0; i < names.count; i++)
            chosen = bytes_is(bytes_trim(buf_bytes(&commit), BYTES_BLANKS), names.items[i]) ? i : chosen;
    }
    enum status status = STATUS_NOT_FOUND;
    if (names.count > 0 && !file_exists(config))
        status = error_set(error, STATUS_INVALID, "this is a cache folder, not a model: give its snapshot, %s/%s",
                           snapshots, names.items[chosen]);
    buf_free(&commit);
    file_names_free(&names);
    mem_free(config);
    mem_free(snapshots);
    return status;
}

enum status hf_load(const char *folder, const struct model_options *options, struct model_desc *desc,
                    struct error *error)
{
    enum status status = load_config(folder, options, desc, error);
    status = status == STATUS_OK ? load_rest(folder, options, desc, error) : status;
    return status == STATUS_NOT_FOUND ? name_snapshot(folder, error) : status;
}

static enum status load_onnx_config(const char *folder, const struct model_options *options, struct model_desc *desc,
                                    struct error *error)
{
    struct json *config, *tokenizer = NULL;
    enum status status = read_json(folder, "config.json", CONFIG_BYTES_MAX, &config, error);
    if (status == STATUS_OK && config == NULL)
        status = error_set(error, STATUS_NOT_FOUND,
                           "config.json is missing: put it and the tokenizer's files beside the graph");
    if (status == STATUS_OK)
        status = read_json(folder, "tokenizer_config.json", CONFIG_BYTES_MAX, &tokenizer, error);
    if (status == STATUS_OK) {
        status = config_read(config, options, desc, error);
        status = status == STATUS_OK ? onnx_config(config, tokenizer, desc, error) : status;
        if (status != STATUS_OK)
            error_prefix(error, "config.json");
    }
    json_free(config);
    json_free(tokenizer);
    return status;
}

enum status hf_load_onnx(const char *graph, bool is_legacy, struct model_desc *desc, struct error *error)
{
    const struct model_options options = {.vocab_only = true, .is_legacy = is_legacy};
    const size_t length = (size_t)(onnx_graph_name(graph, NULL, NULL) - graph);
    char *folder = length > 0 ? mem_strndup(graph, length) : mem_strdup(".");
    enum status status = load_onnx_config(folder, &options, desc, error);
    if (status == STATUS_OK)
        status = load_rest(folder, &options, desc, error);
    if (status == STATUS_OK && desc->pooling == MODEL_POOLING_NONE)
        status = error_set(error, STATUS_UNSUPPORTED,
                           "the model generates text, and --engine onnx runs only embedding models and rerankers: "
                           "serve its safetensors or a GGUF with another engine");
    mem_free(folder);
    return status;
}

enum status model_check_folder(const char *path, struct error *error)
{
    const struct model_options options = {0};
    struct model_desc *desc = desc_new();
    const enum status status = load_config(path, &options, desc, error);
    model_close(desc);
    return status;
}
