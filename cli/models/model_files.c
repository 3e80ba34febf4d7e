/* cli/models/model_files.c: see model_files.h. */
#include "cli/models/model_files.h"

#include <stdlib.h>
#include <string.h>

#include "base/file.h"
#include "base/mem.h"
#include "cli/client/home.h"
#include "cli/local/pull.h"
#include "cli/local/pull_watch.h"
#include "cli/local/reviewing.h"
#include "hub/listing.h"
#include "hub/origin.h"
#include "hub/supply.h"
#include "hub/survey.h"
#include "model/onnx.h"
#include "proto/settings.h"

/* Of a model that is a file, within its folder. */
static const char *name_of(const char *path)
{
    const char *slash = strrchr(path, '/');
    if (onnx_is_graph(path)) {
        return onnx_graph_name(path, NULL, NULL);
    }
    return slash != NULL ? slash + 1 : path;
}

/* Whether the model is a file, whose source is the folder that has it; by the name, where the path is another machine's. */
static bool is_file(const char *path)
{
    const size_t length = strlen(path);
    return file_exists(path) ? !file_is_dir(path)
                             : (length > 5 && strcmp(path + length - 5, ".gguf") == 0) || onnx_is_graph(path);
}

enum hub_use model_files_use(const struct proto_view_model *record)
{
    if (settings_are_of_adapter(record)) {
        return HUB_FOR_ADAPTER;
    }
    if (settings_are_attached(record)) {
        return HUB_FOR_TOKENIZER;
    }
    return pull_use_of(record->engine);
}

/* Routers know an ONNX model by its path alone, so the path and the engine must agree. */
static enum status check_engine(const char *path, enum hub_use use, struct error *error)
{
    if (use == HUB_FOR_ONNX && !onnx_is_graph(path)) {
        return error_set(error, STATUS_INVALID,
                         "engine onnx needs a .onnx file, not %s; give its path, or the model's name, as well", path);
    }
    if (use != HUB_FOR_ONNX && use != HUB_FOR_TOKENIZER && onnx_is_graph(path)) {
        return error_set(error, STATUS_INVALID, "%s is an ONNX graph, which only --engine onnx runs", path);
    }
    return STATUS_OK;
}

enum status model_files_source(const char *path, const char *from, struct model_files *out, struct error *error)
{
    if (from == NULL || from[0] == '\0') {
        return STATUS_OK;
    }
    char *whole = from[0] != '/' && strstr(from, "://") == NULL ? realpath(from, NULL) : NULL;
    out->source = mem_strdup(whole != NULL ? whole : from);
    free(whole);
    for (size_t length = strlen(out->source); length > 1 && out->source[length - 1] == '/'; length--) {
        out->source[length - 1] = '\0';
    }
    const size_t length = strlen(out->source), name_length = strlen(name_of(path));
    char *name = length > name_length + 1 ? out->source + length - name_length - 1 : NULL;
    if (is_file(path) && name != NULL && *name == '/' && strcmp(name + 1, name_of(path)) == 0) {
        *name = '\0'; /* the file itself was named */
    }
    const enum status status = hub_source_check(out->source, error);
    if (status != STATUS_OK) {
        error_prefix(error, "--from");
    }
    return status;
}

static enum status survey(const char *command, const char *path, enum hub_use use, const struct model_files *files,
                          struct buf *out, struct error *error)
{
    struct hub_sums sums;
    struct hub_settings hub = {0};
    const struct hub_watch watch = pull_watch_open(command, false);
    char *remembered = home_cache("sums");
    char *place = file_exists(path) ? mem_strdup(path)
                  : is_file(path)   ? file_join(files->source, name_of(path))
                                    : mem_strdup(files->source);
    hub_sums_open(remembered, &sums);
    enum status status;
    if (strstr(place, "://") == NULL) {
        status = hub_survey(place, use, &sums, &watch, out, error);
    } else if ((status = pull_settings(&hub, error)) == STATUS_OK) {
        status = hub_survey_address(files->source, is_file(path) ? name_of(path) : NULL, use, &hub, &watch, out, error);
    }
    hub_settings_free(&hub);
    hub_sums_close(&sums);
    pull_watch_close();
    mem_free(place);
    mem_free(remembered);
    return status;
}

enum status model_files_find(const char *command, const char *path, const char *from, enum hub_use use,
                             struct model_files *out, struct error *error)
{
    *out = (struct model_files){0};
    buf_init(&out->list, HUB_LISTING_BYTES_MAX);
    const enum status status = model_files_source(path, from, out, error);
    return status == STATUS_OK ? survey(command, path, use, out, &out->list, error) : status;
}

bool model_files_are_elsewhere(const char *dir)
{
    char *up = home_path(dir, "up.json", NULL), *hosts = home_path(dir, "hosts.json", NULL);
    const bool elsewhere = !file_exists(up) || file_exists(hosts);
    mem_free(up);
    mem_free(hosts);
    return elsewhere;
}

static char *origin_of(const char *path)
{
    struct hub_settings hub = {0};
    char *origin = pull_settings(&hub, NULL) == STATUS_OK ? hub_origin_of(&hub, path) : NULL;
    hub_settings_free(&hub);
    return origin;
}

enum status model_files_complete(const char *command, const char *dir, struct proto_view_model *record,
                                 struct model_files *out, struct error *error)
{
    *out = (struct model_files){0};
    char *path = mem_strndup((const char *)record->path.data, record->path.length), *from = NULL;
    const bool elsewhere = model_files_are_elsewhere(dir);
    if (record->source.length > 0) {
        from = mem_strndup((const char *)record->source.data, record->source.length);
    } else if (elsewhere) {
        from = origin_of(path);
    }
    enum status status = check_engine(path, model_files_use(record), error);
    const bool is_adapter = settings_are_of_adapter(record); /* it is known by its files */
    if (status == STATUS_OK && !is_adapter) {
        status = reviewing_check_path(path, NULL, model_files_use(record) != HUB_FOR_SHOAL, error);
    }
    const bool is_unlisted = status == STATUS_OK && record->files.length == 0;
    if (is_unlisted && is_adapter && from == NULL && !file_exists(path)) {
        status = error_set(
            error, STATUS_NOT_FOUND,
            "the adapter %s is not on this machine: run this command where it is, or give its source with --from",
            path);
    } else if (is_unlisted && (from != NULL || is_adapter || (elsewhere && file_exists(path)))) {
        status = model_files_find(command, path, from, model_files_use(record), out, error);
        model_files_put(out, record);
    }
    mem_free(from);
    mem_free(path);
    return status;
}

/* Fetches what an earlier download of that folder has left out. */
static enum status top_up(const char *command, const char *path, enum hub_use use, struct error *error)
{
    struct hub_settings hub = {0};
    enum status status = pull_settings(&hub, error);
    char *origin = status == STATUS_OK && file_is_dir(path) ? hub_origin_of(&hub, path) : NULL;
    if (origin != NULL && bytes_starts_with(bytes_of_text(origin), bytes_of_text(hub.endpoint))) {
        char *name = file_join("hf.co", origin + strlen(hub.endpoint) + 1), *same_path = NULL;
        status = pull_served_model(command, name, use, &same_path, error);
        mem_free(same_path);
        mem_free(name);
    }
    mem_free(origin);
    hub_settings_free(&hub);
    return status;
}

enum status model_files_renew(const char *command, const char *dir, const struct proto_view_model *before,
                              struct proto_view_model *record, struct model_files *out, struct error *error)
{
    const enum hub_use use = model_files_use(record);
    char *path = mem_strndup((const char *)record->path.data, record->path.length);
    const bool was_listed = record->files.length > 0;
    enum status status = check_engine(path, use, error);
    *out = (struct model_files){0};
    const bool is_refused = settings_are_of_adapter(record) != settings_are_of_adapter(before); /* by the leader */
    if (status == STATUS_OK && use != model_files_use(before) && use != HUB_FOR_TOKENIZER && !is_refused &&
        !is_file(path)) {
        record->files = (struct bytes){0};
        status = top_up(command, path, use, error);
        status = status == STATUS_OK ? model_files_complete(command, dir, record, out, error) : status;
    }
    if (status == STATUS_OK && was_listed && record->files.length == 0) {
        status = error_set(error, STATUS_NOT_FOUND,
                           "the new engine reads other files of %s, which is not on this machine; run this command "
                           "where it is, or pass --from",
                           path);
    }
    mem_free(path);
    return status;
}

void model_files_put(const struct model_files *files, struct proto_view_model *record)
{
    record->source = bytes_of_text(files->source != NULL ? files->source : "");
    if (files->list.length > 0) {
        record->files = buf_bytes(&files->list);
    }
}

void model_files_free(struct model_files *files)
{
    mem_free(files->source);
    buf_free(&files->list);
    *files = (struct model_files){0};
}
