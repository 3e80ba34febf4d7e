/* choose: see choose.h. */
#include "hub/choose.h"

#include <ctype.h>
#include <fnmatch.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/buf.h"
#include "base/check.h"
#include "hub/graphs.h"
#include "model/desc.h"
#include "model/onnx.h"

enum { PART_ENDING = 20, PARTS_MAX = 1024 }; /* -00001-of-00003.gguf */

/* What model/formats/hf reads, and what says how an embedding model pools. */
static const char *const known[] = {
    "config.json",
    "generation_config.json",
    "tokenizer_config.json",
    "tokenizer.json",
    "tokenizer.model",
    "vocab.json",
    "merges.txt",
    "vocab.txt",
    "tiktoken.model",
    "added_tokens.json",
    "special_tokens_map.json",
    "chat_template.jinja",
    "chat_template.json",
    "adapter_config.json", /* for model/formats/review */
    "additional_chat_templates/tool_use.jinja",
    "modules.json",
    "1_Pooling/config.json",
    "config_sentence_transformers.json",
    "sentence_bert_config.json",
    "2_Dense/config.json",
    "3_Dense/config.json",
    "4_Dense/config.json",
    "2_Dense/model.safetensors",
    "3_Dense/model.safetensors",
    "4_Dense/model.safetensors",
    "model.safetensors",
    "model.safetensors.index.json",
};

/* What other inference servers read besides. Where a folder can be listed, they get all files with the endings below. */
static const char *const known_to_others[] = {
    "preprocessor_config.json",
    "processor_config.json",
    "video_preprocessor_config.json",
    "hf_quant_config.json",
    "quantize_config.json",
    "params.json",
    "tekken.json",
    "consolidated.safetensors",
    HUB_MISTRAL_INDEX,
};
static const char *const endings_of_others[] = {".json", ".py", ".model", ".tiktoken", ".jinja"};

/* PEFT's, in the order of an adapter's digest (model/formats/adapter.h). */
static const char *const known_of_adapters[] = {"adapter_config.json", "adapter_model.safetensors"};
/* Downloaded with them for model/formats/review, but not given to the nodes. */
static const char *const beside_adapters[] = {"tokenizer_config.json", "chat_template.jinja"};

/* By which a GGUF is chosen when nobody says which. */
static const char *const preferred[] = {"Q4_K_M", "Q4_K_XL", "Q4_K_S", "Q4_1",   "Q4_0",      "Q5_K_M",
                                        "Q5_K_S", "Q5_1",    "Q5_0",   "Q6_K",   "Q8_0",      "BF16",
                                        "F16",    "FP16",    "F32",    "MXFP4",  "MXFP4_MOE", "IQ4_XS",
                                        "IQ4_NL", "Q3_K_L",  "Q3_K_M", "Q3_K_S", "Q2_K"};

/* The last five are the weights. */
static size_t known_count(enum hub_use use)
{
    return COUNT_OF(known) - (use == HUB_FOR_TOKENIZER || use == HUB_FOR_ONNX ? 5 : 0);
}

const char *hub_known_file(size_t index, enum hub_use use)
{
    if (use == HUB_FOR_ADAPTER)
        return index < COUNT_OF(known_of_adapters) ? known_of_adapters[index] : NULL;
    if (index < known_count(use))
        return known[index];
    index -= known_count(use);
    return hub_is_for_others(use) && index < COUNT_OF(known_to_others) ? known_to_others[index] : NULL;
}

bool hub_are_unusual_weights(const char *name)
{
    return fnmatch("*.safetensors", name, FNM_PATHNAME) == 0 && strncmp(name, "model", 5) != 0 &&
           strcmp(name, known_of_adapters[1]) != 0;
}

void hub_choice_free(struct hub_choice *choice)
{
    hub_files_free(&choice->files);
}

/* ── names of GGUFs ──────────────────────────────────────────────────────────────────────────────────────────── */

static bool is_gguf(const char *path)
{
    const size_t length = strlen(path);
    return length > 5 && strcasecmp(path + length - 5, ".gguf") == 0;
}

/* Five digits; 0: others are there. */
static unsigned five_digits(const char *text)
{
    unsigned value = 0;
    for (size_t i = 0; i < 5; i++) {
        if (!isdigit((unsigned char)text[i]))
            return 0;
        value = value * 10 + (unsigned)(text[i] - '0');
    }
    return value;
}

/* The number of parts in a name that ends in -00001-of-00003.gguf; 0: it isn't split. */
static unsigned parts_of(const char *path, unsigned *part)
{
    const size_t length = strlen(path);
    const char *ending = path + length - MIN_OF(length, (size_t)PART_ENDING);
    if (length <= PART_ENDING || !is_gguf(path) || ending[0] != '-' || strncmp(ending + 6, "-of-", 4) != 0)
        return 0;
    const unsigned count = five_digits(ending + 10);
    *part = five_digits(ending + 1);
    return *part >= 1 && *part <= count && count <= PARTS_MAX ? count : 0;
}

bool hub_gguf_part(const char *path, unsigned part, char out[HUB_PATH_MAX])
{
    unsigned here;
    const unsigned count = parts_of(path, &here);
    if (part < 1 || part > count)
        return false;
    snprintf(out, HUB_PATH_MAX, "%.*s-%05u-of-%05u%s", (int)(strlen(path) - PART_ENDING), path, part, count,
             path + strlen(path) - 5);
    return true;
}

/* The length of a GGUF's path without its ending and part. */
static size_t stem_of(const char *path)
{
    unsigned part;
    return strlen(path) - (parts_of(path, &part) > 0 ? PART_ENDING : 5);
}

static bool has_word(const char *path, const char *word)
{
    const char *name = strrchr(path, '/');
    return strcasestr(name != NULL ? name : path, word) != NULL;
}

bool hub_gguf_is_model(const char *path)
{
    unsigned part;
    char type[HUB_TAG_MAX];
    if (!is_gguf(path) || (parts_of(path, &part) > 0 && part > 1))
        return false;
    hub_gguf_type(basename(path), type);
    /* Beside models lie what encodes their images, and the statistics by which they were quantised. */
    return !has_word(path, "mmproj") && (!has_word(path, "imatrix") || type[0] != '\0');
}

bool hub_gguf_is_named_as_head(const char *path)
{
    static const char *const words[] = {"mtp", "dflash", "eagle3", "draft"};
    const char *name = basename(path), *folder = name - (name > path);
    while (folder > path && folder[-1] != '/')
        folder--;
    for (size_t i = 0; i < COUNT_OF(words); i++) {
        const size_t length = strlen(words[i]);
        if ((strncasecmp(name, words[i], length) == 0 && !isalnum((unsigned char)name[length])) ||
            (strncasecmp(folder, words[i], length) == 0 && folder[length] == '/'))
            return true;
    }
    return false;
}

static bool begins_type(const char *text)
{
    static const char *const types[] = {"BF16", "F16", "FP16", "F32", "FP32", "MXFP4"};
    for (size_t i = 0; i < COUNT_OF(types); i++) {
        if (strncasecmp(text, types[i], strlen(types[i])) == 0)
            return true;
    }
    text += strchr("iItT", text[0]) != NULL; /* IQ4_XS, TQ1_0 */
    return (text[0] == 'q' || text[0] == 'Q') && isdigit((unsigned char)text[1]);
}

void hub_gguf_type(const char *path, char out[HUB_TAG_MAX])
{
    const size_t end = stem_of(path);
    out[0] = '\0';
    for (size_t i = 0; i < end; i++) {
        if ((i > 0 && strchr("-._/", path[i - 1]) == NULL) || !begins_type(path + i))
            continue;
        const size_t length = MIN_OF(strcspn(path + i, "-./"), end - i);
        if (length >= HUB_TAG_MAX)
            continue;
        for (size_t c = 0; c < length; c++)
            out[c] = (char)toupper((unsigned char)path[i + c]);
        out[length] = '\0';
    }
}

bool hub_gguf_runs(const char *type)
{
    char name[HUB_TAG_MAX];
    snprintf(name, sizeof name, "%s", strncmp(type, "FP", 2) == 0 ? type + 1 : type);
    if (strncmp(type, "FP", 2) == 0)
        name[0] = 'F';
    for (;;) { /* Q4_K_M has tensors of type Q4_K */
        for (size_t i = 0; i < MODEL_TYPE_COUNT; i++) {
            if (strcmp(name, model_type_name((enum model_type)i)) == 0)
                return true;
        }
        char *last = strrchr(name, '_');
        if (last == NULL)
            return type[0] == '\0';
        *last = '\0';
    }
}

/* Whether the path says the tag as a word: Q4_K is none of Q4_K_M's. */
static bool has_tag(const char *path, const char *tag)
{
    const size_t end = stem_of(path), length = strlen(tag);
    for (size_t i = 0; i + length <= end; i++) {
        if (strncasecmp(path + i, tag, length) == 0 && (i == 0 || strchr("-._/", path[i - 1]) != NULL) &&
            (i + length == end || strchr("-./", path[i + length]) != NULL))
            return true;
    }
    return false;
}

/* ── choosing ────────────────────────────────────────────────────────────────────────────────────────────────── */

/* Whether a file lies in the folder or below it. */
static bool is_below(const char *path, const char *folder)
{
    const size_t length = strlen(folder);
    return length == 0 || (strncmp(path, folder, length) == 0 && path[length] == '/');
}

/* The shortest path of those that fit, since longer ones say of a variant what it is. */
static const struct hub_file *best_gguf(const struct hub_files *files, const char *folder, const char *tag)
{
    const struct hub_file *best = NULL;
    for (size_t i = 0; i < files->count; i++) {
        const struct hub_file *file = &files->list[i];
        if (!hub_gguf_is_model(file->path) || !is_below(file->path, folder) ||
            (tag != NULL && !has_tag(file->path, tag)))
            continue;
        const size_t length = strlen(file->path), shortest = best != NULL ? strlen(best->path) : 0;
        if (best == NULL || length < shortest || (length == shortest && strcmp(file->path, best->path) < 0))
            best = file;
    }
    return best;
}

/* "Q2_K, Q4_K_M", of what is there. */
static void list_types(const struct hub_files *files, const char *folder, struct buf *out)
{
    char type[HUB_TAG_MAX], word[HUB_TAG_MAX + 4];
    for (size_t i = 0; i < files->count && out->length < 200; i++) {
        if (!hub_gguf_is_model(files->list[i].path) || !is_below(files->list[i].path, folder))
            continue;
        hub_gguf_type(files->list[i].path, type);
        snprintf(word, sizeof word, "%s, ", type);
        if (type[0] != '\0' && strstr(buf_text(out), word) == NULL)
            buf_append_text(out, word);
    }
    if (out->length > 2)
        out->data[out->length -= 2] = '\0';
}

static enum status no_gguf(const struct hub_files *files, const struct hub_name *name, const char *folder,
                           struct error *error)
{
    struct buf types;
    buf_init(&types, 1024);
    list_types(files, folder, &types);
    const enum status status =
        name->tag[0] != '\0'
            ? error_set(error, STATUS_NOT_FOUND, "%s has no GGUF of type %s%s%s", name->repo, name->tag,
                        types.length > 0 ? "; it has " : "", buf_text(&types))
            : error_set(error, STATUS_UNSUPPORTED, "%s has only GGUFs of types that shoal doesn't support: %s",
                        name->repo, buf_text(&types));
    buf_free(&types);
    return status;
}

static enum status add(struct hub_choice *out, const struct hub_file *file, struct error *error)
{
    return hub_files_add(&out->files, file->path, file->size, file->digest)
               ? STATUS_OK
               : error_set(error, STATUS_LIMIT, "the model has too many files");
}

/* One GGUF with its parts. */
static enum status take_gguf(const struct hub_files *files, const struct hub_file *first, enum hub_use use,
                             struct hub_choice *out, struct error *error)
{
    char type[HUB_TAG_MAX], path[HUB_PATH_MAX];
    hub_gguf_type(first->path, type);
    if (use == HUB_FOR_SHOAL && !hub_gguf_runs(type))
        return error_set(error, STATUS_UNSUPPORTED, "%.200s: shoal doesn't support weights of type %s", first->path,
                         type);
    snprintf(out->opens, sizeof out->opens, "%s", first->path);
    enum status status = add(out, first, error);
    for (unsigned part = 2; status == STATUS_OK && hub_gguf_part(first->path, part, path); part++) {
        const struct hub_file *file = hub_files_find(files, path);
        status = file != NULL ? add(out, file, error) : error_set(error, STATUS_NOT_FOUND, "%.200s is missing", path);
    }
    return status;
}

/* With all of its parts; 0: unknown. */
static double bytes_of_gguf(const struct hub_files *files, const struct hub_file *file)
{
    char path[HUB_PATH_MAX];
    double bytes = 0;
    for (unsigned part = 2; file != NULL && file->size != HUB_SIZE_UNKNOWN; part++) {
        bytes += (double)file->size;
        if (!hub_gguf_part(file->path, part, path))
            return bytes;
        file = hub_files_find(files, path);
    }
    return 0;
}

/* What a GGUF's name and size tell. */
struct candidate {
    char title[HUB_PATH_MAX]; /* its name before the type */
    double bytes, bits;       /* of all, and roughly of one weight; 0: unknown */
    bool is_doubtful;         /* it is named like a draft head or a calibration file */
};

static struct candidate candidate_of(const struct hub_files *files, const struct hub_file *file)
{
    char type[HUB_TAG_MAX];
    const char *name = basename(file->path);
    hub_gguf_type(file->path, type);
    const char *at = type[0] != '\0' ? strcasestr(name, type) : NULL;
    struct candidate out = {.bytes = bytes_of_gguf(files, file),
                            .bits = (double)strtoul(type + strcspn(type, "0123456789"), NULL, 10),
                            .is_doubtful = hub_gguf_is_named_as_head(file->path) || has_word(name, "imatrix")};
    const size_t length = at != NULL ? (size_t)(at - name) : stem_of(name);
    (void)bytes_to_text(out.title, sizeof out.title, bytes_trim_end(bytes_of(name, length), "-._"));
    return out;
}

/* Whether it only goes with the largest GGUF: it has under half as many weights, and is not named like a model of its own. */
static bool is_companion(const struct candidate *one, const struct candidate *largest)
{
    const double weights = one->bytes / (one->bits > 0 ? one->bits : 4);
    const bool is_small = one->bytes > 0 && 2 * weights < largest->bytes / (largest->bits > 0 ? largest->bits : 16);
    const bool has_its_title = largest->title[0] != '\0' && strcasestr(one->title, largest->title) != NULL;
    /* Bytes count as well, since a type may apply to only a few tensors. */
    return is_small && (one->is_doubtful || (has_its_title && 2 * one->bytes < largest->bytes));
}

/* The folder's GGUFs without their companions: all of them, and those whose names raise no doubt. */
static void find_models(const struct hub_files *files, const char *folder, struct hub_files *all,
                        struct hub_files *sure)
{
    struct candidate largest = {0};
    for (size_t i = 0; i < files->count; i++) {
        const struct hub_file *file = &files->list[i];
        if (hub_gguf_is_model(file->path) && is_below(file->path, folder) && bytes_of_gguf(files, file) > largest.bytes)
            largest = candidate_of(files, file);
    }
    for (size_t i = 0; i < files->count; i++) {
        const struct hub_file *file = &files->list[i];
        if (!hub_gguf_is_model(file->path) || !is_below(file->path, folder))
            continue;
        const struct candidate one = candidate_of(files, file);
        if (is_companion(&one, &largest))
            continue;
        (void)hub_files_add(all, file->path, file->size, file->digest);
        if (!one.is_doubtful)
            (void)hub_files_add(sure, file->path, file->size, file->digest);
    }
}

static const struct hub_file *usual_gguf(const struct hub_files *files, const char *folder, enum hub_use use)
{
    const struct hub_file *found = NULL;
    char type[HUB_TAG_MAX];
    for (size_t i = 0; i < COUNT_OF(preferred) && found == NULL; i++)
        found = best_gguf(files, folder, preferred[i]);
    if (found != NULL || (found = best_gguf(files, folder, NULL)) == NULL)
        return found;
    hub_gguf_type(found->path, type);
    return use != HUB_FOR_SHOAL || hub_gguf_runs(type) ? found : NULL;
}

static enum status choose_gguf(const struct hub_files *files, const struct hub_name *name, const char *folder,
                               struct hub_choice *out, struct error *error)
{
    struct hub_files models = {0}, sure = {0};
    const bool is_tagged = name->tag[0] != '\0';
    /* An adapter is a companion, and a tag that is more than a type may name one. */
    if (name->use != HUB_FOR_ADAPTER && (!is_tagged || begins_type(name->tag)))
        find_models(files, folder, &models, &sure);
    const struct hub_files *among = models.count > 0 ? &models : files;
    if (best_gguf(&sure, folder, is_tagged ? name->tag : NULL) != NULL)
        among = &sure;
    const struct hub_file *found =
        is_tagged ? best_gguf(among, folder, name->tag) : usual_gguf(among, folder, name->use);
    const enum status status =
        found != NULL ? take_gguf(files, found, name->use, out, error) : no_gguf(among, name, folder, error);
    hub_files_free(&models);
    hub_files_free(&sure);
    return status;
}

void hub_choice_path(const struct hub_choice *choice, const char *name, char out[HUB_PATH_MAX])
{
    const int length = snprintf(out, HUB_PATH_MAX, "%s%s%s", choice->opens, choice->opens[0] != '\0' ? "/" : "", name);
    if (length >= HUB_PATH_MAX)
        out[0] = '\0'; /* no file has this name */
}

/* Whether the file lies directly in the chosen folder, and is of a kind that another server may read. */
static bool is_for_others(const struct hub_choice *choice, const char *path)
{
    const char *slash = strrchr(path, '/'), *ending = strrchr(path, '.');
    const size_t folder_length = slash != NULL ? (size_t)(slash - path) : 0;
    if (ending == NULL || folder_length != strlen(choice->opens) || !is_below(path, choice->opens) ||
        strstr(path + folder_length, ".index.") != NULL)
        return false;
    size_t i = 0;
    while (i < COUNT_OF(endings_of_others) && strcmp(ending, endings_of_others[i]) != 0)
        i++;
    return i < COUNT_OF(endings_of_others);
}

/* Whether the file lies directly in the chosen folder, has such a name, and is not an adapter's. */
static bool matches(const struct hub_choice *choice, const char *pattern, const char *path)
{
    const size_t length = strlen(choice->opens);
    return is_below(path, choice->opens) &&
           fnmatch(pattern, path + length + (length > 0), FNM_PATHNAME | FNM_PERIOD) == 0 &&
           strcmp(basename(path), known_of_adapters[1]) != 0;
}

static bool has_match(const struct hub_files *files, const struct hub_choice *choice, const char *pattern)
{
    bool found = false;
    for (size_t i = 0; i < files->count && !found; i++)
        found = matches(choice, pattern, files->list[i].path);
    return found;
}

static enum status choose_folder(const struct hub_files *files, enum hub_use use, struct hub_choice *out,
                                 struct error *error)
{
    char path[HUB_PATH_MAX];
    enum status status = STATUS_OK;
    hub_choice_path(out, "model.safetensors", path);
    out->sharded = use != HUB_FOR_TOKENIZER && hub_files_find(files, path) == NULL;
    out->ignores_shards = use != HUB_FOR_TOKENIZER && !out->sharded && has_match(files, out, "*-of-*.safetensors") &&
                          has_match(files, out, "model.safetensors.index.json");
    for (size_t i = 0; i < known_count(use) && status == STATUS_OK; i++) {
        hub_choice_path(out, known[i], path);
        const struct hub_file *file = hub_files_find(files, path);
        const bool is_index = strstr(known[i], ".index.") != NULL;
        if (file != NULL && (!is_index || out->sharded))
            status = add(out, file, error);
    }
    for (size_t i = 0; use == HUB_FOR_OTHERS && i < files->count && status == STATUS_OK; i++) {
        const struct hub_file *file = &files->list[i];
        if (is_for_others(out, file->path) && hub_files_find(&out->files, file->path) == NULL)
            status = add(out, file, error);
    }
    return status;
}

static bool has(const struct hub_files *files, const struct hub_choice *choice, const char *name)
{
    char path[HUB_PATH_MAX];
    hub_choice_path(choice, name, path);
    return hub_files_find(files, path) != NULL;
}

/* The weights that another server loads in place of model.safetensors, as a pattern; NULL: there are none. */
static const char *other_weights(const struct hub_files *files, const struct hub_choice *choice, enum hub_use use)
{
    static const char *const consolidated[] = {"consolidated.safetensors", HUB_MISTRAL_INDEX,
                                               "consolidated*.safetensors"};
    const bool has_config = has(files, choice, "config.json");
    for (size_t i = 0; i < COUNT_OF(consolidated) && (has_config || has(files, choice, "params.json")); i++) {
        if (has_match(files, choice, consolidated[i]))
            return consolidated[i];
    }
    return use != HUB_FOR_MISTRAL && has_config && has_match(files, choice, "*.safetensors") ? "*.safetensors" : NULL;
}

static enum status choose_matches(const struct hub_files *files, const char *weights, struct hub_choice *out,
                                  struct error *error)
{
    enum status status = choose_folder(files, HUB_FOR_TOKENIZER, out, error);
    out->sharded = out->is_consolidated = strcmp(weights, HUB_MISTRAL_INDEX) == 0;
    for (size_t i = 0; i < files->count && status == STATUS_OK; i++) {
        const struct hub_file *file = &files->list[i];
        if ((is_for_others(out, file->path) || matches(out, weights, file->path)) &&
            hub_files_find(&out->files, file->path) == NULL)
            status = add(out, file, error);
    }
    return status;
}

/* Where there is nothing to run: why. */
static enum status no_model(const struct hub_files *files, const struct hub_name *name, const struct hub_choice *choice,
                            struct error *error)
{
    if (has(files, choice, "adapter_config.json"))
        return error_set(error, STATUS_UNSUPPORTED,
                         "%s is an adapter for another model: add it with `shoal model add --base MODEL`", name->repo);
    if (other_weights(files, choice, HUB_FOR_OTHERS) != NULL)
        return error_set(error, STATUS_UNSUPPORTED,
                         "%s has weights in a layout that shoal's engine doesn't read: pass --engine vllm", name->repo);
    if (has(files, choice, "config.json") && hub_graphs_exist(files))
        return error_set(error, STATUS_UNSUPPORTED, "%s has only ONNX weights: pass --engine onnx", name->repo);
    if (has(files, choice, "config.json"))
        return error_set(error, STATUS_UNSUPPORTED,
                         "%s has neither safetensors nor GGUF files, the only weights that shoal reads", name->repo);
    return error_set(error, STATUS_NOT_FOUND, "%s%s%s has no model: found neither config.json nor a GGUF", name->repo,
                     choice->opens[0] != '\0' ? "/" : "", choice->opens);
}

static enum status choose_adapter(const struct hub_files *files, const struct hub_name *name, struct hub_choice *out,
                                  struct error *error)
{
    enum status status = STATUS_OK;
    for (size_t i = 0; i < COUNT_OF(known_of_adapters) && status == STATUS_OK; i++) {
        char path[HUB_PATH_MAX];
        hub_choice_path(out, known_of_adapters[i], path);
        const struct hub_file *file = hub_files_find(files, path);
        status = file != NULL
                     ? add(out, file, error)
                     : error_set(error, STATUS_NOT_FOUND, "%s is not a LoRA adapter that shoal reads: it has no %s",
                                 name->repo, known_of_adapters[i]);
    }
    for (size_t i = 0; i < COUNT_OF(beside_adapters) && status == STATUS_OK; i++) {
        char path[HUB_PATH_MAX];
        hub_choice_path(out, beside_adapters[i], path);
        const struct hub_file *file = hub_files_find(files, path);
        status = file != NULL ? add(out, file, error) : STATUS_OK;
    }
    return status;
}

/* The graph comes first. Its data files are known once it can be read: hub_graphs_add_data. */
static enum status choose_graph(const struct hub_files *files, const struct hub_name *name, struct hub_choice *out,
                                struct error *error)
{
    const struct hub_file *graph;
    enum status status = hub_graphs_find(files, name, &graph, error);
    if (status != STATUS_OK)
        return status;
    const int folder_length = (int)(hub_graphs_name(files, graph->path) - graph->path);
    snprintf(out->opens, sizeof out->opens, "%.*s", MAX_OF(folder_length - 1, 0), graph->path);
    status = add(out, graph, error);
    if (status == STATUS_OK)
        status = choose_folder(files, HUB_FOR_TOKENIZER, out, error);
    snprintf(out->opens, sizeof out->opens, "%s", graph->path);
    return status;
}

static enum status choose(const struct hub_files *files, const struct hub_name *name, struct hub_choice *out,
                          struct error *error)
{
    const struct hub_file *named = name->path[0] != '\0' ? hub_files_find(files, name->path) : NULL;
    char first[HUB_PATH_MAX];
    if (name->use == HUB_FOR_ONNX || onnx_is_graph(name->path))
        return choose_graph(files, name, out, error);
    if (is_gguf(name->path)) {
        if (hub_gguf_part(name->path, 1, first))
            named = hub_files_find(files, first);
        return named != NULL ? take_gguf(files, named, name->use, out, error)
                             : error_set(error, STATUS_NOT_FOUND, "%s has no %.200s", name->repo, name->path);
    }
    snprintf(out->opens, sizeof out->opens, "%s", name->path);
    if (named != NULL) { /* another file stands for its folder */
        char *slash = strrchr(out->opens, '/');
        *(slash != NULL ? slash : out->opens) = '\0';
    }
    if (name->use == HUB_FOR_ADAPTER &&
        (has(files, out, known_of_adapters[0]) || best_gguf(files, out->opens, NULL) == NULL))
        return choose_adapter(files, name, out, error);
    const bool has_weights = has(files, out, "model.safetensors") || has(files, out, "model.safetensors.index.json");
    const bool has_words = name->use == HUB_FOR_TOKENIZER &&
                           (has(files, out, "tokenizer.json") || has(files, out, "tokenizer_config.json"));
    const bool is_usual = (has_weights && has(files, out, "config.json")) ||
                          best_gguf(files, out->opens, NULL) != NULL || name->tag[0] != '\0';
    const char *others = name->use == HUB_FOR_MISTRAL || (name->use == HUB_FOR_OTHERS && !is_usual)
                             ? other_weights(files, out, name->use)
                             : NULL;
    if (others != NULL)
        return choose_matches(files, others, out, error);
    if (name->use == HUB_FOR_MISTRAL)
        return error_set(error, STATUS_UNSUPPORTED,
                         "%s has no consolidated*.safetensors: leave out --load-format=mistral", name->repo);
    if (name->use != HUB_FOR_ADAPTER && name->tag[0] == '\0' &&
        (has_words || (has_weights && has(files, out, "config.json"))))
        return choose_folder(files, name->use, out, error);
    char folder[HUB_PATH_MAX];
    snprintf(folder, sizeof folder, "%s", out->opens);
    if (name->tag[0] != '\0' || best_gguf(files, folder, NULL) != NULL)
        return choose_gguf(files, name, folder, out, error);
    return no_model(files, name, out, error);
}

enum status hub_choose(const struct hub_files *files, const struct hub_name *name, struct hub_choice *out,
                       struct error *error)
{
    *out = (struct hub_choice){0};
    const enum status status = choose(files, name, out, error);
    if (status != STATUS_OK)
        hub_choice_free(out);
    return status;
}

enum status hub_choose_shards(const struct json *index, const struct hub_files *files, bool partial,
                              struct hub_choice *choice, struct error *error)
{
    const struct json *map = json_get(index, "weight_map"), *value;
    void *iterator = NULL;
    char path[HUB_PATH_MAX];
    if (json_kind(map) != JSON_OBJECT || json_count(map) == 0)
        return error_set(error, STATUS_INVALID, "the safetensors index lists no weights");
    while (json_next(map, &iterator, NULL, &value)) {
        const char *name = json_text(value);
        if (name == NULL || !hub_path_is_safe(name) || strchr(name, '/') != NULL)
            return error_set(error, STATUS_INVALID, "the safetensors index lists a file outside its folder");
        hub_choice_path(choice, name, path);
        if (hub_files_find(&choice->files, path) != NULL)
            continue;
        const struct hub_file unknown = {.path = path, .size = HUB_SIZE_UNKNOWN}, *file = hub_files_find(files, path);
        if (file == NULL && !partial)
            return error_set(error, STATUS_NOT_FOUND, "%.200s is missing", path);
        const enum status status = add(choice, file != NULL ? file : &unknown, error);
        if (status != STATUS_OK)
            return status;
    }
    return STATUS_OK;
}
