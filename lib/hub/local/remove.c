/* remove: see remove.h. */
#include "hub/local/remove.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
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
#include "model/onnx.h"

enum { REFS_BYTES_MAX = 1 << 20 };

/* Removes a file, and the folders above it that are empty then, up to `top`. */
static enum status remove_file(const char *path, const char *top, uint64_t *bytes, struct error *error)
{
    struct stat info;
    if (lstat(path, &info) != 0)
        return STATUS_OK;
    if (unlink(path) != 0)
        return error_set_errno(error, errno == EACCES ? STATUS_DENIED : STATUS_IO, errno, "can't remove %s", path);
    *bytes += S_ISREG(info.st_mode) ? (uint64_t)info.st_size : 0;
    char *folder = mem_strdup(path);
    for (char *slash; (slash = strrchr(folder, '/')) != NULL && (size_t)(slash - folder) > strlen(top);) {
        *slash = '\0';
        if (rmdir(folder) != 0)
            break;
    }
    mem_free(folder);
    return STATUS_OK;
}

/* Whether a link that FILE.refs names still leads to a shared file; in doubt, one does. */
static bool is_referred_to(const char *cache, const char *shared, const char *refs)
{
    struct buf text;
    buf_init(&text, REFS_BYTES_MAX);
    bool found = file_read(refs, REFS_BYTES_MAX, &text, NULL) != STATUS_OK;
    for (const char *line = buf_text(&text); !found && *line != '\0'; line += strspn(line, "\r\n")) {
        char *name = mem_strndup(line, strcspn(line, "\r\n")), *path = file_join(cache, name);
        char *target = realpath(path, NULL);
        found = target != NULL ? strcmp(target, shared) == 0 : errno != ENOENT;
        line += strlen(name);
        free(target);
        mem_free(path);
        mem_free(name);
    }
    buf_free(&text);
    return found;
}

/* Removes a file of the shared store if no repository has it any more. One that is locked is being linked, and stays. */
static enum status release_shared(const char *cache, const char *shared, uint64_t *bytes, struct error *error)
{
    char refs[PATH_MAX + 8], lock[PATH_MAX + 8];
    char *store = file_join(cache, "blobs"), *real_store = realpath(store, NULL);
    const size_t length = real_store != NULL ? strlen(real_store) : 0;
    enum status status = STATUS_OK;
    int fd;
    snprintf(refs, sizeof refs, "%s.refs", shared);
    snprintf(lock, sizeof lock, "%s.lock", shared);
    if (length > 0 && strncmp(shared, real_store, length) == 0 && shared[length] == '/' &&
        file_lock(lock, &fd, NULL) == STATUS_OK) {
        if (!is_referred_to(cache, shared, refs) &&
            (status = remove_file(shared, real_store, bytes, error)) == STATUS_OK)
            (void)unlink(refs);
        close(fd);
    }
    free(real_store);
    mem_free(store);
    return status;
}

/* A repository's blob, which may be a link into the shared store. */
static enum status remove_blob(const char *cache, const char *folder, const char *blob, uint64_t *bytes,
                               struct error *error)
{
    char *target = realpath(blob, NULL);
    enum status status = remove_file(blob, folder, bytes, error);
    if (status == STATUS_OK && target != NULL)
        status = release_shared(cache, target, bytes, error);
    free(target);
    return status;
}

static enum status remove_repo(const struct hub_settings *settings, const char *repo, uint64_t *bytes,
                               struct error *error)
{
    char *folder = hub_cache_repo(settings->cache, repo), *blobs = file_join(folder, "blobs");
    struct hub_files files = {0};
    enum status status = file_is_dir(folder) ? STATUS_OK : STATUS_NOT_FOUND;
    hub_cache_list(blobs, &files);
    for (size_t i = 0; i < files.count && status == STATUS_OK; i++) {
        char *blob = file_join(blobs, files.list[i].path);
        status = remove_blob(settings->cache, folder, blob, bytes, error);
        mem_free(blob);
    }
    if (status == STATUS_OK)
        status = file_remove_tree(folder, error);
    hub_files_free(&files);
    mem_free(blobs);
    mem_free(folder);
    return status;
}

/* Whether any link of the repository still leads to the blob. */
static bool is_linked(const char *snapshots, const char *blob)
{
    struct hub_files files = {0};
    bool found = false;
    hub_cache_list(snapshots, &files);
    for (size_t i = 0; i < files.count && !found; i++) {
        char *path = file_join(snapshots, files.list[i].path), *target = realpath(path, NULL);
        found = target != NULL && strcmp(target, blob) == 0;
        free(target);
        mem_free(path);
    }
    hub_files_free(&files);
    return found;
}

/* The blob that a snapshot's link names, which leads to `real`; NULL: it leads elsewhere. */
static char *blob_of(const char *blobs, const char *link, const char *real)
{
    char target[PATH_MAX] = "";
    const char *name = readlink(link, target, sizeof target - 1) > 0 ? strrchr(target, '/') : NULL;
    char *blob = name != NULL ? file_join(blobs, name + 1) : NULL;
    char *its = blob != NULL ? realpath(blob, NULL) : NULL;
    if (its == NULL || real == NULL || strcmp(its, real) != 0) {
        mem_free(blob);
        blob = NULL;
    }
    free(its);
    return blob;
}

/* The configuration and the tokenizer around an ONNX graph may be other models', too. */
static bool is_shared(const struct hub_choice *choice, size_t index)
{
    return onnx_is_graph(choice->opens) && !hub_graphs_is_weights(choice->files.list[index].path);
}

/* The links of one model, and the blobs that no other has. */
static enum status remove_found(const char *cache, const struct hub_found *found, uint64_t *bytes, struct error *error)
{
    char *snapshots = file_join(found->folder, "snapshots"), *snapshot = file_join(snapshots, found->commit);
    char *blobs = file_join(found->folder, "blobs");
    enum status status = STATUS_OK;
    for (size_t i = 0; i < found->choice.files.count && status == STATUS_OK; i++) {
        if (is_shared(&found->choice, i))
            continue;
        char *path = file_join(snapshot, found->choice.files.list[i].path), *real = realpath(path, NULL);
        char *blob = blob_of(blobs, path, real);
        status = remove_file(path, found->folder, bytes, error);
        if (status == STATUS_OK && blob != NULL && !is_linked(snapshots, real))
            status = remove_blob(cache, found->folder, blob, bytes, error);
        mem_free(blob);
        free(real);
        mem_free(path);
    }
    const bool empty = !file_exists(snapshots); /* with its last file */
    mem_free(blobs);
    mem_free(snapshot);
    mem_free(snapshots);
    return status == STATUS_OK && empty ? file_remove_tree(found->folder, error) : status;
}

/* A file in shoal's own folder, with its parts and what stands beside it. */
static enum status remove_own(const struct hub_settings *settings, const char *path, uint64_t *bytes,
                              struct error *error)
{
    static const char *const endings[] = {"", ".stamp", HUB_PARTIAL};
    char part[HUB_PATH_MAX];
    enum status status = STATUS_OK;
    for (size_t i = 0; i < COUNT_OF(endings) && status == STATUS_OK; i++) {
        char *beside = mem_alloc(strlen(path) + strlen(endings[i]) + 1);
        memcpy(beside, path, strlen(path));
        memcpy(beside + strlen(path), endings[i], strlen(endings[i]));
        status = remove_file(beside, settings->models, bytes, error);
        mem_free(beside);
    }
    for (unsigned p = 2; status == STATUS_OK && strlen(path) < sizeof part && hub_gguf_part(path, p, part); p++)
        status = remove_file(part, settings->models, bytes, error);
    return status;
}

/* The listed model that tools/fetch-model has put there. */
static enum status remove_listed(const struct hub_settings *settings, const struct hub_name *name, uint64_t *bytes,
                                 struct error *error)
{
    char *path = file_join(settings->models, name->path);
    const enum status status = file_exists(path) ? remove_own(settings, path, bytes, error) : STATUS_NOT_FOUND;
    mem_free(path);
    return status;
}

enum status hub_remove(const struct hub_settings *settings, const struct hub_name *name, uint64_t *bytes,
                       struct error *error)
{
    const bool whole = name->path[0] == '\0' && name->tag[0] == '\0' && strcmp(name->revision, "main") == 0;
    struct hub_found found;
    char *path;
    enum status status = STATUS_NOT_FOUND, own = STATUS_NOT_FOUND;
    *bytes = 0;
    if (name->repo[0] == '\0') {
        status = hub_address_find(settings, name->address, &path);
        if (status == STATUS_OK) {
            status = remove_own(settings, path, bytes, error);
            mem_free(path);
        }
    } else if (whole) {
        status = remove_repo(settings, name->repo, bytes, error);
    } else if (hub_find(settings, name, &found) == STATUS_OK) {
        status = remove_found(settings->cache, &found, bytes, error);
        hub_found_free(&found);
    }
    if (name->sha256 != NULL && (status == STATUS_OK || status == STATUS_NOT_FOUND))
        own = remove_listed(settings, name, bytes, error);
    status = own == STATUS_NOT_FOUND ? status : own;
    if (status == STATUS_NOT_FOUND)
        return error_set(error, status, "%.300s has not been downloaded; `shoal models --local` lists the local models",
                         name->repo[0] != '\0' ? name->repo : name->address);
    return status;
}
