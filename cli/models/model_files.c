/* cli/models/model_files.c: see model_files.h. */
#include "cli/models/model_files.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/file.h"
#include "base/mem.h"
#include "cli/client/home.h"
#include "cli/local/pull.h"
#include "cli/local/pull_watch.h"
#include "cli/local/reviewing.h"
#include "cli/models/model_survey.h"
#include "hub/choose.h"
#include "hub/listing.h"
#include "hub/local/origin.h"
#include "hub/remote.h"
#include "hub/s3.h"
#include "hub/supply.h"
#include "hub/survey.h"
#include "model/onnx.h"
#include "model/passed.h"
#include "proto/passed.h"
#include "proto/settings.h"

#define TRYING_HERE "trying on this machine"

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
    enum hub_use use = pull_use_of(record->engine);
    for (size_t i = 0; i < record->engine_args_count; i++) {
        use = pull_use_with(use, record->engine_args[i - (i > 0)].name, record->engine_args[i].name);
    }
    return use;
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

/* `place` is a name, a path or a URL, and `file` is in it unless that is "". AGAIN: the nodes can't, as it has said, and `otherwise`
 * is what happens instead. *path: mem_free. */
static enum status ask_nodes(struct model_survey *survey, const char *place, const char *file, const char *otherwise,
                             char **path, struct buf *list, struct error *error)
{
    const bool is_joined = file[0] != '\0' && place[0] == '/';
    char *model = is_joined ? file_join(place, file) : mem_strdup(place);
    bool may_work_here;
    survey->ask = (struct proto_survey_ask){.model = bytes_of_text(model),
                                            .file = bytes_of_text(is_joined ? "" : file),
                                            .use = model_files_use(survey->record),
                                            .pass = bytes_of_text(passed_setting(survey->record))};
    enum status status = model_survey(survey, path, list, &may_work_here, error);
    if (may_work_here && otherwise != NULL && !hub_is_s3(place)) {
        fprintf(stderr, "Warning: %s; %s\n", error->text, otherwise);
        status = STATUS_AGAIN;
    }
    mem_free(model);
    return status;
}

bool model_files_are_for_nodes(const char *dir, const char *said)
{
    struct hub_name name;
    /* A password or a signed query must not become part of the cluster's state. */
    return hub_is_s3(said) ||
           (model_files_are_elsewhere(dir) && !file_exists(said) && hub_name_parse(said, &name, NULL) == STATUS_OK &&
            strpbrk(name.address, "@?#%") == NULL && strlen(said) <= HUB_REMOTE_BYTES_MAX);
}

static enum status fetch_on_node(struct model_survey *survey, const char *said, const char *otherwise, char **path,
                                 struct buf *list, struct error *error)
{
    struct hub_name name = {0};
    enum status status =
        hub_is_s3(said) ? hub_s3_parse(said, &(struct hub_s3_place){0}, error) : hub_name_parse(said, &name, error);
    char *slash = strrchr(name.address, '/'), *folder = NULL;
    if (status != STATUS_OK) {
        return status;
    }
    if (slash == NULL) { /* with its scheme, a node would take a page of the hub for a plain server's folder */
        const bool is_page = hub_is_remote(said) && strncasecmp(said, "http", 4) == 0;
        return ask_nodes(survey, is_page ? strstr(said, "://") + 3 : said, "", otherwise, path, list, error);
    }
    *slash = '\0';
    status = ask_nodes(survey, name.address, slash + 1, otherwise, &folder, list, error);
    *path = status == STATUS_OK ? mem_strdup(said) : NULL;
    mem_free(folder);
    return status;
}

static void tell_weights(const char *command, struct bytes list)
{
    struct hub_listing listing;
    const bool is_read = hub_listing_read(list, false, &listing, NULL) == STATUS_OK;
    for (size_t i = 0; is_read && i < listing.count; i++) {
        if (hub_are_unusual_weights(listing.list[i].name)) {
            fprintf(stderr, "shoal %s: chose the weights that begin with %s\n", command, listing.list[i].name);
            break;
        }
    }
    hub_listing_free(&listing);
}

enum status model_files_locate(const struct manage *manage, const struct proto_view_model *record, const char *said,
                               char **path, struct buf *list, char *advice, struct error *error)
{
    struct model_survey on_node = {.manage = manage, .record = record, .advice = advice};
    const enum status status = model_files_are_for_nodes(manage->dir, said)
                                   ? fetch_on_node(&on_node, said, TRYING_HERE, path, list, error)
                                   : STATUS_AGAIN;
    if (status == STATUS_OK) {
        pull_tell_choice(manage->command, said, *path);
        tell_weights(manage->command, buf_bytes(list));
    }
    return status == STATUS_AGAIN ? pull_served_model(manage->command, said, model_files_use(record), path, error)
                                  : status;
}

/* AGAIN: it is left to this machine. */
static enum status list_on_node(struct model_survey *on_node, const char *path, struct model_files *out,
                                struct error *error)
{
    const char *source = out->source;
    char *found = NULL;
    enum status status = STATUS_AGAIN;
    if (hub_is_remote(path)) {
        status = fetch_on_node(on_node, path, NULL, &found, &out->list, error);
    } else if (source == NULL) {
        status = ask_nodes(on_node, path, "",
                           settings_are_of_adapter(on_node->record) ? TRYING_HERE
                                                                    : "each node and router will look for it locally",
                           &found, &out->list, error);
        status = status == STATUS_AGAIN ? STATUS_OK : status;
    } else if (model_files_are_elsewhere(on_node->manage->dir)) {
        status = ask_nodes(on_node, source, is_file(path) ? name_of(path) : "", TRYING_HERE, &found, &out->list, error);
    }
    mem_free(found);
    return status;
}

enum status model_files_find(const struct manage *manage, const struct proto_view_model *record, const char *from,
                             struct model_files *out, struct error *error)
{
    struct model_survey on_node = {.manage = manage, .record = record, .advice = out->advice};
    char *path = mem_strndup((const char *)record->path.data, record->path.length);
    *out = (struct model_files){0};
    buf_init(&out->list, HUB_LISTING_BYTES_MAX);
    enum status status = model_files_source(path, from, out, error);
    if (status == STATUS_OK) {
        status = file_exists(path) ? STATUS_AGAIN : list_on_node(&on_node, path, out, error);
    }
    if (status == STATUS_AGAIN) {
        status = survey(manage->command, path, model_files_use(record), out, &out->list, error);
    }
    mem_free(path);
    return status;
}

bool model_files_are_elsewhere(const char *dir)
{
    char *file = home_path(dir, "up.json", NULL), *hosts = home_path(dir, "hosts.json", NULL);
    struct home_up *up = mem_new(struct home_up);
    const bool takes_others = home_up_read(dir, up, &(struct error){0}) == STATUS_OK && up->advertise[0] != '\0';
    const bool elsewhere = !file_exists(file) || file_exists(hosts) || takes_others;
    mem_free(up);
    mem_free(file);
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

enum status model_files_complete(const struct manage *manage, struct proto_view_model *record, struct model_files *out,
                                 struct error *error)
{
    *out = (struct model_files){0};
    if (settings_are_hosted(record)) {
        return STATUS_OK;
    }
    char *path = mem_strndup((const char *)record->path.data, record->path.length), *from = NULL;
    const bool elsewhere = model_files_are_elsewhere(manage->dir);
    if (record->source.length > 0) {
        from = mem_strndup((const char *)record->source.data, record->source.length);
    } else if (elsewhere) {
        from = origin_of(path);
    }
    enum status status = check_engine(path, model_files_use(record), error);
    const bool is_adapter = settings_are_of_adapter(record); /* it is known by its files */
    if (status == STATUS_OK && !is_adapter && model_passed_task(path, passed_setting(record)) == NULL) {
        status = reviewing_check_path(path, NULL, model_files_use(record) != HUB_FOR_SHOAL, error);
    }
    if (status == STATUS_OK && hub_is_for_others(model_files_use(record)) && record->files.length == 0 &&
        file_exists(path)) {
        status = hub_survey_check(path, model_files_use(record), error);
    }
    const bool is_unlisted = status == STATUS_OK && record->files.length == 0;
    const bool needs_list =
        file_exists(path) ? is_adapter || elsewhere : hub_is_remote(path) || (elsewhere && path[0] == '/');
    if (is_unlisted && (from != NULL || needs_list)) {
        status = model_files_find(manage, record, from, out, error);
        model_files_put(out, record);
    } else if (status == STATUS_OK && from != NULL && hub_is_remote(path)) {
        status = model_files_source(path, from, out, error);
        model_files_put(out, record);
    }
    if (status == STATUS_OK && is_adapter && record->files.length == 0) {
        status = error_set(
            error, STATUS_NOT_FOUND,
            "the adapter %s is not on this machine: run this command where it is, or give its source with --from",
            path);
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

enum status model_files_renew(const struct manage *manage, const struct proto_view_model *before,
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
        status = top_up(manage->command, path, use, error);
        status = status == STATUS_OK ? model_files_complete(manage, record, out, error) : status;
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
