/* hub/import.c: see import.h. */
#include "hub/import.h"

#include <inttypes.h>
#include <limits.h>
#include <string.h>
#include <sys/stat.h>

#include "base/check.h"
#include "base/file.h"
#include "base/format.h"
#include "base/mem.h"
#include "hub/address.h"
#include "hub/found.h"
#include "hub/graphs.h"
#include "hub/listing.h"
#include "hub/parallel.h"
#include "hub/remote.h"
#include "model/desc.h"
#include "model/onnx.h"

enum { URL_BYTES_MAX = 24 << 10, TOKEN_BYTES_MAX = 4096, PAGE_BYTES_MAX = 16 << 20, PAGES_MAX = 1000 };

static bool is_in_bucket(const struct hub_import *import)
{
    return import->place.bucket[0] != '\0';
}

static bool is_file(const char *path)
{
    return hub_gguf_is_model(path) || onnx_is_graph(path);
}

/* ---- choosing ---------------------------------------------------------------------------------------------------- */

/* Of a GGUF only the neighbours are listed, since it may lie at the top of a large bucket. */
static void write_page_url(const struct hub_s3_place *place, const char *token, struct buf *url)
{
    char prefix[HUB_PATH_MAX + 1];
    const char *key = place->key, *slash = strrchr(key, '/');
    (void)format_into(prefix, sizeof(prefix), "%s%s", key, key[0] != '\0' ? "/" : "");
    if (is_file(key)) {
        prefix[onnx_is_graph(key) ? onnx_graph_name(key, NULL, NULL) - key
               : slash != NULL    ? slash + 1 - key
                                  : 0] = '\0';
    }
    buf_printf(url, HUB_S3 "%s/?%s", place->bucket, token[0] != '\0' ? "continuation-token=" : "");
    hub_http_append_path(url, token, true);
    buf_printf(url, "%s%slist-type=2&prefix=", token[0] != '\0' ? "&" : "",
               hub_gguf_is_model(key) ? "delimiter=%2F&" : "");
    hub_http_append_path(url, prefix, true);
}

static enum status list_bucket(struct hub_import *import, struct hub_files *out, struct error *error)
{
    struct buf url, body, token;
    enum status status = STATUS_OK;
    buf_init(&url, URL_BYTES_MAX);
    buf_init(&body, PAGE_BYTES_MAX);
    buf_init(&token, TOKEN_BYTES_MAX);
    for (unsigned page = 0; status == STATUS_OK && (page == 0 || token.length > 0); page++) {
        struct hub_head head = {0};
        buf_clear(&url);
        buf_clear(&body);
        write_page_url(&import->place, buf_text(&token), &url);
        status = page < PAGES_MAX
                     ? hub_repo_ask(&import->repo, &(struct hub_ask){.url = buf_text(&url)}, &body, &head, error)
                     : error_set(error, STATUS_LIMIT, "the list of %s does not end", import->name.repo);
        if (status == STATUS_OK) {
            status = head.code / 100 == 2 ? hub_s3_read_page(buf_bytes(&body), out, &token, error)
                                          : hub_head_refusal(&head, import->name.repo, false, error);
        }
    }
    buf_free(&token);
    buf_free(&body);
    buf_free(&url);
    return status;
}

static enum status list_source(struct hub_import *import, const char *model, enum hub_use use, struct error *error)
{
    struct hub_name *name = &import->name;
    enum status status =
        hub_is_s3(model) ? hub_s3_parse(model, &import->place, error) : hub_name_parse(model, name, error);
    name->use = use;
    if (status == STATUS_OK && is_in_bucket(import)) {
        (void)format_into(name->repo, sizeof(name->repo), HUB_S3 "%s", import->place.bucket); /* for errors */
        memcpy(name->path, import->place.key, sizeof(name->path));
        return list_bucket(import, &import->repo.files, error);
    }
    memcpy(import->repo.revision, name->revision, sizeof(name->revision));
    status = status == STATUS_OK ? hub_remote_check_hub(import->repo.settings, error) : status;
    return status == STATUS_OK ? hub_repo_list(&import->repo, error) : status;
}

/* Shards and a graph's data are not chosen yet, so all weights that are listed count. */
static void make_stamp(struct hub_import *import)
{
    const struct hub_choice *choice = &import->choice;
    char line[3 * HUB_PATH_MAX];
    (void)format_into(line, sizeof(line), "%s %s %d %s %s", import->name.repo, import->repo.commit,
                      (int)import->name.use, import->name.sha256 != NULL ? import->name.sha256 : "", choice->opens);
    hub_sha256_text(bytes_of_text(line), import->stamp);
    for (size_t i = 0; i < import->repo.files.count; i++) {
        const struct hub_file *file = &import->repo.files.list[i];
        if (hub_files_find(&choice->files, file->path) != NULL ||
            ((choice->sharded || onnx_is_graph(choice->opens)) && hub_listing_is_weights(choice->opens, file->path))) {
            (void)format_into(line, sizeof(line), "%s %s %" PRIu64 " %s", import->stamp, file->digest, file->size,
                              file->path);
            hub_sha256_text(bytes_of_text(line), import->stamp);
        }
    }
}

enum status hub_import_open(const char *model, enum hub_use use, const struct hub_settings *settings,
                            const struct hub_watch *watch, struct hub_import *out, struct error *error)
{
    *out = (struct hub_import){.repo = {.settings = settings, .watch = watch, .name = &out->name}};
    enum status status = hub_parallel_connect(settings, watch, &out->repo.http, error);
    status = status == STATUS_OK ? list_source(out, model, use, error) : status;
    status = status == STATUS_OK ? hub_choose(&out->repo.files, &out->name, &out->choice, error) : status;
    if (status == STATUS_OK && !is_in_bucket(out)) { /* for the commit */
        status = hub_repo_facts(&out->repo, &out->choice.files.list[0], &(struct hub_facts){0}, error);
    }
    if (status == STATUS_OK) {
        make_stamp(out);
    }
    return status;
}

void hub_import_close(struct hub_import *import)
{
    hub_http_free(import->repo.http);
    hub_files_free(&import->repo.files);
    hub_choice_free(&import->choice);
    mem_free(import->facts);
}

/* ---- fetching ---------------------------------------------------------------------------------------------------- */

static char *path_of(const struct hub_import *import, const char *name, const char *ending, char out[PATH_MAX])
{
    (void)format_into(out, PATH_MAX, "%s/%s%s", import->folder, name, ending);
    return out;
}

/* Leaves the file's own digest in its facts. */
static enum status fetch_file(void *context, size_t i, struct hub_http *http, const struct hub_watch *watch,
                              struct error *error)
{
    const struct hub_import *import = context;
    const struct hub_facts expected = import->facts[i];
    const char *name = import->choice.files.list[i].path;
    char path[PATH_MAX], partial[PATH_MAX];
    struct buf url;
    buf_init(&url, URL_BYTES_MAX);
    if (is_in_bucket(import)) {
        buf_printf(&url, "%s/", import->name.repo);
    } else {
        buf_printf(&url, "%s/%s/resolve/%s/", import->repo.settings->endpoint, import->name.repo, import->repo.commit);
    }
    hub_http_append_path(&url, name, false);
    const struct hub_file *listed = hub_files_find(&import->repo.files, name);
    const struct hub_source source = {.name = name,
                                      .url = buf_text(&url),
                                      .token = import->repo.settings->token,
                                      .version = listed != NULL ? listed->etag : NULL,
                                      .digest = import->name.sha256 != NULL ? import->name.sha256 : expected.digest,
                                      .found = import->facts[i].digest,
                                      .size = expected.size};
    *strrchr(path_of(import, name, "", path), '/') = '\0';
    enum status status = file_make_dirs(path, 0755, error);
    if (status == STATUS_OK) {
        status = hub_fetch(http, &source, path_of(import, name, HUB_PARTIAL, partial), path_of(import, name, "", path),
                           watch, error);
    }
    buf_free(&url);
    return status;
}

/* The chosen files that are not here yet, with or without the weights. */
static enum status fetch_missing(struct hub_import *import, bool with_weights, uint64_t spare_bytes,
                                 struct hub_sums *sums, struct error *error)
{
    const struct hub_files *files = &import->choice.files;
    const struct hub_watch *watch = import->repo.watch,
                           quiet = {.context = watch->context, .cancelled = watch->cancelled, .say = watch->say};
    struct hub_parallel work = {.settings = import->repo.settings,
                                .watch = with_weights ? watch : &quiet,
                                .tasks = mem_new_array(struct hub_task, files->count),
                                .context = import,
                                .fetch = fetch_file};
    enum status status = STATUS_OK;
    char path[PATH_MAX];
    uint64_t missing = 0;
    import->facts = mem_realloc_array(import->facts, files->count, sizeof(*import->facts));
    for (size_t i = 0; i < files->count && status == STATUS_OK; i++) {
        const struct hub_file *file = &files->list[i];
        struct stat info;
        if (file_exists(path_of(import, file->path, "", path)) ||
            (!with_weights && hub_listing_is_weights(import->choice.opens, file->path))) {
            continue;
        }
        import->facts[i] = (struct hub_facts){.size = file->size};
        status = is_in_bucket(import) ? STATUS_OK : hub_repo_facts(&import->repo, file, &import->facts[i], error);
        const uint64_t size = import->facts[i].size;
        const uint64_t have =
            stat(path_of(import, file->path, HUB_PARTIAL, path), &info) == 0 ? MIN_OF((uint64_t)info.st_size, size) : 0;
        work.tasks[work.count++] = (struct hub_task){.index = i, .name = file->path, .size = size, .have = have};
        work.total += size;
        missing += size - have;
    }
    status = status == STATUS_OK ? hub_address_room(import->folder, missing, spare_bytes, error) : status;
    status = status == STATUS_OK ? hub_parallel_run(&work, error) : status;
    for (const struct hub_task *task = work.tasks; task < work.tasks + work.count; task++) {
        if (task->is_done) {
            hub_sums_note(sums, path_of(import, task->name, "", path), import->facts[task->index].digest);
        }
    }
    mem_free(work.tasks);
    return status;
}

static enum status check_unchanged(struct hub_import *import, struct error *error)
{
    struct hub_files now = {0};
    enum status status = list_bucket(import, &now, error);
    for (size_t i = 0; i < import->choice.files.count && status == STATUS_OK; i++) {
        const struct hub_file *was = &import->choice.files.list[i], *is = hub_files_find(&now, was->path);
        if (is == NULL || is->size != was->size || strcmp(is->digest, was->digest) != 0) {
            status = error_set(error, STATUS_CONFLICT, "%s/%.200s " HUB_CHANGED, import->name.repo, was->path);
        }
    }
    hub_files_free(&now);
    return status;
}

enum status hub_import_fetch(struct hub_import *import, const char *folder, uint64_t spare_bytes, struct hub_sums *sums,
                             struct error *error)
{
    struct hub_choice *choice = &import->choice;
    char path[PATH_MAX];
    import->folder = folder;
    enum status status = fetch_missing(import, is_file(choice->opens), spare_bytes, sums, error);
    if (status == STATUS_OK && import->name.use == HUB_FOR_SHOAL &&
        file_is_dir(path_of(import, choice->opens, "", path))) {
        status = model_check_folder(path, error); /* nobody should wait for weights that shoal can't run */
    }
    if (status == STATUS_OK && choice->sharded) {
        status = hub_found_shards(folder, &import->repo.files, import->repo.partial, choice, error);
    }
    if (status == STATUS_OK && onnx_is_graph(choice->opens)) {
        status = hub_graphs_add_data(folder, &import->repo.files, choice, error);
    }
    status = status == STATUS_OK ? fetch_missing(import, true, spare_bytes, sums, error) : status;
    return status == STATUS_OK && is_in_bucket(import) ? check_unchanged(import, error) : status;
}

/* ---- the path ---------------------------------------------------------------------------------------------------- */

/* Only the weights count, since each engine has its own choice of the other files. "": there are none. */
static enum status revision_of(struct bytes list, char out[HUB_DIGEST_TEXT_MAX], struct error *error)
{
    struct hub_listing listing;
    const enum status status = hub_listing_read(list, false, &listing, error);
    out[0] = '\0';
    for (size_t i = 0; i < listing.count; i++) {
        char both[2 * HUB_DIGEST_TEXT_MAX];
        if (hub_listing_is_weights(listing.list[0].name, listing.list[i].name)) {
            (void)format_into(both, sizeof(both), "%s%s", out, listing.list[i].digest);
            hub_sha256_text(bytes_of_text(both), out);
        }
    }
    out[HUB_S3_REVISION_LENGTH] = '\0';
    hub_listing_free(&listing);
    return status;
}

enum status hub_import_path(const struct hub_import *import, struct bytes list, struct buf *out, struct error *error)
{
    const struct hub_name *name = &import->name;
    const char *opens = import->choice.opens, *slash = opens[0] != '\0' ? "/" : "", *asked = import->place.revision;
    enum status status = STATUS_OK;
    if (is_in_bucket(import)) {
        char found[HUB_DIGEST_TEXT_MAX];
        status = revision_of(list, found, error);
        const char *revision = found[0] != '\0' ? found : asked;
        buf_printf(out, "%s%s%s%s%s", name->repo, revision[0] != '\0' ? "@" : "", revision, slash, opens);
        if (status == STATUS_OK && asked[0] != '\0' && strcmp(asked, revision) != 0) {
            status = error_set(error, STATUS_CONFLICT,
                               "the bucket no longer has the weights of revision %s; restore them, or use %.300s",
                               asked, buf_text(out));
        }
    } else {
        const char *branch =
            hub_is_commit(name->revision) || strcmp(name->revision, "main") == 0 ? name->branch : name->revision;
        buf_printf(out, HUB_HF "%s/resolve/", name->repo);
        hub_http_append_path(out, branch, true);
        buf_printf(out, "%s%s%s", branch[0] != '\0' ? "=" : "", import->repo.commit, slash);
        hub_http_append_path(out, opens, false);
    }
    return status == STATUS_OK && (out->overflow || out->length > HUB_REMOTE_BYTES_MAX)
               ? error_set(error, STATUS_LIMIT, "the model's URL is longer than %d bytes", HUB_REMOTE_BYTES_MAX)
               : status;
}
