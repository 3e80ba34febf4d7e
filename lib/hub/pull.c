/* pull: see pull.h. */
#include "hub/pull.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"
#include "hub/address.h"
#include "hub/cache.h"
#include "hub/choose.h"
#include "hub/found.h"
#include "hub/graphs.h"
#include "hub/parallel.h"
#include "hub/repo.h"
#include "model/desc.h"
#include "model/formats/review.h"
#include "model/onnx.h"

/* A model on its way: the files of `choice`, with what the hub says about each. */
struct pull {
    const struct hub_settings *settings;
    const struct hub_watch *watch;
    struct hub_repo repo;
    struct hub_choice choice;
    struct hub_facts *facts; /* [choice.files.count], as far as it was asked */
    char *folder;            /* models--OWNER--NAME */
    uint64_t done, total;
};

static char *join3(const char *a, const char *b, const char *c)
{
    char *first = file_join(a, b), *path = file_join(first, c);
    mem_free(first);
    return path;
}

enum status hub_pull_find(const struct hub_settings *settings, const struct hub_name *name, char **path,
                          struct error *error)
{
    struct hub_found here = {0};
    char *found = NULL;
    const enum status status =
        name->repo[0] != '\0' ? hub_find(settings, name, &here) : hub_address_find(settings, name->address, &found);
    if (here.path != NULL)
        found = mem_strdup(here.path);
    hub_found_free(&here);
    if (status != STATUS_OK)
        return error_set(error, STATUS_NOT_FOUND, "%.300s has not been downloaded",
                         name->repo[0] != '\0' ? name->repo : name->address);
    hub_cache_touch(found);
    *path = found;
    return STATUS_OK;
}

/* ── fetching ────────────────────────────────────────────────────────────────────────────────────────────────── */

static uint64_t size_of(const char *path)
{
    struct stat info;
    return stat(path, &info) == 0 ? (uint64_t)info.st_size : HUB_SIZE_UNKNOWN;
}

static char *blob_path(const struct pull *pull, size_t i, const char *ending)
{
    char name[HUB_ETAG_MAX + 16];
    snprintf(name, sizeof name, "%s%s", pull->facts[i].etag, ending);
    return join3(pull->folder, "blobs", name);
}

static uint64_t bytes_here(const struct pull *pull, size_t i)
{
    const uint64_t size = pull->facts[i].size;
    char *path = blob_path(pull, i, ""), *partial = blob_path(pull, i, HUB_PARTIAL);
    const uint64_t here = size_of(path) == size ? size : size_of(partial);
    mem_free(path);
    mem_free(partial);
    return here <= size ? here : 0;
}

/* A listed model's digest is shoal's own knowledge, whatever a mirror says. */
static enum status check_listed(const struct hub_name *name, struct hub_facts *facts, struct error *error)
{
    if (name->sha256 == NULL || strcmp(facts->digest, name->sha256) == 0)
        return STATUS_OK;
    if (hub_digest_kind_of(facts->digest) == HUB_DIGEST_SHA256)
        return error_set(error, STATUS_CORRUPT, "%s has a different %s from the one that shoal expects", name->repo,
                         name->path);
    snprintf(facts->digest, sizeof facts->digest, "%s", name->sha256);
    return STATUS_OK;
}

/* Asks about the files from `first` on, and adds up what they take. */
static enum status plan(struct pull *pull, size_t first, struct error *error)
{
    const struct hub_files *files = &pull->choice.files;
    uint64_t missing = 0;
    pull->facts = mem_realloc_array(pull->facts, files->count, sizeof *pull->facts);
    for (size_t i = first; i < files->count; i++) {
        enum status status = hub_repo_facts(&pull->repo, &files->list[i], &pull->facts[i], error);
        if (status == STATUS_OK)
            status = check_listed(pull->repo.name, &pull->facts[i], error);
        if (status != STATUS_OK)
            return status;
        pull->total += pull->facts[i].size;
        missing += pull->facts[i].size - bytes_here(pull, i);
    }
    return hub_address_room(pull->settings->cache, missing, HUB_SPARE_BYTES, error);
}

static enum status fetch_blob(const struct pull *pull, size_t i, const char *path, struct hub_http *http,
                              const struct hub_watch *watch, struct error *error)
{
    const struct hub_file *file = &pull->choice.files.list[i];
    const struct hub_facts *facts = &pull->facts[i];
    char *url = hub_repo_url(&pull->repo, file->path), *partial = blob_path(pull, i, HUB_PARTIAL);
    const struct hub_source source = {.name = file->path,
                                      .url = url,
                                      .token = pull->settings->token,
                                      .digest = facts->digest,
                                      .begin = hub_gguf_is_model(file->path) ? "GGUF" : NULL,
                                      .size = facts->size};
    const enum status status = hub_fetch(http, &source, partial, path, watch, error);
    mem_free(partial);
    mem_free(url);
    return status;
}

/* Unless it is here. */
static enum status take_blob(void *context, size_t i, struct hub_http *http, const struct hub_watch *watch,
                             struct error *error)
{
    const struct pull *pull = context;
    const struct hub_facts *facts = &pull->facts[i];
    char *path = blob_path(pull, i, "");
    enum status status = STATUS_OK;
    if (size_of(path) != facts->size) {
        char *lock_path = hub_cache_lock_path(pull->settings->cache, pull->repo.name->repo, facts->etag);
        int lock = -1;
        status = hub_cache_lock(lock_path, watch, &lock, error);
        if (status == STATUS_OK && size_of(path) != facts->size) /* still */
            status = fetch_blob(pull, i, path, http, watch, error);
        if (lock >= 0)
            close(lock);
        mem_free(lock_path);
    }
    mem_free(path);
    return status;
}

static bool is_weights(const struct pull *pull, size_t i)
{
    const char *ending = strrchr(pull->choice.files.list[i].path, '.');
    return ending != NULL &&
           (strcmp(ending, ".safetensors") == 0 || strcmp(ending, ".gguf") == 0 || onnx_is_graph(ending));
}

/* Nobody should wait for the weights of a model that shoal doesn't run. */
static enum status check_folder(const struct pull *pull, struct error *error)
{
    char *path = hub_found_path(pull->folder, pull->repo.commit, &pull->choice);
    struct stat info;
    enum status status = STATUS_OK;
    struct model_desc *desc = NULL;
    if (onnx_is_graph(pull->choice.opens))
        status = model_open(path, &(struct model_options){.vocab_only = true}, &desc, error);
    else if (pull->repo.name->use == HUB_FOR_SHOAL && stat(path, &info) == 0 && S_ISDIR(info.st_mode))
        status = model_check_folder(path, error);
    if (desc != NULL)
        model_close(desc);
    mem_free(path);
    return status;
}

/* Fetches the weights from `first` on, or the other files. Files with the same content are one blob. */
static enum status take_group(struct pull *pull, size_t first, bool are_weights, struct error *error)
{
    const struct hub_files *files = &pull->choice.files;
    struct hub_parallel work = {.settings = pull->settings,
                                .watch = pull->watch,
                                .tasks = mem_new_array(struct hub_task, files->count),
                                .done = pull->done,
                                .total = pull->total,
                                .context = pull,
                                .fetch = take_blob};
    for (size_t i = first; i < files->count; i++) {
        if (is_weights(pull, i) != are_weights)
            continue;
        size_t twin = 0;
        while (twin < work.count && strcmp(pull->facts[work.tasks[twin].index].etag, pull->facts[i].etag) != 0)
            twin++;
        if (twin < work.count)
            work.done += pull->facts[i].size;
        else
            work.tasks[work.count++] = (struct hub_task){
                .index = i, .name = files->list[i].path, .size = pull->facts[i].size, .have = bytes_here(pull, i)};
        pull->done += pull->facts[i].size;
    }
    const enum status status = hub_parallel_run(&work, error);
    enum status linked = STATUS_OK;
    for (size_t i = first; linked == STATUS_OK && i < files->count; i++) { /* after a failure, those that are whole */
        char *path = blob_path(pull, i, "");
        if (is_weights(pull, i) == are_weights && (status == STATUS_OK || size_of(path) == pull->facts[i].size))
            linked = hub_cache_link(pull->folder, pull->repo.commit, files->list[i].path, pull->facts[i].etag,
                                    status == STATUS_OK ? error : NULL);
        mem_free(path);
    }
    mem_free(work.tasks);
    return status == STATUS_OK ? linked : status;
}

/* The weights last, and only if the rest is good. */
static enum status take_files(struct pull *pull, size_t first, struct error *error)
{
    enum status status = plan(pull, first, error);
    if (status == STATUS_OK)
        status = take_group(pull, first, false, error);
    if (status == STATUS_OK && first == 0)
        status = check_folder(pull, error);
    return status == STATUS_OK ? take_group(pull, first, true, error) : status;
}

/* What an earlier release has downloaded may be in service, and `shoal up` pulls it again. */
static enum status check_two_sets(const struct pull *pull, struct error *error)
{
    const struct hub_name *name = pull->repo.name;
    char *earlier = NULL;
    if (hub_pull_find(pull->settings, name, &earlier, NULL) != STATUS_OK)
        return error_set(error, STATUS_UNSUPPORTED, "%s: " REVIEW_TWO_SETS_OF_WEIGHTS, name->repo);
    hub_watch_say(pull->watch, "%s: " REVIEW_TWO_SETS_OF_WEIGHTS, name->repo);
    mem_free(earlier);
    return STATUS_OK;
}

static enum status pull_repo(struct pull *pull, char **path, struct error *error)
{
    const struct hub_name *name = pull->repo.name;
    char *blobs = file_join(pull->folder, "blobs");
    enum status status = hub_choose(&pull->repo.files, name, &pull->choice, error);
    if (status == STATUS_OK && pull->choice.ignores_shards)
        status = check_two_sets(pull, error);
    if (status == STATUS_OK)
        status = file_make_dirs(blobs, 0755, error);
    if (status == STATUS_OK)
        status = take_files(pull, 0, error);
    const size_t count = pull->choice.files.count;
    char *snapshot = hub_cache_snapshot(pull->folder, pull->repo.commit);
    if (status == STATUS_OK && pull->choice.sharded)
        status = hub_found_shards(snapshot, &pull->repo.files, pull->repo.partial, &pull->choice, error);
    if (status == STATUS_OK && onnx_is_graph(pull->choice.opens))
        status = hub_graphs_add_data(snapshot, &pull->repo.files, &pull->choice, error);
    mem_free(snapshot);
    for (size_t i = 0; status == STATUS_OK && i < pull->choice.files.count; i++) {
        if (hub_are_unusual_weights(basename(pull->choice.files.list[i].path))) {
            hub_watch_say(pull->watch, "chose the weights that begin with %s", pull->choice.files.list[i].path);
            break;
        }
    }
    if (status == STATUS_OK && pull->choice.files.count > count)
        status = take_files(pull, count, error);
    if (status == STATUS_OK)
        status = hub_cache_put_commit(pull->folder, name->revision, pull->repo.commit, error);
    if (status == STATUS_OK)
        *path = hub_found_path(pull->folder, pull->repo.commit, &pull->choice);
    mem_free(blobs);
    return status;
}

static enum status pull_from_hub(const struct hub_settings *settings, const struct hub_name *name,
                                 const struct hub_watch *watch, struct hub_http *http, char **path, struct error *error)
{
    struct pull pull = {.settings = settings,
                        .watch = watch,
                        .repo = {.settings = settings, .watch = watch, .http = http, .name = name},
                        .folder = hub_cache_repo(settings->cache, name->repo)};
    snprintf(pull.repo.revision, sizeof pull.repo.revision, "%s", name->revision);
    enum status status = hub_repo_list(&pull.repo, error);
    const bool unreachable = status == STATUS_UNREACHABLE;
    if (status == STATUS_OK)
        status = pull_repo(&pull, path, error);
    else if (unreachable && hub_pull_find(settings, name, path, NULL) == STATUS_OK) {
        hub_watch_say(watch, "%s; using the earlier download", error->text);
        status = STATUS_OK;
    }
    hub_choice_free(&pull.choice);
    hub_files_free(&pull.repo.files);
    mem_free(pull.facts);
    mem_free(pull.folder);
    return status;
}

enum status hub_pull(const struct hub_settings *settings, const struct hub_name *name, const struct hub_watch *watch,
                     char **path, struct error *error)
{
    struct hub_http *http = NULL;
    CHECK(error != NULL);
    if (settings->offline) {
        if (hub_pull_find(settings, name, path, error) == STATUS_OK)
            return STATUS_OK;
        return error_set(error, STATUS_UNREACHABLE,
                         "%.300s has not been downloaded, and HF_HUB_OFFLINE prevents downloads",
                         name->repo[0] != '\0' ? name->repo : name->address);
    }
    enum status status = hub_parallel_connect(settings, watch, &http, error);
    if (status == STATUS_OK && name->repo[0] != '\0')
        status = pull_from_hub(settings, name, watch, http, path, error);
    else if (status == STATUS_OK)
        status = hub_address_pull(settings, name->address, watch, http, path, error);
    hub_http_free(http);
    return status;
}
