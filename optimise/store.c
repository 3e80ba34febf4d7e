/* store: see store.h. */
#include "optimise/store.h"

#include <errno.h>
#include <stdio.h>
#include <sys/stat.h>
#include <sys/statvfs.h>
#include <unistd.h>

#include "base/file.h"
#include "base/mem.h"

static const char SUFFIX[] = ".shoal-work", LOCK[] = "lock", KEY[] = "key";

/* The bytes of all entries; with `removes`, they are gone afterwards. The lock stays. */
static uint64_t visit_entries(const struct store *store, bool removes)
{
    uint64_t bytes = 0;
    struct file_names names = file_list(store->folder);
    for (size_t i = 0; i < names.count; i++) {
        struct stat facts;
        char *path = file_join(store->folder, names.items[i]);
        if (strcmp(names.items[i], LOCK) != 0 && stat(path, &facts) == 0 && S_ISREG(facts.st_mode)) {
            bytes += (uint64_t)facts.st_blocks * 512;
            if (removes) {
                (void)unlink(path);
            }
        }
        mem_free(path);
    }
    file_names_free(&names);
    return bytes;
}

static char *folder_of(const char *output)
{
    const size_t size = strlen(output) + sizeof(SUFFIX);
    char *folder = mem_alloc(size);
    (void)snprintf(folder, size, "%s%s", output, SUFFIX);
    return folder;
}

char *store_path(const char *output, const char *name)
{
    char *folder = folder_of(output), *path = file_join(folder, name);
    mem_free(folder);
    return path;
}

enum status store_open(struct store *store, const char *output, struct bytes key, struct error *error)
{
    char *folder = folder_of(output);
    char *lock = file_join(folder, LOCK);
    *store = (struct store){0};
    enum status status = mkdir(folder, 0700) == 0 || errno == EEXIST
                             ? file_lock(lock, &store->lock, error)
                             : error_set_errno(error, STATUS_IO, errno, "cannot write to %s", output);
    mem_free(lock);
    if (status != STATUS_OK) {
        mem_free(folder);
        return status == STATUS_BUSY ? error_set(error, status, "another process is already writing %s", output)
                                     : status;
    }
    store->folder = folder;
    struct file_map found;
    if (store_map(store, KEY, key.length, &found)) {
        store->is_resumed = bytes_equal(key, bytes_of(found.data, found.length));
        file_unmap(&found);
    }
    if (!store->is_resumed) {
        (void)visit_entries(store, true);
        status = store_put(store, KEY, key, error);
    }
    return status;
}

void store_close(struct store *store, bool is_kept)
{
    if (store->folder == NULL) {
        return;
    }
    struct error ignored;
    if (!is_kept && file_remove_tree(store->folder, &ignored) != STATUS_OK) {
        (void)visit_entries(store, true);
    }
    (void)close(store->lock);
    mem_free(store->folder);
    store->folder = NULL;
}

enum status store_put(const struct store *store, const char *name, struct bytes content, struct error *error)
{
    char *path = file_join(store->folder, name);
    const enum status status = file_write_atomic(path, content, 0600, error);
    mem_free(path);
    return status;
}

bool store_map(const struct store *store, const char *name, size_t length, struct file_map *out)
{
    char *path = file_join(store->folder, name);
    struct error ignored;
    const bool is_mapped = file_map(path, out, &ignored) == STATUS_OK;
    const bool is_there = is_mapped && (length == STORE_ANY_LENGTH || out->length == length);
    if (is_mapped && !is_there) {
        file_unmap(out);
    }
    mem_free(path);
    return is_there;
}

uint64_t store_room(const struct store *store)
{
    struct statvfs disk;
    if (statvfs(store->folder, &disk) != 0 || disk.f_blocks == 0) {
        return UINT64_MAX; /* it does not say */
    }
    return (uint64_t)disk.f_bavail * disk.f_frsize + visit_entries(store, false);
}
