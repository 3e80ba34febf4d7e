/* distill_data: finds the prompts' files, and makes token IDs of them with the router's own code. */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/mem.h"
#include "base/os/file_name.h"
#include "cli/client/home.h"
#include "cli/common/found.h"
#include "cli/optimise/distill.h"

enum { PROMPTS_MIN = 2, HELD_OUT_SHARE = 10, HELD_OUT_MAX = 100, FOLDERS_DEPTH_MAX = 4, NAME_BYTES = 256 };

/* Templates may print the date. A fixed one keeps the tokens the same on every day, which resuming needs. */
static const int64_t TEMPLATE_NOW_S = 1735689600;

/* ---- files ---- */

/* `is_named`: by the user. The many files of a folder are mentioned only if they have records that are skipped. */
static enum status read_file(struct prompts *prompts, const char *path, bool is_named, struct error *error)
{
    struct source source;
    struct buf summary;
    buf_init(&summary, FOUND_BYTES_MAX);
    enum status status = source_open(&source, (struct source_config){.path = path}, error);
    status = status == STATUS_OK ? prompts_read(prompts, &source, &summary, error) : status;
    if (status == STATUS_OK && (is_named || source.skipped > 0)) {
        found_say(source.name, buf_text(&summary));
    }
    source_close(&source);
    buf_free(&summary);
    return status;
}

/* Its *.jsonl, and those of the folders in it. A recording may expire and vanish meanwhile. */
static enum status read_folder(struct prompts *prompts, const char *path, unsigned depth, struct error *error)
{
    struct file_names names = file_list(path);
    enum status status =
        names.failure == 0 ? STATUS_OK : error_set_errno(error, STATUS_IO, names.failure, "cannot read %s", path);
    for (size_t i = 0; i < names.count && status == STATUS_OK; i++) {
        char *inner = file_join(path, names.items[i]);
        if (file_is_dir(inner) && names.items[i][0] != '.' && depth < FOLDERS_DEPTH_MAX) {
            status = read_folder(prompts, inner, depth + 1, error);
        } else if (bytes_ends_with(bytes_of_text(inner), BYTES_LITERAL(".jsonl")) ||
                   bytes_ends_with(bytes_of_text(inner), BYTES_LITERAL(".jsonl.gz"))) {
            status = read_file(prompts, inner, false, error);
        }
        status = status == STATUS_NOT_FOUND ? STATUS_OK : status;
        mem_free(inner);
    }
    file_names_free(&names);
    return status;
}

static const char *copy_name(const struct distill_options *options, char out[NAME_BYTES])
{
    (void)snprintf(out, NAME_BYTES, "prompts.%s.%s.%lld.%lld", options->tenant,
                   options->model != NULL ? options->model : "", (long long)options->max_prompts,
                   (long long)options->context);
    for (char *slash; (slash = strchr(out, '/')) != NULL;) {
        *slash = '_';
    }
    return out;
}

static enum status read_recordings(const struct distill_options *options, struct prompts *prompts, struct error *error)
{
    char *dir = home_folder(options->dir);
    enum status status = STATUS_OK;
    for (int router = 1; status == STATUS_OK && router <= HOME_ROUTERS_MAX; router++) {
        char part[32], tenant[FILE_NAME_BYTES];
        (void)snprintf(part, sizeof(part), "r%d/recordings", router);
        char *path = home_path(dir, part, file_name_of(bytes_of_text(options->tenant), tenant));
        status = file_is_dir(path) ? read_folder(prompts, path, 0, error) : STATUS_OK;
        mem_free(path);
    }
    if (status == STATUS_OK && prompts->count + prompts->of_other_models == 0) {
        status = error_set(error, STATUS_NOT_FOUND,
                           "the routers in %s have no recordings of the tenant %s. `shoal tenant set %s --record 7d` "
                           "starts recording; for routers on other machines, copy their recordings and use --prompts",
                           dir, options->tenant, options->tenant);
    }
    mem_free(dir);
    return status;
}

static enum status read_sources(const struct distill_options *options, const char *output, struct prompts *prompts,
                                struct error *error)
{
    enum status status = STATUS_OK;
    for (size_t i = 0; status == STATUS_OK && i < options->prompts.count; i++) {
        const char *path = options->prompts.items[i];
        status = file_is_dir(path) ? read_folder(prompts, path, 0, error) : read_file(prompts, path, true, error);
    }
    if (status == STATUS_OK && options->tenant != NULL) {
        char name[NAME_BYTES], *copy = store_path(output, copy_name(options, name));
        if (file_exists(copy)) {
            (void)fprintf(stderr, "shoal distill: using the recordings that an earlier run copied to %s\n", copy);
        }
        status = file_exists(copy) ? read_file(prompts, copy, false, error) : read_recordings(options, prompts, error);
        mem_free(copy);
    }
    return status;
}

enum status distill_data_keep(const struct distill_options *options, const struct distill_data *data,
                              const struct store *store, struct error *error)
{
    if (options->tenant == NULL) {
        return STATUS_OK;
    }
    char name[NAME_BYTES];
    struct buf lines;
    buf_init(&lines, PROMPTS_FILE_BYTES_MAX);
    for (size_t i = 0; i < data->prompts.count; i++) {
        buf_printf(&lines, "%s\n", data->prompts.items[i].line);
    }
    const enum status status = lines.overflow
                                   ? error_set(error, STATUS_LIMIT, "the prompts exceed 1 GiB: lower --max-prompts")
                                   : store_put(store, copy_name(options, name), buf_bytes(&lines), error);
    buf_free(&lines);
    return status;
}

/* ---- token IDs ---- */

static enum status encode(const struct text_model *words, const struct prompt *prompt, struct ids *out,
                          struct error *error)
{
    struct json *root = NULL;
    if (prompt->is_rendered && json_parse(bytes_of_text(prompt->line), &root, error) == STATUS_OK) {
        const enum status status =
            corpus_encode_rendered(words->tokenizer, json_string(json_get(root, "text")), out, error);
        json_free(root);
        return status;
    }
    static const char TEXT[] = PROMPTS_TEXT_BEGIN;
    const bool is_chat = strncmp(prompt->line, TEXT, strlen(TEXT)) != 0;
    struct openai_request request;
    struct openai_error why;
    struct buf body;
    buf_init(&body, JSON_LENGTH_MAX);
    buf_printf(&body, "{\"model\":\"teacher\",%s%s",
               is_chat ? "" : "\"prompt\":", prompt->line + (is_chat ? 1 : strlen(TEXT)));
    bool is_done = openai_request_read(&request, is_chat ? OPENAI_CHAT : OPENAI_COMPLETION, buf_bytes(&body), &why);
    if (is_done) {
        is_done = text_model_encode(words, &request, 0, TEMPLATE_NOW_S, out, &why);
        openai_request_free(&request);
    }
    buf_free(&body);
    return is_done ? STATUS_OK : error_set(error, STATUS_INVALID, "%s: %s", prompt->place, why.message);
}

/* Keeps the first prompts that leave room for an answer. */
static enum status encode_all(const struct distill_options *options, uint32_t context, struct distill_data *data,
                              size_t *too_long, struct error *error)
{
    struct prompts *prompts = &data->prompts;
    const size_t tokens_max = context - MIN_OF((uint32_t)options->max_tokens, context / 4);
    enum status status = STATUS_OK;
    for (size_t i = 0; i < prompts->count; i++) {
        struct ids ids;
        ids_init(&ids, TEXT_MODEL_IDS_MAX);
        if (status == STATUS_OK && data->ids.count < (size_t)options->max_prompts) {
            status = encode(data->words, &prompts->items[i], &ids, error);
            *too_long += ids.count > tokens_max;
        }
        if (status == STATUS_OK && data->ids.ids.count + ids.count > CORPUS_TOKENS_MAX) {
            status = error_set(error, STATUS_LIMIT, "the prompts have too many tokens: lower --max-prompts");
        }
        if (status == STATUS_OK && ids.count > 0 && ids.count <= tokens_max) {
            prompts->items[data->ids.count] = prompts->items[i];
            corpus_add(&data->ids, ids.data, (struct corpus_chunk){0, (uint32_t)ids.count, (uint32_t)ids.count});
        } else {
            prompts_drop(&prompts->items[i]);
        }
        ids_free(&ids);
    }
    prompts->count = data->ids.count;
    return status;
}

bool distill_data_reads_alike(const struct distill_data *data, const char *model_path)
{
    struct text_model *words = NULL;
    struct error ignored;
    struct ids ids;
    ids_init(&ids, TEXT_MODEL_IDS_MAX);
    const bool is_alike = text_model_open(model_path, &words, &ignored) == STATUS_OK &&
                          encode(words, &data->prompts.items[0], &ids, &ignored) == STATUS_OK &&
                          bytes_equal(bytes_of(ids.data, ids.count * sizeof(uint32_t)),
                                      bytes_of(data->ids.ids.data, data->ids.chunks[0].count * sizeof(uint32_t)));
    ids_free(&ids);
    text_model_drop(words);
    return is_alike;
}

enum status distill_data_read(const struct distill_options *options, const char *output, uint32_t context,
                              struct distill_data *data, struct error *error)
{
    struct prompts *prompts = &data->prompts;
    size_t too_long = 0;
    *prompts = (struct prompts){.has_template = data->words->template != NULL,
                                .now_s = (int64_t)(clock_wall_us() / 1000000),
                                .model = options->model};
    enum status status = read_sources(options, output, prompts, error);
    prompts_settle(prompts);
    const size_t distinct = prompts->count;
    if (status != STATUS_OK || (status = encode_all(options, context, data, &too_long, error)) != STATUS_OK) {
        return status;
    }
    const struct {
        size_t count;
        const char *why;
    } left_out[] = {{prompts->expired, "expired"},
                    {prompts->of_other_models, "sent to another model"},
                    {prompts->repeated, "repeated"},
                    {too_long, "too long for --context"},
                    {distinct - too_long - prompts->count, "beyond --max-prompts"}};
    for (size_t i = 0; i < COUNT_OF(left_out); i++) {
        if (left_out[i].count > 0) {
            (void)fprintf(stderr, "shoal distill: left out %zu %s: %s\n", left_out[i].count,
                          left_out[i].count == 1 ? "prompt" : "prompts", left_out[i].why);
        }
    }
    data->held_out = MIN_OF((prompts->count + HELD_OUT_SHARE - 1) / HELD_OUT_SHARE, (size_t)HELD_OUT_MAX);
    return prompts->count >= PROMPTS_MIN
               ? STATUS_OK
               : error_set(error, STATUS_INVALID,
                           "found %zu usable prompts; at least %d are needed, and a few hundred give a useful result",
                           prompts->count, PROMPTS_MIN);
}

void distill_data_free(struct distill_data *data)
{
    teacher_free_examples(data->examples, data->examples != NULL ? data->ids.count : 0);
    mem_free(data->examples);
    corpus_free(&data->ids);
    prompts_free(&data->prompts);
    text_model_drop(data->words);
}
