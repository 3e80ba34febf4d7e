/* cli/local/pull: `shoal pull`, and models by name for the other commands: see pull.h. */
#include "cli/local/pull.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/crypto.h"
#include "base/file.h"
#include "base/mem.h"
#include "base/options/nearest.h"
#include "cli/common/command.h"
#include "cli/local/pull_watch.h"
#include "hub/cache.h"
#include "hub/choose.h"
#include "hub/graphs.h"
#include "hub/name.h"
#include "hub/pull.h"
#include "hub/settings.h"
#include "model/onnx.h"
#include "proto/settings.h"

enum { NAMES_BYTES = 1000 };

struct pull_options {
    bool quiet;
    int engine; /* the position in SETTING_FILE_ENGINES */
    bool is_tokenizer;
};

static const char *variable(const char *name)
{
    return getenv(name);
}

enum status pull_settings(struct hub_settings *out, struct error *error)
{
    if (crypto_init() != STATUS_OK)
        return error_set(error, STATUS_IO, "the cryptography library failed to initialise");
    return hub_settings_read(variable, out, error);
}

/* A listed model in shoal's own folder, where tools/fetch-model puts it; NULL: it isn't there. */
static char *listed_file(const struct hub_settings *hub, const char *model)
{
    const char *name, *file;
    for (size_t i = 0; (name = hub_name_listed(i, &file)) != NULL; i++) {
        if (strcasecmp(name, model) != 0)
            continue;
        char *path = file_join(hub->models, file);
        if (file_exists(path))
            return path;
        mem_free(path);
    }
    return NULL;
}

static enum status fetch(const char *command, bool quiet, const struct hub_settings *hub, const struct hub_name *name,
                         char **path, struct error *error)
{
    const struct hub_watch watch = pull_watch_open(command, quiet);
    const enum status status = hub_pull(hub, name, &watch, path, error);
    pull_watch_close();
    if (status == STATUS_CANCELLED)
        error_set(error, status, "interrupted; the next pull resumes the partial download");
    return status;
}

enum take_how {
    TAKE_PRESENT, /* what is here will do, unless it may lack files that only another inference server reads */
    TAKE_FRESH    /* what is here is compared with the hub's */
};

/* The cache may have only a repository's draft head. */
static bool find_present(const struct hub_settings *hub, const struct hub_name *name, char **path)
{
    if (hub_pull_find(hub, name, path, NULL) != STATUS_OK)
        return false;
    if (name->repo[0] == '\0' || hub_gguf_is_model(name->path) || !hub_gguf_is_named_as_head(*path))
        return true;
    mem_free(*path);
    *path = NULL;
    return false;
}

static enum status take(const char *command, const char *model, enum hub_use use, enum take_how how, bool quiet,
                        char **path, struct error *error)
{
    struct hub_settings hub = {0};
    struct hub_name name;
    enum status status = hub_name_parse(model, &name, error);
    if (status == STATUS_OK)
        status = pull_settings(&hub, error);
    if (status != STATUS_OK)
        return status;
    name.use = use;
    *path = listed_file(&hub, model);
    if (*path == NULL &&
        (how != TAKE_PRESENT || hub_is_for_others(use) || use == HUB_FOR_ONNX || !find_present(&hub, &name, path)))
        status = fetch(command, quiet, &hub, &name, path, error);
    hub_settings_free(&hub);
    return status;
}

/* Whether it is a path, or at least no name. */
static bool is_path(const char *model)
{
    struct hub_name name;
    return file_exists(model) || hub_name_parse(model, &name, &(struct error){0}) == STATUS_NOT_FOUND;
}

/* A single word that is neither: other programs have lists of such names, so people try them. */
static enum status check_word(const char *model, struct error *error)
{
    const char *name, *file, *end = strrchr(model, '.');
    if (file_exists(model) || strchr(model, '/') != NULL || (end != NULL && strcasecmp(end, ".gguf") == 0) ||
        onnx_is_graph(model))
        return STATUS_OK;
    struct nearest nearest = nearest_begin(model, strlen(model));
    struct buf names;
    buf_init(&names, NAMES_BYTES);
    for (size_t i = 0; (name = hub_name_listed(i, &file)) != NULL; i++) {
        buf_printf(&names, "%s%s", i > 0 ? ", " : "", name);
        nearest_offer(&nearest, name);
    }
    if (nearest.word != NULL)
        (void)error_set(error, STATUS_NOT_FOUND, "there is no %.200s here; did you mean %s?", model, nearest.word);
    else
        (void)error_set(error, STATUS_NOT_FOUND,
                        "there is no %.200s here; known model names are %s, and OWNER/NAME on Hugging Face", model,
                        buf_text(&names));
    buf_free(&names);
    return STATUS_NOT_FOUND;
}

static enum status take_path(const char *model, char **path, struct error *error)
{
    const enum status status = check_word(model, error);
    if (status == STATUS_OK)
        *path = mem_strdup(model);
    return status;
}

/* The graph that a folder stands for. */
static enum status take_graph(const char *folder, char **path, struct error *error)
{
    struct hub_files files = {0};
    struct hub_name name = {0};
    const struct hub_file *graph;
    snprintf(name.repo, sizeof name.repo, "%s", folder); /* for errors */
    hub_cache_list(folder, &files);
    const enum status status = hub_graphs_find(&files, &name, &graph, error);
    if (status == STATUS_OK)
        *path = file_join(folder, graph->path);
    hub_files_free(&files);
    return status;
}

static enum status take_any(const char *command, const char *model, enum hub_use use, char **path, struct error *error)
{
    if (use == HUB_FOR_ONNX && file_is_dir(model))
        return take_graph(model, path, error);
    if (is_path(model))
        return take_path(model, path, error);
    const enum status status = take(command, model, use, TAKE_PRESENT, false, path, error);
    const bool is_doubtful = status != STATUS_OK && status != STATUS_CANCELLED && status != STATUS_UNSUPPORTED;
    if (is_doubtful && strstr(model, "://") == NULL)
        error_prefix(error, "no file here is called %.200s, and as a model name", model);
    return status;
}

enum hub_use pull_use_with(enum hub_use use, struct bytes before, struct bytes argument)
{
    const bool asks = bytes_is(argument, "--load-format=mistral") ||
                      (bytes_is(before, "--load-format") && bytes_is(argument, "mistral"));
    return use == HUB_FOR_OTHERS && asks ? HUB_FOR_MISTRAL : use;
}

enum hub_use pull_use_of(struct bytes engine)
{
    if (bytes_equal(engine, BYTES_LITERAL(SETTING_ENGINE_ONNX)))
        return HUB_FOR_ONNX;
    return engine.length > 0 ? HUB_FOR_OTHERS : HUB_FOR_SHOAL;
}

enum status pull_model(const char *command, const char *model, char **path, struct error *error)
{
    return take_any(command, model, HUB_FOR_SHOAL, path, error);
}

enum status pull_present_model(const char *model, char **path, struct error *error)
{
    struct hub_settings hub = {0};
    struct hub_name name;
    if (is_path(model))
        return take_path(model, path, error);
    enum status status = hub_name_parse(model, &name, error);
    if (status == STATUS_OK)
        status = pull_settings(&hub, error);
    if (status != STATUS_OK)
        return status;
    *path = listed_file(&hub, model);
    struct hub_name as_graph = name;
    as_graph.use = HUB_FOR_ONNX;
    if (*path == NULL && hub_pull_find(&hub, &name, path, error) != STATUS_OK &&
        (name.repo[0] == '\0' || hub_pull_find(&hub, &as_graph, path, error) != STATUS_OK))
        status =
            error_set(error, STATUS_NOT_FOUND, "there is no %.200s here; `shoal pull` downloads models by name", model);
    hub_settings_free(&hub);
    return status;
}

/* ModelScope stores Qwen2.5 in the folder Qwen2___5, beside a link with the real name. If `path` names that link, `whole`
 * is changed from the folder to the link. */
static void keep_modelscope_link(const char *path, char *whole)
{
    char *link = mem_strdup(whole);
    char *name = strrchr(link, '/') + 1;
    for (char *at = name; (at = strstr(at, "___")) != NULL;) {
        *at = '.';
        memmove(at + 1, at + 3, strlen(at + 3) + 1);
    }
    char *target = realpath(link, NULL);
    if (target != NULL && strcmp(target, whole) == 0 &&
        bytes_ends_with(bytes_trim_end(bytes_of_text(path), "/"), bytes_of_text(name))) {
        memcpy(whole, link, strlen(link) + 1);
    }
    free(target);
    mem_free(link);
}

/* Absolute, through links, but for one from a name to a nameless blob: the name says what the file is. A graph
 * stays where the rest of its model is. */
static char *absolute(const char *path)
{
    char *whole = realpath(path, NULL);
    if (whole != NULL) {
        keep_modelscope_link(path, whole);
    }
    const char *end = strrchr(path, '.'), *name = strrchr(path, '/');
    const bool is_blob =
        whole != NULL && end != NULL && strcasecmp(end, ".gguf") == 0 && strstr(whole, "/blobs/") != NULL;
    if (whole == NULL || (!is_blob && !onnx_is_graph(path)))
        return whole;
    char *folder = name != NULL ? mem_strndup(path, (size_t)(name - path)) : mem_strdup(".");
    free(whole);
    whole = realpath(folder[0] != '\0' ? folder : "/", NULL);
    mem_free(folder);
    char *joined = whole != NULL ? file_join(whole, name != NULL ? name + 1 : path) : NULL;
    free(whole);
    return joined;
}

void pull_tell_choice(const char *command, const char *model, const char *path)
{
    if (strchr(model, '/') != NULL && strcasestr(model, ".gguf") == NULL && hub_gguf_is_model(path))
        fprintf(stderr, "shoal %s: chose %s of %s\n", command, basename(path), model);
}

enum status pull_served_model(const char *command, const char *model, enum hub_use use, char **path,
                              struct error *error)
{
    const char *file;
    char *found = NULL;
    const enum status status = model != NULL
                                   ? take_any(command, model, use, &found, error)
                                   : take(command, hub_name_listed(0, &file), use, TAKE_PRESENT, false, &found, error);
    if (status != STATUS_OK) {
        if (model == NULL)
            error_prefix(error, "no model: pass --model, since the demo model can't be downloaded");
        return status;
    }
    if (model != NULL)
        pull_tell_choice(command, model, found);
    *path = absolute(found);
    mem_free(found);
    return *path != NULL ? STATUS_OK : error_set(error, STATUS_NOT_FOUND, "there is no %s", model);
}

static const struct opts_entry entries[] = {
    {"quiet", 'q', OPTS_FLAG, offsetof(struct pull_options, quiet), NULL, 0, 0, NULL, NULL, "Don't show progress"},
    {"engine", 0, OPTS_CHOICE, offsetof(struct pull_options, engine), "shoal", 0, 0, SETTING_FILE_ENGINES, "KIND",
     "Inference server that will run it; for others than shoal, any family and weight type is accepted"},
    {"tokenizer", 0, OPTS_FLAG, offsetof(struct pull_options, is_tokenizer), NULL, 0, 0, NULL, NULL,
     "Leave out a folder's weights, as `shoal model add --url` does"},
};

int command_pull(int argc, char **argv)
{
    static const struct opts opts = {
        .usage = "shoal pull [options] NAME",
        .summary = "Downloads or updates a model, and prints its path. `shoal run` and `shoal up --model` accept\n"
                   "the same names, and download the model if needed.",
        .details = "NAME is one of:\n"
                   "  smollm2-135m-instruct          the demo model, 98 MB\n"
                   "  qwen3-0.6b, qwen3-1.7b, qwen3-4b, qwen3-8b, qwen3-14b\n"
                   "                                 Qwen 3, 0.6 to 9.0 GB: reasoning and tool calls\n"
                   "  gemma3-270m, gemma3-4b         Gemma 3, 0.3 and 2.5 GB, on Google's terms\n"
                   "  OWNER/NAME                     a repository on Hugging Face, with or without huggingface.co/ "
                   "before it;\n"
                   "  OWNER/NAME:Q4_K_M              one of its GGUFs; OWNER/NAME@REVISION a branch, tag or commit\n"
                   "  OWNER/NAME:quantized           with --engine onnx, its model_quantized.onnx\n"
                   "  https://huggingface.co/…       the URL of a model, a folder or a file\n"
                   "  https://…/MODEL.gguf           any other file\n"
                   "\n"
                   "Models from Hugging Face are stored in the Hugging Face cache. HF_TOKEN, HF_HOME, HF_HUB_CACHE,\n"
                   "HF_ENDPOINT and HF_HUB_OFFLINE work as usual, as does the token from `hf auth login`.",
        .examples = "  shoal pull qwen3-0.6b\n  shoal pull --engine vllm Qwen/Qwen3.6-35B-A3B",
        .entries = entries,
        .entries_count = COUNT_OF(entries),
        .positional_min = 1,
        .positional_max = 1};
    struct pull_options options = {0};
    char **positional, *path = NULL;
    size_t positional_count;
    int exit_code;
    if (!command_parse(&opts, argc, argv, &options, &positional, &positional_count, &exit_code))
        return exit_code;
    struct error error = {0};
    enum hub_use use = pull_use_of(options.engine > 0 ? setting_word_at(SETTING_FILE_ENGINES, (size_t)options.engine)
                                                      : (struct bytes){0});
    use = options.is_tokenizer ? HUB_FOR_TOKENIZER : use;
    const enum status status =
        file_exists(positional[0])
            ? error_set(&error, STATUS_EXISTS, "%s is a local path: pass it directly to any command", positional[0])
            : take("pull", positional[0], use, TAKE_FRESH, options.quiet, &path, &error);
    if (status == STATUS_NOT_FOUND && is_path(positional[0]))
        (void)check_word(positional[0], &error);
    if (status != STATUS_OK)
        return command_fail("pull", status, &error);
    puts(path);
    mem_free(path);
    return EXIT_OK;
}
