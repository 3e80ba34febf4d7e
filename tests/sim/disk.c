/* disk: see disk.h. */
#include "tests/sim/disk.h"

#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "tests/sim/world.h"

enum { SECTOR_BYTES = 512, NOWHERE = SIM_DISK_NAMES_MAX };

static struct sim_disk *current(void)
{
    CHECK(world.current != NULL);
    return &world.current->disk;
}

/* ---- faults ------------------------------------------------------------------------------------------------------ */

/* One more operation. True: the program ends within it. */
static bool is_last(struct sim_disk *disk)
{
    disk->operations++;
    return disk->dies_after > 0 && --disk->dies_after == 0;
}

static enum status fail(struct sim_disk *disk, struct error *error)
{
    return world_chance(disk->fails_permille) ? error_set(error, STATUS_IO, "Input/output error") : STATUS_OK;
}

/* What the program makes of it. */
static enum status heeded(enum status status)
{
    return world.without.errors ? STATUS_OK : status;
}

/* ---- files ------------------------------------------------------------------------------------------------------- */

static size_t position_of(const struct sim_names *names, const char *name)
{
    for (size_t i = 0; i < names->count; i++) {
        if (strcmp(names->list[i].name, name) == 0) {
            return i;
        }
    }
    return NOWHERE;
}

/* The names are about to change: the medium may have them as they are for a while. */
static void keep_names(struct sim_disk *disk)
{
    disk->older = mem_realloc_array(disk->older, disk->older_count + 1, sizeof(*disk->older));
    disk->older[disk->older_count++] = disk->names;
}

static void bind_name(struct sim_names *names, const char *name, size_t file)
{
    size_t at = position_of(names, name);
    if (at == NOWHERE) {
        CHECK(names->count < SIM_DISK_NAMES_MAX);
        at = names->count++;
        snprintf(names->list[at].name, DISK_NAME_MAX, "%s", name);
    }
    names->list[at].file = file;
}

static void drop_name(struct sim_names *names, const char *name)
{
    const size_t at = position_of(names, name);
    CHECK(at != NOWHERE);
    names->list[at] = names->list[--names->count];
}

static void grow(struct sim_file *file, size_t capacity)
{
    if (capacity <= file->capacity) {
        return;
    }
    capacity = MAX_OF(capacity, 2 * file->capacity);
    file->data = mem_realloc_array(file->data, capacity, 1);
    file->medium = mem_realloc_array(file->medium, capacity, 1);
    memset(file->data + file->capacity, 0, capacity - file->capacity);
    memset(file->medium + file->capacity, 0, capacity - file->capacity);
    file->capacity = capacity;
}

static void persist(struct sim_file *file, size_t from, size_t to)
{
    memcpy(file->medium + from, file->data + from, to - from);
    file->medium_length = MAX_OF(file->medium_length, to);
}

static void free_unnamed(struct sim_disk *disk)
{
    for (size_t i = 0; i < disk->files_count; i++) {
        bool is_named = false;
        for (size_t j = 0; j < disk->names.count; j++) {
            is_named |= disk->names.list[j].file == i;
        }
        if (!is_named) {
            mem_free(disk->files[i].data);
            mem_free(disk->files[i].medium);
            mem_free(disk->files[i].unsynced);
            disk->files[i] = (struct sim_file){0};
        }
    }
}

/* ---- what the log calls ------------------------------------------------------------------------------------------ */

static enum status make_folder(void *context, const char *folder, struct error *error)
{
    (void)context;
    (void)folder;
    (void)error;
    return STATUS_OK;
}

static enum status lock(void *context, const char *folder, int *handle, struct error *error)
{
    struct sim_disk *disk = current();
    (void)context;
    if (disk->is_locked) {
        return error_set(error, STATUS_BUSY, "%s is locked", folder);
    }
    disk->is_locked = true;
    *handle = 0;
    return STATUS_OK;
}

static void unlock(void *context, int handle)
{
    (void)context;
    (void)handle;
    current()->is_locked = false;
}

static enum status list(void *context, const char *folder, disk_list_cb each, void *each_context, struct error *error)
{
    const struct sim_disk *disk = current();
    (void)context;
    (void)folder;
    (void)error;
    for (size_t i = 0; i < disk->names.count; i++) {
        each(each_context, disk->names.list[i].name);
    }
    return STATUS_OK;
}

static enum status open_file(void *context, const char *folder, const char *name, int *file, struct error *error)
{
    const struct sim_disk *disk = current();
    const size_t at = position_of(&disk->names, name);
    (void)context;
    if (at == NOWHERE) {
        return error_set(error, STATUS_NOT_FOUND, "%s/%s is not there", folder, name);
    }
    *file = (int)disk->names.list[at].file;
    return STATUS_OK;
}

static enum status read_file(void *context, const char *folder, const char *name, size_t length_max, struct buf *out,
                             struct error *error)
{
    int handle = 0;
    const enum status status = open_file(context, folder, name, &handle, error);
    if (status != STATUS_OK) {
        return status;
    }
    const struct sim_file *file = &current()->files[handle];
    if (file->length > length_max) {
        return error_set(error, STATUS_LIMIT, "%s/%s is too large", folder, name);
    }
    buf_append(out, file->data, file->length);
    return STATUS_OK;
}

static enum status create(void *context, const char *folder, const char *name, int *file, struct error *error)
{
    struct sim_disk *disk = current();
    (void)context;
    (void)folder;
    if (is_last(disk)) {
        world_exit();
    }
    if (disk->is_full) {
        return error_set(error, STATUS_IO, "No space left on device");
    }
    keep_names(disk);
    disk->files = mem_realloc_array(disk->files, disk->files_count + 1, sizeof(*disk->files));
    disk->files[disk->files_count] = (struct sim_file){0};
    bind_name(&disk->names, name, disk->files_count);
    *file = (int)disk->files_count++;
    return heeded(fail(disk, error));
}

static enum status write_file(void *context, int handle, uint64_t offset, struct bytes bytes, struct error *error)
{
    struct sim_disk *disk = current();
    struct sim_file *file = &disk->files[handle];
    const bool dies = is_last(disk);
    const size_t length = dies ? (size_t)world_below(bytes.length + 1) : bytes.length;
    const size_t end = (size_t)offset + length;
    (void)context;
    CHECK(offset <= file->length);
    if (disk->is_full && end > file->length) {
        return error_set(error, STATUS_IO, "No space left on device");
    }
    if (length > 0) {
        grow(file, end);
        memcpy(file->data + offset, bytes.data, length);
        file->length = MAX_OF(file->length, end);
        file->unsynced = mem_realloc_array(file->unsynced, file->unsynced_count + 1, sizeof(*file->unsynced));
        file->unsynced[file->unsynced_count++] = (struct sim_range){(size_t)offset, end};
    }
    if (dies) {
        world_exit();
    }
    return heeded(fail(disk, error));
}

static enum status sync_file(void *context, int handle, struct error *error)
{
    struct sim_disk *disk = current();
    struct sim_file *file = &disk->files[handle];
    (void)context;
    if (is_last(disk)) {
        world_exit();
    }
    const enum status status = fail(disk, error);
    for (size_t i = 0; i < file->unsynced_count && status == STATUS_OK && !world.without.sync; i++) {
        persist(file, file->unsynced[i].from, file->unsynced[i].to);
    }
    if (!world.without.sync) {
        file->unsynced_count = 0; /* the kernel takes the pages for clean even where it failed */
    }
    return heeded(status);
}

static void close_file(void *context, int handle)
{
    (void)context;
    (void)handle;
}

static enum status rename_file(void *context, const char *folder, const char *from, const char *to, struct error *error)
{
    struct sim_disk *disk = current();
    int file = 0;
    const enum status status = open_file(context, folder, from, &file, error);
    if (is_last(disk)) {
        world_exit();
    }
    if (status != STATUS_OK) {
        return status;
    }
    keep_names(disk);
    drop_name(&disk->names, from);
    bind_name(&disk->names, to, (size_t)file);
    return heeded(fail(disk, error));
}

static enum status remove_file(void *context, const char *folder, const char *name, struct error *error)
{
    struct sim_disk *disk = current();
    int file = 0;
    const enum status status = open_file(context, folder, name, &file, error);
    if (is_last(disk)) {
        world_exit();
    }
    if (status == STATUS_OK) {
        keep_names(disk);
        drop_name(&disk->names, name);
    }
    return status;
}

static enum status sync_folder(void *context, const char *folder, struct error *error)
{
    struct sim_disk *disk = current();
    (void)context;
    (void)folder;
    if (is_last(disk)) {
        world_exit();
    }
    const enum status status = fail(disk, error);
    if (status == STATUS_OK && !world.without.sync) {
        disk->older_count = 0;
        free_unnamed(disk);
    }
    return heeded(status);
}

const struct disk *disk_posix(void)
{
    static const struct disk disk = {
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
        .sync_folder = sync_folder,
    };
    return &disk;
}

/* ---- what the world does ----------------------------------------------------------------------------------------- */

void sim_disk_init(struct sim_disk *disk)
{
    *disk = (struct sim_disk){.delay_us = 500};
}

void sim_disk_unlock(struct sim_disk *disk)
{
    disk->is_locked = false;
    disk->dies_after = 0;
}

/* Sectors get to the medium in any order; often all of them or none. */
static void lose_pages(struct sim_file *file)
{
    static const unsigned chances[] = {0, 500, 1000};
    const unsigned permille = chances[world_below(COUNT_OF(chances))];
    for (size_t i = 0; i < file->unsynced_count; i++) {
        const struct sim_range *range = &file->unsynced[i];
        for (size_t from = range->from; from < range->to;) {
            const size_t to = MIN_OF(range->to, (from / SECTOR_BYTES + 1) * SECTOR_BYTES);
            if (world_chance(permille)) {
                persist(file, from, to);
            }
            from = to;
        }
    }
    file->unsynced_count = 0;
    file->length = file->medium_length;
    if (file->capacity > 0) {
        memcpy(file->data, file->medium, file->capacity);
    }
}

void sim_disk_lose_power(struct sim_disk *disk)
{
    const size_t version = (size_t)world_below(disk->older_count + 1);
    if (version < disk->older_count) {
        disk->names = disk->older[version];
    }
    disk->older_count = 0;
    for (size_t i = 0; i < disk->files_count; i++) {
        lose_pages(&disk->files[i]);
    }
}

void sim_disk_flip_bit(struct sim_disk *disk)
{
    if (disk->names.count == 0) {
        return;
    }
    struct sim_file *file = &disk->files[disk->names.list[world_below(disk->names.count)].file];
    if (file->length > 0) {
        const uint64_t bit = world_below(8 * file->length);
        file->data[bit / 8] ^= (uint8_t)(1u << bit % 8);
        file->medium[bit / 8] = file->data[bit / 8];
    }
}

uint64_t sim_disk_delay_us(const struct sim_disk *disk)
{
    const uint64_t wait_us = disk->hangs_until_us > world.now_us ? disk->hangs_until_us - world.now_us : 0;
    return wait_us + disk->delay_us / 2 + world_below(disk->delay_us + 1);
}
