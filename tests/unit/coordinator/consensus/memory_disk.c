/* memory_disk: see memory_disk.h. A handle is a file's number. */
#include "tests/unit/coordinator/consensus/memory_disk.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"

static int find(const struct memory_disk *memory, const char *name)
{
    for (int i = 0; i < MEMORY_DISK_FILES_MAX; i++) {
        if (strcmp(memory->files[i].name, name) == 0)
            return i;
    }
    return -1;
}

static void clear(struct memory_file *file)
{
    mem_free(file->data);
    *file = (struct memory_file){0};
}

static enum status make_folder(void *context, const char *folder, struct error *error)
{
    (void)context;
    (void)folder;
    (void)error;
    return STATUS_OK;
}

static enum status lock(void *context, const char *folder, int *handle, struct error *error)
{
    struct memory_disk *memory = context;
    if (memory->locked)
        return error_set(error, STATUS_BUSY, "%s is locked", folder);
    memory->locked = true;
    *handle = 0;
    return STATUS_OK;
}

static void unlock(void *context, int handle)
{
    struct memory_disk *memory = context;
    (void)handle;
    memory->locked = false;
}

static enum status list(void *context, const char *folder, disk_list_cb each, void *each_context, struct error *error)
{
    struct memory_disk *memory = context;
    (void)folder;
    (void)error;
    for (int i = 0; i < MEMORY_DISK_FILES_MAX; i++) {
        if (memory->files[i].name[0] != 0)
            each(each_context, memory->files[i].name);
    }
    return STATUS_OK;
}

static enum status open_file(void *context, const char *folder, const char *name, int *file, struct error *error)
{
    *file = find(context, name);
    return *file >= 0 ? STATUS_OK : error_set(error, STATUS_NOT_FOUND, "%s/%s is not there", folder, name);
}

static enum status read_file(void *context, const char *folder, const char *name, size_t length_max, struct buf *out,
                             struct error *error)
{
    const struct memory_disk *memory = context;
    int file;
    enum status status = open_file(context, folder, name, &file, error);
    if (status != STATUS_OK)
        return status;
    if (memory->files[file].length > length_max)
        return error_set(error, STATUS_LIMIT, "%s/%s is too large", folder, name);
    buf_append(out, memory->files[file].data, memory->files[file].length);
    return STATUS_OK;
}

static enum status create(void *context, const char *folder, const char *name, int *file, struct error *error)
{
    struct memory_disk *memory = context;
    (void)folder;
    (void)error;
    *file = find(memory, name);
    if (*file < 0)
        *file = find(memory, "");
    CHECK(*file >= 0);
    clear(&memory->files[*file]);
    snprintf(memory->files[*file].name, DISK_NAME_MAX, "%s", name);
    return STATUS_OK;
}

static enum status write_file(void *context, int handle, uint64_t offset, struct bytes bytes, struct error *error)
{
    struct memory_disk *memory = context;
    struct memory_file *file = &memory->files[handle];
    (void)error;
    size_t end = (size_t)offset + bytes.length;
    CHECK(offset <= file->length);
    if (end > file->capacity) {
        file->capacity = MAX_OF(end, 2 * file->capacity);
        file->data = mem_realloc_array(file->data, file->capacity, 1);
    }
    if (bytes.length > 0)
        memcpy(file->data + offset, bytes.data, bytes.length);
    file->length = MAX_OF(file->length, end);
    return STATUS_OK;
}

static enum status sync_file(void *context, int file, struct error *error)
{
    (void)context;
    (void)file;
    (void)error;
    return STATUS_OK;
}

static void close_file(void *context, int file)
{
    (void)context;
    (void)file;
}

static enum status rename_file(void *context, const char *folder, const char *from, const char *to, struct error *error)
{
    struct memory_disk *memory = context;
    int file;
    enum status status = open_file(context, folder, from, &file, error);
    if (status != STATUS_OK)
        return status;
    if (find(memory, to) >= 0)
        clear(&memory->files[find(memory, to)]);
    snprintf(memory->files[file].name, DISK_NAME_MAX, "%s", to);
    return STATUS_OK;
}

static enum status remove_file(void *context, const char *folder, const char *name, struct error *error)
{
    struct memory_disk *memory = context;
    int file;
    enum status status = open_file(context, folder, name, &file, error);
    if (status == STATUS_OK)
        clear(&memory->files[file]);
    return status;
}

void memory_disk_init(struct memory_disk *memory)
{
    *memory = (struct memory_disk){.disk = {.context = memory,
                                            .make_folder = make_folder,
                                            .lock = lock,
                                            .unlock = unlock,
                                            .list = list,
                                            .read = read_file,
                                            .create = create,
                                            .open = open_file,
                                            .write = write_file,
                                            .sync = sync_file,
                                            .close = close_file,
                                            .rename = rename_file,
                                            .remove = remove_file,
                                            .sync_folder = make_folder}};
}

void memory_disk_free(struct memory_disk *memory)
{
    for (int i = 0; i < MEMORY_DISK_FILES_MAX; i++)
        clear(&memory->files[i]);
}
