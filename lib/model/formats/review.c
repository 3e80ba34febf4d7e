/* review: see review.h. */
#include "model/formats/review.h"

#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"
#include "model/folder.h"
#include "model/formats/adapter.h"
#include "model/formats/advice.h"
#include "model/formats/config.h"
#include "model/onnx.h"
#include "model/owner.h"
#include "model/vocabulary/tokenizer_config.h"

enum { KEYS_BYTES_MAX = 300, STEPS_MAX = 64 };

struct reviewer {
    const char *folder;
    const struct model_desc *desc;
    bool is_adapter, is_foreign;
    struct review *out;
};

/* Keys of one file, as lists for a message. */
struct findings {
    struct buf refused, ignored, unknown;
};

/* NULL: there is no room for another. */
static struct error *next_warning(const struct reviewer *reviewer)
{
    struct review *out = reviewer->out;
    return out->warnings_count < REVIEW_WARNINGS_MAX ? &out->warnings[out->warnings_count++] : NULL;
}
#define WARN(reviewer, ...)   (void)error_set(next_warning(reviewer), STATUS_UNSUPPORTED, __VA_ARGS__)
#define REFUSE(reviewer, ...) (void)error_set(&(reviewer)->out->refusal, STATUS_UNSUPPORTED, __VA_ARGS__)

static bool is_listed(const char *list, const char *name)
{
    for (char pattern[64]; list != NULL && *list != '\0'; list += strspn(list, " ")) {
        const size_t length = strcspn(list, " ");
        if (fnmatch(bytes_to_text(pattern, sizeof pattern, bytes_of(list, length)), name, 0) == 0)
            return true;
        list += length;
    }
    return false;
}

static void note(struct buf *list, const char *name)
{
    if (list->length < KEYS_BYTES_MAX)
        buf_printf(list, "%s%.64s", list->length > 0 ? ", " : "", name);
    else if (list->data[list->length - 1] != '.')
        buf_append_text(list, ", ...");
}

/* Of a list of TYPE:KEY=VALUE, in which TYPE: may be left out. */
static bool has_setting(const char *list, const struct model_desc *desc, const char *setting)
{
    char typed[192];
    (void)snprintf(typed, sizeof typed, "%s:%.128s", desc != NULL ? desc->architecture : "", setting);
    return is_listed(list, setting) || is_listed(list, typed);
}

static void sort_keys(const struct reviewer *reviewer, const struct review_row *row, const struct json *object,
                      struct findings *found)
{
    const struct model_desc *desc = reviewer->desc;
    const struct json *value;
    struct bytes name;
    for (size_t i = 0; json_kind(object) == JSON_ARRAY && i < json_count(object); i++)
        sort_keys(reviewer, row, json_at(object, i), found);
    for (void *at = NULL; json_next(object, &at, &name, &value);) {
        const char *key = (const char *)name.data, *text = json_text(value);
        const enum json_kind kind = json_kind(value);
        char setting[128], number[32];
        (void)snprintf(number, sizeof number, "%g", json_number(value, -1));
        (void)snprintf(setting, sizeof setting, "%.64s=%.48s", key,
                       text != NULL         ? text
                       : kind == JSON_TRUE  ? "true"
                       : kind == JSON_FALSE ? "false"
                                            : number);
        /* An embedding model's pipeline judges that one. */
        const bool is_pipelines = strcmp(key, "is_causal") == 0 && desc != NULL && desc->pooling != MODEL_POOLING_NONE;
        if (kind == JSON_NULL || (kind >= JSON_ARRAY && json_count(value) == 0) ||
            has_setting(row->neutral, desc, setting) || is_pipelines)
            continue;
        if (is_listed(row->objects, key))
            sort_keys(reviewer, row, value, found);
        else if (is_listed(row->refused, key) || has_setting(row->refused, desc, setting))
            note(&found->refused, kind < JSON_ARRAY ? setting : key);
        else if (reviewer->is_foreign && is_listed(row->ignored, key) && is_listed(ADVICE_DEFAULTS_KEYS, key))
            WARN(reviewer, "generation_config.json: %s applies only as one of the model's --request-defaults", key);
        else if (!is_listed(row->used, key) && !is_listed(row->harmless, key))
            note(is_listed(row->ignored, key) ? &found->ignored : &found->unknown, key);
    }
}

static void review_keys(const struct reviewer *reviewer, const struct review_row *row, const char *name)
{
    struct findings found;
    struct json *root = hf_peek(reviewer->folder, name);
    buf_init(&found.unknown, ERROR_TEXT_MAX);
    found.refused = found.ignored = found.unknown;
    if (root == NULL)
        WARN(reviewer, "%s is ignored, since it can't be read as JSON", name);
    sort_keys(reviewer, row, root, &found);
    if (found.refused.length > 0)
        REFUSE(reviewer, "%s: %s isn't supported: %s", name, buf_text(&found.refused),
               row->cure != NULL ? row->cure : "choose another --engine");
    if (found.ignored.length > 0)
        WARN(reviewer, "%s: shoal does not apply %s, so its output may differ from transformers'%s", name,
             buf_text(&found.ignored), strcmp(name, "generation_config.json") == 0 ? "; see --request-defaults" : "");
    if (found.unknown.length > 0)
        WARN(reviewer, "%s: unknown settings are ignored: %s", name, buf_text(&found.unknown));
    buf_free(&found.refused);
    buf_free(&found.ignored);
    buf_free(&found.unknown);
    json_free(root);
}

/* The readers pass over some optional files that they may not open. */
static bool warn_if_refused(const struct reviewer *reviewer, const char *name)
{
    struct error why;
    int fd = -1;
    const enum status status = model_folder_open(reviewer->folder, name, &fd, &why);
    if (status == STATUS_OK)
        close(fd);
    else if (status == STATUS_INVALID)
        WARN(reviewer, "a file is ignored: %s", why.text);
    return status == STATUS_INVALID;
}

static void review_weights(const struct reviewer *reviewer)
{
    char *single = file_join(reviewer->folder, "model.safetensors");
    struct json *index = file_exists(single) ? hf_peek(reviewer->folder, "model.safetensors.index.json") : NULL;
    const struct json *file;
    bool has_shards = false;
    for (void *at = NULL; json_next(json_get(index, "weight_map"), &at, NULL, &file);)
        has_shards |= !json_is_string(file, "model.safetensors");
    if (has_shards)
        REFUSE(reviewer, REVIEW_TWO_SETS_OF_WEIGHTS);
    json_free(index);
    mem_free(single);
}

static void review_file(const struct reviewer *reviewer, const char *name)
{
    if (is_listed("*.json", name) && warn_if_refused(reviewer, name))
        return;
    const struct review_row *row = review_rows;
    while (row->files != NULL && !is_listed(row->files, name))
        row++;
    const bool is_adapters = strcmp(name, "adapter_config.json") == 0;
    if (is_adapters && !reviewer->is_adapter && !adapter_is_at(reviewer->folder))
        WARN(reviewer,
             "the folder also has a LoRA adapter, which is not part of this model: to apply it, give the folder "
             "again to `shoal model add --base`, or as --adapter");
    else if (row->files != NULL && is_adapters == reviewer->is_adapter &&
             (row->is_for_routers || !reviewer->is_foreign))
        review_keys(reviewer, row, name);
    else if (row->files == NULL && !reviewer->is_foreign && is_listed(review_telling_files, name) &&
             !is_listed(review_known_files, name))
        WARN(reviewer, "the unknown file %s is ignored", name);
}

static void review_steps(const struct reviewer *reviewer)
{
    struct json *modules = hf_peek(reviewer->folder, "modules.json");
    for (size_t i = 0; i < MIN_OF(json_count(modules), (size_t)STEPS_MAX); i++) {
        const char *step = json_text(json_get(json_at(modules, i), "path"));
        if (step == NULL || step[0] == '\0' || strpbrk(step, "./") != NULL)
            continue;
        char *name = file_join(step, "config.json"), *path = file_join(reviewer->folder, name);
        if (file_exists(path))
            review_file(reviewer, name);
        mem_free(name);
        mem_free(path);
    }
    json_free(modules);
}

/* ---- tokens and templates ---- */

static struct bytes template_of(const struct model_desc *desc)
{
    return bytes_trim(bytes_of(desc->chat_template, desc->chat_template_length), BYTES_BLANKS);
}

static bool has_token(const struct model_desc *desc, size_t id, const struct json *token)
{
    return id < desc->vocab->count && bytes_equal(desc->vocab->tokens[id].piece, tokenizer_config_token(token));
}

static void review_tokens(const struct reviewer *reviewer, const struct json *config)
{
    const struct model_desc *desc = reviewer->desc;
    const struct json *value, *end = json_get(config, "eos_token");
    struct bytes key;
    bool ends = tokenizer_config_token(end).length == 0 || desc->pooling != MODEL_POOLING_NONE;
    for (size_t i = 0; i < desc->eos_count; i++)
        ends |= has_token(desc, desc->eos_ids[i], end);
    if (!ends)
        WARN(reviewer, "its eos_token %.64s does not end the answers of %s: send it as `stop`",
             (const char *)tokenizer_config_token(end).data, desc->id);
    if (json_bool(json_get(config, "add_eos_token"), false) && desc->tokenizer.around_count[1] == 0 &&
        !reviewer->is_adapter)
        WARN(reviewer, "tokenizer_config.json: add_eos_token is ignored; only tokenizer.json can append a token");
    for (void *at = NULL; json_next(json_get(config, "added_tokens_decoder"), &at, &key, &value);) {
        const size_t id = strtoul((const char *)key.data, NULL, 10);
        const bool counts =
            !reviewer->is_adapter || json_bool(json_get(value, "special"), false); /* GGUFs respell others */
        if (counts && id < desc->vocab->count && !has_token(desc, id, value)) {
            WARN(reviewer,
                 "added_tokens_decoder differs from the tokenizer of %s, first at id %zu; the tokenizer counts",
                 desc->id, id);
            break;
        }
    }
}

/* Whether it asks for an end token or a default that the base does not have. */
static bool generates_otherwise(const struct json *generation, const struct model_desc *base)
{
    const struct json *ends = json_get(generation, "eos_token_id");
    struct model_sampling own = base->sampling;
    advice_of_folder(generation, &own);
    bool does = !advice_is_same(&own, &base->sampling);
    for (size_t i = 0; i < (json_is_integer(ends) ? 1 : json_count(ends)); i++) {
        const int64_t id = json_integer(json_is_integer(ends) ? ends : json_at(ends, i), -1);
        size_t known = 0;
        while (known < base->eos_count && base->eos_ids[known] != id)
            known++;
        does |= known == base->eos_count;
    }
    return does;
}

/* An adapter's requests are prepared as its base's are. */
static void compare_with_base(const struct reviewer *reviewer, const struct json *config)
{
    const struct model_desc *base = reviewer->desc;
    struct model_desc *own = desc_new();
    struct json *generation = hf_peek(reviewer->folder, "generation_config.json");
    const bool has_template =
        hf_load_templates(reviewer->folder, config, own, NULL) != STATUS_OK || own->chat_template != NULL;
    if (base == NULL && (has_template || generation != NULL))
        WARN(reviewer, "the base can't be read here to compare them, and chats use its chat template and "
                       "generation_config.json, not the adapter's");
    if (base != NULL && has_template && !bytes_equal(template_of(own), template_of(base)))
        REFUSE(reviewer,
               "the adapter's chat template differs from its base's, which chats use: if it was trained with its own, "
               "give "
               "that to the base, in its folder or as --chat-template; otherwise remove it from the adapter's folder");
    if (base != NULL && generates_otherwise(generation, base))
        REFUSE(reviewer, "the adapter's generation_config.json differs from its base's, which requests use: remove it, "
                         "and give its values "
                         "to the adapter as --request-defaults, with its end tokens as `stop`");
    json_free(generation);
    model_close(own);
}

void review_folder(const struct model_desc *desc, const char *adapter, bool is_foreign, struct review *out)
{
    char *folder = mem_strdup(adapter != NULL ? adapter : desc->path);
    if (adapter == NULL && desc->is_onnx)
        folder[onnx_graph_name(folder, NULL, NULL) - folder] = '\0';
    const struct reviewer reviewer = {folder[0] != '\0' ? folder : ".", desc, adapter != NULL, is_foreign, out};
    struct file_names names = file_list(reviewer.folder);
    struct json *config = hf_peek(reviewer.folder, "tokenizer_config.json");
    struct json *map = hf_peek(reviewer.folder, "special_tokens_map.json");
    if (json_kind(config) == JSON_OBJECT)
        tokenizer_config_merge(config, map);
    json_free(map);
    *out = (struct review){0};
    if (adapter != NULL)
        compare_with_base(&reviewer, config);
    if (desc != NULL && desc->vocab != NULL)
        review_tokens(&reviewer, config);
    review_weights(&reviewer);
    review_steps(&reviewer);
    for (size_t i = 0; i < names.count; i++)
        review_file(&reviewer, names.items[i]);
    json_free(config);
    file_names_free(&names);
    mem_free(folder);
}
