/* folder: see folder.h. */
#include "model/folder.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/magic.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/vfs.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/format.h"
#include "base/mem.h"

static const char *protected_folders[2];
static size_t protected_count;

/* An open file or folder. */
struct place {
    int fd;
    struct stat info;
    char path[PATH_MAX]; /* without links */
};

void model_folder_protect(const char *path)
{
    CHECK(protected_count < COUNT_OF(protected_folders));
    protected_folders[protected_count++] = path;
}

/* False: no path leads to it, as to a memory file that was opened through /proc. */
static bool locate(int fd, struct place *out)
{
    char link[32];
    struct stat named;
    *out = (struct place){.fd = fd};
    (void)format_into(link, sizeof(link), "/proc/self/fd/%d", fd);
    return fstat(fd, &out->info) == 0 && readlink(link, out->path, sizeof(out->path) - 1) > 0 &&
           stat(out->path, &named) == 0 && named.st_dev == out->info.st_dev && named.st_ino == out->info.st_ino;
}

static bool is_below(const char *path, const char *folder, size_t length)
{
    return strncmp(path, folder, length) == 0 && path[length] == '/';
}

/* CACHE/REPO/snapshots/… has its files in CACHE/REPO/blobs or CACHE/blobs. */
static bool is_own_blob(const char *folder, const char *file)
{
    const char *repo = strstr(folder, "/models--"), *snapshots = repo != NULL ? strchr(repo + 1, '/') : NULL;
    const char *blobs = NULL;
    for (const char *at = file; (at = strstr(at, "/blobs/")) != NULL; at++) {
        blobs = at;
    }
    if (snapshots == NULL || blobs == NULL || !is_below(folder, file, (size_t)(blobs - file))) {
        return false;
    }
    return blobs - file == snapshots - folder || blobs - file == repo - folder;
}

static bool is_protected(const struct place *folder, const struct place *file)
{
    struct statfs system;
    bool is = fstatfs(file->fd, &system) != 0 || system.f_type == PROC_SUPER_MAGIC || system.f_type == SYSFS_MAGIC;
    for (size_t i = 0; i < protected_count && !is; i++) {
        char real[PATH_MAX];
        is = realpath(protected_folders[i], real) != NULL && is_below(file->path, real, strlen(real)) &&
             !is_below(folder->path, real, strlen(real));
    }
    return is;
}

/* Whether all users have the right, or all of a team; root's group is none. */
static bool grants(const struct stat *info, mode_t others_right, gid_t team)
{
    return (info->st_mode & others_right) != 0 ||
           (team != 0 && info->st_gid == team && (info->st_mode & others_right << 3) != 0);
}

/* The folder's users have passed the folders above it. The group of the last one that is also above the file is their team. */
static bool is_readable_anyway(const struct place *folder, const struct place *file)
{
    gid_t team = 0;
    for (const char *slash = file->path; (slash = strchr(slash + 1, '/')) != NULL;) {
        char above[PATH_MAX];
        struct stat info;
        const size_t length = (size_t)(slash - file->path);
        if (stat(bytes_to_text(above, sizeof(above), bytes_of(file->path, length)), &info) != 0) {
            return false;
        }
        if (is_below(folder->path, above, length)) {
            team = info.st_gid;
        } else if (!grants(&info, S_IXOTH, team)) {
            return false;
        }
    }
    return grants(&file->info, S_IROTH, team);
}

/* Of the first link on the way to `name`. False: there is none. */
static bool find_link_owner(int folder, const char *name, uid_t *owner)
{
    for (const char *end = name; *end != '\0';) {
        char part[PATH_MAX];
        struct stat info;
        end = strchrnul(end + 1, '/');
        (void)bytes_to_text(part, sizeof(part), bytes_of(name, (size_t)(end - name)));
        if (fstatat(folder, part, &info, AT_SYMLINK_NOFOLLOW) == 0 && S_ISLNK(info.st_mode)) {
            *owner = info.st_uid;
            return true;
        }
    }
    return false;
}

static bool is_weights(const struct place *file)
{
    char begin[9] = ""; /* safetensors begin with their header's length in 8 bytes */
    return strstr(basename(file->path), ".onnx") != NULL ||
           (pread(file->fd, begin, sizeof(begin), 0) > 0 &&
            (memcmp(begin, "GGUF", 4) == 0 || memcmp(begin + 4, "\0\0\0\0{", 5) == 0));
}

/* A link's owner is not proof enough, since some shares give all files to one user. */
static bool is_part_of_model(const struct place *folder, const char *name, const struct place *file)
{
    const mode_t shared = S_IRGRP | S_IROTH;
    const bool is_more_private = (file->info.st_mode & shared) == 0 && (folder->info.st_mode & shared) != 0;
    const char *own_name = basename(file->path);
    const bool is_blob = strstr(file->path, "/blobs/") != NULL && strspn(own_name, "0123456789abcdef") >= 40;
    return is_blob || is_weights(file) || (strcmp(own_name, basename(name)) == 0 && !is_more_private);
}

static bool may_follow(int folder_fd, const char *name, int fd)
{
    struct place folder, file;
    uid_t owner;
    if (!locate(folder_fd, &folder) || !locate(fd, &file)) {
        return false;
    }
    if (is_below(file.path, folder.path, strlen(folder.path)) || is_own_blob(folder.path, file.path)) {
        return true;
    }
    if (is_protected(&folder, &file)) {
        return false;
    }
    const bool is_trusted =
        find_link_owner(folder_fd, name, &owner) && (owner == file.info.st_uid || owner == geteuid() || owner == 0);
    return is_readable_anyway(&folder, &file) || (is_trusted && is_part_of_model(&folder, name, &file));
}

static enum status fail(const char *path, struct error *error)
{
    const int cause = errno;
    const enum status other = cause == EACCES ? STATUS_DENIED : STATUS_IO;
    return error_set_errno(error, cause == ENOENT || cause == ENOTDIR ? STATUS_NOT_FOUND : other, cause,
                           "can't open %s", path);
}

static enum status open_in(int folder, const char *name, const char *path, int *out, struct error *error)
{
    const int flags = O_RDONLY | O_CLOEXEC | O_NOCTTY | O_NONBLOCK; /* a FIFO would wait for a writer */
    const int direct = strchr(name, '/') == NULL ? openat(folder, name, flags | O_NOFOLLOW) : -1;
    const int fd = direct >= 0 ? direct : openat(folder, name, flags);
    struct stat info;
    if (fd < 0) {
        return fail(path, error);
    }
    const bool is_regular = fstat(fd, &info) == 0 && S_ISREG(info.st_mode);
    if (is_regular && (direct >= 0 || may_follow(folder, name, fd))) {
        *out = fd;
        return STATUS_OK;
    }
    close(fd);
    return error_set(error, STATUS_INVALID, "%s %s", path,
                     is_regular ? "is a link to a private file outside the model's folder: if that file belongs to the "
                                  "model, put a copy in place of the link"
                                : "is not a regular file");
}

enum status model_folder_open(const char *folder, const char *name, int *fd, struct error *error)
{
    char *path = file_join(folder, name);
    const int folder_fd = open(folder[0] != '\0' ? folder : ".", O_PATH | O_DIRECTORY | O_CLOEXEC);
    const enum status status = folder_fd >= 0 ? open_in(folder_fd, name, path, fd, error) : fail(path, error);
    if (folder_fd >= 0) {
        close(folder_fd);
    }
    mem_free(path);
    return status;
}

static enum status read_whole(int fd, const char *path, size_t bytes_max, struct buf *out, struct error *error)
{
    uint8_t block[16 << 10];
    int64_t got;
    while ((got = file_read_all(fd, block, sizeof(block))) > 0) {
        buf_append(out, block, (size_t)got);
        if (out->overflow || out->length > bytes_max) {
            return error_set(error, STATUS_LIMIT, "%s is longer than %zu bytes", path, MIN_OF(bytes_max, out->max));
        }
    }
    return got == 0 ? STATUS_OK : error_set_errno(error, STATUS_IO, errno, "can't read %s", path);
}

enum status model_folder_read(const char *folder, const char *name, size_t bytes_max, struct buf *out,
                              struct error *error)
{
    int fd = -1;
    enum status status = model_folder_open(folder, name, &fd, error);
    if (status != STATUS_OK) {
        return status;
    }
    char *path = file_join(folder, name);
    status = read_whole(fd, path, bytes_max, out, error);
    status = status == STATUS_OK ? model_folder_check_lfs(path, buf_bytes(out), error) : status;
    mem_free(path);
    close(fd);
    return status;
}

enum status model_folder_check_lfs(const char *path, struct bytes content, struct error *error)
{
    return bytes_starts_with(content, BYTES_LITERAL("version https://git-lfs."))
               ? error_set(error, STATUS_INVALID, "%s is only a Git LFS pointer: run `git lfs pull` in its repository",
                           path)
               : STATUS_OK;
}
