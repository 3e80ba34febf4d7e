/* cache: see cache.h. */
#include "hub/cache.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/array.h"
#include "base/buf.h"
#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"

enum { PATH_BYTES_MAX = 8192, DEPTH_MAX = 8, LOCK_STEP_MS = 100 };
enum { WALK_LINKS_MAX = 1024, WALK_ENTRIES_MAX = 2 * HUB_FILES_MAX };

/* format's text as a path of its own. */
static char *path_of(const char *format, ...) PRINTF_LIKE(1, 2);
static char *path_of(const char *format, ...)
{
    struct buf text;
    va_list args;
    buf_init(&text, PATH_BYTES_MAX);
    va_start(args, format);
    buf_vprintf(&text, format, args);
    va_end(args);
    char *path = mem_strdup(buf_text(&text));
    buf_free(&text);
    return path;
}

static char *repo_name(const char *repo)
{
    const size_t owner = strcspn(repo, "/");
    return path_of("models--%.*s--%s", (int)owner, repo, repo + owner + (repo[owner] == '/'));
}

char *hub_cache_repo(const char *cache, const char *repo)
{
    char *name = repo_name(repo), *path = file_join(cache, name);
    mem_free(name);
    return path;
}

char *hub_cache_snapshot(const char *folder, const char *commit)
{
    return path_of("%s/snapshots/%s", folder, commit);
}

bool hub_cache_commit(const char *folder, const char *revision, char out[41])
{
    char *path = path_of("%s/refs/%s", folder, revision);
    struct buf text;
    buf_init(&text, 64);
    if (hub_is_commit(revision))
        buf_append_text(&text, revision);
    else if (file_exists(path) && file_read(path, 63, &text, NULL) != STATUS_OK)
        buf_clear(&text);
    snprintf(out, 41, "%s", buf_text(&text));
    buf_free(&text);
    mem_free(path);
    return hub_is_commit(out);
}

/* Makes the folder that `path` lies in. */
static enum status make_parent(const char *path, struct error *error)
{
    const char *slash = strrchr(path, '/');
    char *parent = mem_strndup(path, slash != NULL ? (size_t)(slash - path) : 0);
    const enum status status = parent[0] != '\0' ? file_make_dirs(parent, 0755, error) : STATUS_OK;
    mem_free(parent);
    return status;
}

enum status hub_cache_put_commit(const char *folder, const char *revision, const char *commit, struct error *error)
{
    char known[41];
    if (hub_is_commit(revision) || (hub_cache_commit(folder, revision, known) && strcmp(known, commit) == 0))
        return STATUS_OK;
    char *path = path_of("%s/refs/%s", folder, revision);
    enum status status = make_parent(path, error);
    if (status == STATUS_OK)
        status = file_write_atomic(path, bytes_of_text(commit), 0644, error);
    mem_free(path);
    return status;
}

enum status hub_cache_link(const char *folder, const char *commit, const char *path, const char *etag,
                           struct error *error)
{
    char *place = path_of("%s/snapshots/%s/%s", folder, commit, path),
         *fresh = path_of("%s.%d.new", place, (int)getpid());
    struct buf target;
    buf_init(&target, PATH_BYTES_MAX);
    for (const char *at = path; (at = strchr(at, '/')) != NULL; at++)
        buf_append_text(&target, "../");
    buf_printf(&target, "../../blobs/%s", etag);
    enum status status = make_parent(place, error);
    if (status == STATUS_OK) {
        (void)unlink(fresh);
        if (symlink(buf_text(&target), fresh) != 0 || rename(fresh, place) != 0)
            status = error_set_errno(error, STATUS_IO, errno, "can't create the link %s", place);
    }
    buf_free(&target);
    mem_free(fresh);
    mem_free(place);
    return status;
}

/* A folder's tree, and then those that its links lead to. */
struct walk {
    const char *top;
    struct file_names links;   /* to folders, by their names below the top, with a slash */
    struct file_names targets; /* of each */
    size_t entries;            /* seen so far */
    struct hub_files *out;
};

/* Each folder is reached through one link at most, and none through a link that is inside it. */
static void note_link(struct walk *walk, const char *folder, const char *path, const char *name)
{
    char here[PATH_MAX], target[PATH_MAX];
    if (walk->links.count == WALK_LINKS_MAX || realpath(folder, here) == NULL || realpath(path, target) == NULL)
        return;
    const size_t length = strlen(target);
    bool is_seen = length == 1 || (strncmp(here, target, length) == 0 && (here[length] == '/' || here[length] == '\0'));
    for (size_t i = 0; i < walk->targets.count && !is_seen; i++)
        is_seen = strcmp(walk->targets.items[i], target) == 0;
    if (!is_seen) {
        *ARRAY_PUSH(&walk->links) = mem_strdup(name);
        *ARRAY_PUSH(&walk->targets) = mem_strdup(target);
    }
}

static void list_below(struct walk *walk, const char *below, unsigned depth)
{
    char *folder = file_join(walk->top, below);
    struct file_names names = file_list(folder);
    for (size_t i = 0; i < names.count && walk->entries++ < WALK_ENTRIES_MAX; i++) {
        struct stat info;
        if (names.items[i][0] == '.')
            continue;
        char *path = file_join(folder, names.items[i]), *name = path_of("%s%s", below, names.items[i]);
        if (stat(path, &info) == 0 && S_ISREG(info.st_mode)) {
            (void)hub_files_add(walk->out, name, (uint64_t)info.st_size, "");
        } else if (depth < DEPTH_MAX && file_is_dir(path) && lstat(path, &info) == 0) {
            char *next = path_of("%s/", name);
            if (S_ISLNK(info.st_mode))
                note_link(walk, folder, path, next);
            else
                list_below(walk, next, depth + 1);
            mem_free(next);
        }
        mem_free(path);
        mem_free(name);
    }
    file_names_free(&names);
    mem_free(folder);
}

void hub_cache_list(const char *snapshot, struct hub_files *out)
{
    struct walk walk = {.top = snapshot, .out = out};
    list_below(&walk, "", 0);
    for (size_t i = 0; i < walk.links.count; i++)
        list_below(&walk, walk.links.items[i], 1);
    file_names_free(&walk.links);
    file_names_free(&walk.targets);
}

/* Whether the lock is on the file that has the name now: another program may remove it when it is done. */
static bool is_current(int fd, const char *path)
{
    struct stat locked, named;
    return fstat(fd, &locked) == 0 && stat(path, &named) == 0 && locked.st_ino == named.st_ino &&
           locked.st_dev == named.st_dev;
}

char *hub_cache_lock_path(const char *cache, const char *repo, const char *etag)
{
    char *name = repo_name(repo), *path = path_of("%s/.locks/%s/%s.lock", cache, name, etag);
    mem_free(name);
    return path;
}

enum status hub_cache_lock(const char *path, const struct hub_watch *watch, int *fd, struct error *error)
{
    enum status status = make_parent(path, error);
    for (bool said = false; status == STATUS_OK;) {
        int locked;
        status = file_lock(path, &locked, error);
        if (status == STATUS_OK && is_current(locked, path)) {
            *fd = locked;
            break;
        }
        if (status == STATUS_OK) {
            close(locked);
            continue;
        }
        if (status != STATUS_BUSY)
            break;
        if (!said)
            hub_watch_say(watch, "another process is downloading this file; waiting for it");
        said = true;
        status = hub_watch_wait(watch, LOCK_STEP_MS) ? STATUS_OK : error_set(error, STATUS_CANCELLED, "interrupted");
    }
    return status;
}

void hub_cache_touch(const char *path)
{
    const struct timespec times[2] = {{.tv_nsec = UTIME_NOW}, {.tv_nsec = UTIME_OMIT}};
    char *file = file_is_dir(path) ? file_join(path, "config.json") : mem_strdup(path);
    (void)utimensat(AT_FDCWD, file, times, 0); /* somebody else's file keeps its time */
    mem_free(file);
}
