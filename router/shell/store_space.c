/* store_space: see store_space.h. */
#include "router/shell/store_space.h"

#include <errno.h>
#include <inttypes.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/format.h"
#include "base/mem.h"
#include "base/metrics/process_facts.h"

enum {
    ENTRIES_MAX = 16384,    /* of each map */
    REUSE_S = 10,           /* a count serves for so long, */
    OBJECTS_PER_REUSE = 16, /* once for every so many objects, */
    GROWTH_PARTS = 64       /* and until one such part of the tenant's space was added */
};

struct count {
    uint64_t bytes, objects, wall_s, reuses_left;
    int64_t added_bytes;
};

static void free_entries(struct map *map)
{
    struct bytes key;
    void *value;
    for (size_t at = 0; map_next(map, &at, &key, &value);) {
        mem_free(value);
    }
    map_free(map);
}

/* A new entry is zeroed. A full map starts over. */
static void *entry_of(struct map *map, const char *key, size_t size)
{
    void *entry = map_get(map, bytes_of_text(key));
    if (entry == NULL) {
        if (map->count == ENTRIES_MAX) {
            free_entries(map);
            map_init(map, ENTRIES_MAX);
        }
        entry = mem_alloc(size);
        CHECK(map_put(map, bytes_of_text(key), entry) == STATUS_OK);
    }
    return entry;
}

void store_space_open(struct store_space *space, const char *path, uint64_t tenant_bytes_max)
{
    *space = (struct store_space){.path = path, .tenant_bytes_max = tenant_bytes_max};
    map_init(&space->counts, ENTRIES_MAX);
    map_init(&space->paused, ENTRIES_MAX);
}

void store_space_close(struct store_space *space)
{
    free_entries(&space->counts);
    free_entries(&space->paused);
}

/* ---- room */

static enum status count_files(struct store_space *space, struct store_job *job, struct count *count)
{
    char *folder = file_join(space->path, job->tenant);
    struct file_names names = file_list(folder);
    enum status status = STATUS_OK;
    *count = (struct count){.wall_s = job->wall_s};
    for (size_t i = 0; i < names.count; i++) {
        struct stat facts;
        char *path = file_join(folder, names.items[i]);
        if (names.items[i][0] != '.' && stat(path, &facts) == 0) {
            count->bytes += (uint64_t)facts.st_size / MAX_OF(facts.st_nlink, 1U);
            count->objects += strstr(names.items[i], ".record") != NULL;
        }
        mem_free(path);
    }
    space->examined += names.count;
    if (names.failure != 0) {
        status = error_set_errno(&job->error, STATUS_IO, names.failure, "can't list %s", folder);
    } else if (count->objects < TENANT_OBJECTS_MAX) { /* a call may add a batch and its two files */
        count->reuses_left = MIN_OF(count->objects / OBJECTS_PER_REUSE, (TENANT_OBJECTS_MAX - count->objects) / 3);
    }
    file_names_free(&names);
    mem_free(folder);
    return status;
}

static uint64_t bytes_left(const struct store_space *space, const struct count *count)
{
    return space->tenant_bytes_max - MIN_OF(count->bytes + (uint64_t)count->added_bytes, space->tenant_bytes_max);
}

enum status store_space_find(struct store_space *space, struct store_job *job, uint64_t least, uint64_t *room)
{
    struct count *count = entry_of(&space->counts, job->tenant, sizeof(*count));
    uint64_t disk_bytes, free_bytes;
    if (count->reuses_left > 0 && job->wall_s - count->wall_s < REUSE_S && bytes_left(space, count) >= *room &&
        count->added_bytes + (int64_t)least <= (int64_t)(space->tenant_bytes_max / GROWTH_PARTS)) {
        count->reuses_left--;
    } else if (count_files(space, job, count) != STATUS_OK) {
        return job->error.status;
    }
    if (bytes_left(space, count) < least) {
        return error_set(&job->error, STATUS_FULL,
                         "The tenant's files take %.1f of %" PRIu64 " MiB, which leaves too little: delete some.",
                         (double)count->bytes / (1 << 20), space->tenant_bytes_max >> 20);
    }
    if (count->objects >= TENANT_OBJECTS_MAX && job->op != STORE_COMMIT) {
        return error_set(&job->error, STATUS_FULL, "The tenant has %d files and batches: delete some files.",
                         TENANT_OBJECTS_MAX);
    }
    if (process_facts_disk(space->path, &disk_bytes, &free_bytes) && free_bytes < least + DISK_BYTES_MIN) {
        return error_set(&job->error, STATUS_LIMIT, "the disk of %s is nearly full", space->path);
    }
    *room = MIN_OF(*room, bytes_left(space, count));
    return STATUS_OK;
}

uint64_t store_space_objects(struct store_space *space, const struct store_job *job)
{
    const struct count *count = entry_of(&space->counts, job->tenant, sizeof(*count));
    return count->objects;
}

void store_space_forget_counts(struct store_space *space)
{
    free_entries(&space->counts);
    map_init(&space->counts, ENTRIES_MAX);
}

void store_space_add(struct store_space *space, const struct store_job *job, int64_t bytes)
{
    struct count *count = entry_of(&space->counts, job->tenant, sizeof(*count));
    count->added_bytes += bytes;
}

/* ---- failures */

/* Errors keep only the text of their errno. */
static bool is_caused_by(const struct error *error, int errno_value)
{
    return bytes_ends_with(bytes_of_text(error->text), bytes_of_text(strerror(errno_value)));
}

void store_space_pause(struct store_space *space, const struct store_job *job)
{
    enum object_pause *pause = entry_of(&space->paused, job->id, sizeof(*pause));
    const bool is_full = is_caused_by(&job->error, ENOSPC) || is_caused_by(&job->error, EDQUOT);
    *pause = is_full ? OBJECT_DISK_FULL : OBJECT_DISK_FAILS;
    space->cause = job->error;
    if (is_full) {
        (void)error_set(&space->cause, STATUS_IO, "there is no space left in %s", space->path);
    }
}

void store_space_forget_pauses(struct store_space *space)
{
    free_entries(&space->paused);
    map_init(&space->paused, ENTRIES_MAX);
}

enum object_pause store_space_pause_of(const struct store_space *space, const char *id)
{
    const enum object_pause *pause = map_get(&space->paused, bytes_of_text(id));
    return pause != NULL ? *pause : OBJECT_NOT_PAUSED;
}

struct store_health store_space_health(const struct store_space *space)
{
    struct store_health health = {.is_known = true};
    const size_t paused = space->paused.count;
    health.is_disk_low = process_facts_disk(space->path, &health.disk.size_bytes, &health.disk.free_bytes) &&
                         health.disk.free_bytes <= DISK_BYTES_MIN;
    if (paused > 0) {
        (void)format_into(health.warning, sizeof(health.warning), "%zu batch%s paused: %s", paused,
                          paused == 1 ? " is" : "es are", space->cause.text);
    } else if (health.is_disk_low) {
        (void)format_into(health.warning, sizeof(health.warning), "refuses new batches until %d MiB are free in %s",
                          DISK_BYTES_MIN >> 20, space->path);
    } else if (access(space->path, R_OK | W_OK) != 0 && errno != ENOENT) {
        (void)format_into(health.warning, sizeof(health.warning), "refuses new batches: can't use %s: %s", space->path,
                          strerror(errno));
    }
    return health;
}
