/* store_folder: see store.h. What a record refers to is synced before the record is written, and removed after it. */
#include "router/shell/store.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/array.h"
#include "base/file.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "router/batches/batch_input.h"
#include "router/fleet/view.h"
#include "router/shell/store_time.h"

enum {
    PROBE_BYTES_MIN = 64 << 10,
    ABANDONED_S = 3600,  /* what has no record and was not written to for so long is left over from a crash */
    EVICTED_AHEAD = 100, /* finished batches, so that not every upload has to read all records */
    NAME_BYTES = STORE_TENANT_BYTES + OBJECT_ID_BYTES + 16
};

/* ---- paths and files */

struct path {
    char text[PATH_MAX];
};

static struct path path_in(const struct store_folder *folder, const char *subfolder, const char *name,
                           const char *suffix)
{
    struct path path;
    (void)snprintf(path.text, sizeof(path.text), "%s/%s/%s%s", folder->path, subfolder, name, suffix);
    return path;
}

static struct path path_of(const struct store_folder *folder, const struct store_job *job, const char *suffix)
{
    return path_in(folder, job->tenant, job->id, suffix);
}

static struct path marker_of(const struct store_folder *folder, const char *tenant, const char *id, const char *suffix)
{
    char name[NAME_BYTES];
    (void)snprintf(name, sizeof(name), "%.32s.%.39s", tenant, id);
    return path_in(folder, "open", name, suffix);
}

static enum status fail(struct store_job *job, const char *verb, struct path path)
{
    return error_set_errno(&job->error, STATUS_IO, errno, "can't %s %s", verb, path.text);
}

static void drop(struct path path)
{
    (void)unlink(path.text); /* what stays is the next sweep's */
}

/* 0: it is not there. */
static uint64_t changed_s(struct path path)
{
    struct stat facts;
    return stat(path.text, &facts) == 0 ? (uint64_t)facts.st_mtime : 0;
}

static bool is_abandoned(struct path path, uint64_t wall_s)
{
    return changed_s(path) + ABANDONED_S < wall_s;
}

/* Makes it, if need be. `length`: what it then has; UINT64_MAX: there is more to come, so it is neither cut nor synced. */
static enum status write_at(struct store_job *job, struct path path, uint64_t offset, struct bytes data,
                            uint64_t length)
{
    struct stat facts;
    const int fd = open(path.text, O_WRONLY | O_CREAT | O_CLOEXEC, 0600);
    if (fd < 0) {
        return fail(job, "open", path);
    }
    bool is_fine = fstat(fd, &facts) == 0;
    if (is_fine && (uint64_t)facts.st_size < offset) {
        errno = ENODATA; /* somebody has taken what was written before */
        is_fine = false;
    }
    for (size_t at = 0; is_fine && at < data.length;) {
        const ssize_t written = pwrite(fd, data.data + at, data.length - at, (off_t)(offset + at));
        is_fine = written > 0;
        at += (size_t)written;
    }
    is_fine = is_fine && (length == UINT64_MAX || (ftruncate(fd, (off_t)length) == 0 && fsync(fd) == 0));
    const enum status status = is_fine ? STATUS_OK : fail(job, "write", path);
    return close(fd) == 0 || status != STATUS_OK ? status : fail(job, "write", path);
}

static enum status touch(struct store_job *job, struct path path, uint64_t length)
{
    return write_at(job, path, 0, (struct bytes){0}, length);
}

static enum status read_piece(struct store_job *job, struct path path, uint64_t offset)
{
    const int fd = open(path.text, O_RDONLY | O_CLOEXEC);
    if (fd < 0) {
        return fail(job, "open", path);
    }
    const ssize_t length = pread(fd, buf_reserve(&job->data, STORE_PIECE_BYTES), STORE_PIECE_BYTES, (off_t)offset);
    const enum status status = length >= 0 ? STATUS_OK : fail(job, "read", path);
    job->data.length = length >= 0 ? (size_t)length : 0;
    (void)close(fd);
    return status;
}

/* A folder's entries in order, without hidden ones. One that is not there has none. */
static enum status names_read(struct store_job *job, struct path path, struct file_names *names)
{
    *names = file_list(path.text);
    size_t shown = 0;
    for (size_t i = 0; i < names->count; i++) {
        if (names->items[i][0] != '.') {
            names->items[shown++] = names->items[i];
        } else {
            mem_free(names->items[i]);
        }
    }
    names->count = shown;
    if (names->failure != 0) {
        file_names_free(names);
    }
    errno = names->failure;
    return errno == 0 || errno == ENOENT ? STATUS_OK : fail(job, "list", path);
}

/* Of "ID.suffix": the ID, and then the suffix. NULL: it is not one of ours. */
static const char *split_name(const char *name, char id[OBJECT_ID_BYTES])
{
    const struct bytes stem = bytes_of(name, strcspn(name, "."));
    if (!object_is_id(stem, OBJECT_FILE) && !object_is_id(stem, OBJECT_BATCH)) {
        return NULL;
    }
    memcpy(id, stem.data, stem.length);
    id[stem.length] = '\0';
    return name + stem.length;
}

/* ---- records */

struct record {
    struct buf frame;
    struct arena arena;
    struct proto_message message;
};

static enum status record_decode(struct store_job *job, struct bytes frame, struct record *record)
{
    const enum status status = proto_decode(frame, &record->arena, &record->message, NULL);
    return status == STATUS_OK &&
                   (record->message.opcode == PROTO_KEPT_FILE || record->message.opcode == PROTO_KEPT_BATCH)
               ? STATUS_OK
               : error_set(&job->error, STATUS_CORRUPT, "a record in the folder %s is damaged", job->tenant);
}

static bool is_seen(const struct store_job *job, const struct record *record)
{
    const union proto_any *any = &record->message.any;
    const bool is_file = record->message.opcode == PROTO_KEPT_FILE;
    return (is_file ? any->kept_file.removed_s : any->kept_batch.removed_s) > job->wall_s &&
           maker_sees(&job->maker, is_file ? any->kept_file.maker : any->kept_batch.maker);
}

/* NOT_FOUND also for one that has expired, or is not for the job's maker. */
static enum status record_read(const struct store_folder *folder, struct store_job *job, const char *id,
                               struct record *record)
{
    const struct path path = path_in(folder, job->tenant, id, ".record");
    buf_clear(&record->frame);
    arena_free(&record->arena);
    arena_init(&record->arena, PROTO_FRAME_BYTES_MAX);
    enum status status = file_read(path.text, PROTO_FRAME_BYTES_MAX, &record->frame, &job->error);
    if (status == STATUS_OK && (status = record_decode(job, buf_bytes(&record->frame), record)) == STATUS_OK) {
        status = is_seen(job, record) ? status : STATUS_NOT_FOUND;
    }
    if (status == STATUS_NOT_FOUND) {
        (void)error_set(&job->error, status, "No such %s: %s.", id[0] == 'f' ? "file" : "batch", id);
    }
    return status;
}

static void record_write_json(const struct store_folder *folder, struct store_job *job, const char *id,
                              const struct record *record)
{
    if (record->message.opcode == PROTO_KEPT_FILE) {
        object_write_file(&job->data, &record->message.any.kept_file);
    } else {
        object_write_batch(&job->data, &record->message.any.kept_batch,
                           changed_s(marker_of(folder, job->tenant, id, ".cancel")),
                           store_space_pause_of(&folder->space, id));
    }
}

/* The job's own, which is then its answer. */
static enum status record_keep(const struct store_folder *folder, struct store_job *job, struct record *record)
{
    enum status status = record_decode(job, buf_bytes(&job->record), record);
    if (status == STATUS_OK) {
        status = file_write_atomic(path_of(folder, job, ".record").text, buf_bytes(&job->record), 0600, &job->error);
    }
    if (status == STATUS_OK) {
        buf_clear(&job->data);
        record_write_json(folder, job, job->id, record);
    }
    return status;
}

/* ---- room */

/* Deleting goes by the folder's time, and concerns the objects of all makers, whoever's job needs the room. */
static struct store_job deleter_for(const struct store_folder *folder, const struct store_job *job)
{
    struct store_job deleter = {.wall_s = store_time(folder->path, job->wall_s)};
    memcpy(deleter.tenant, job->tenant, sizeof(deleter.tenant));
    return deleter;
}

static enum status sweep_tenant(const struct store_folder *folder, struct store_job *job, struct record *record)
{
    struct store_job deleter = deleter_for(folder, job);
    struct file_names names;
    const enum status status = names_read(job, path_in(folder, job->tenant, "", ""), &names);
    for (size_t i = 0; i < names.count; i++) {
        char id[OBJECT_ID_BYTES];
        const char *suffix = split_name(names.items[i], id);
        if (suffix == NULL) {
            continue;
        }
        const struct path path = path_in(folder, job->tenant, id, suffix);
        const bool has_record = changed_s(path_in(folder, job->tenant, id, ".record")) != 0; /* which sorts last */
        const bool is_temporary = strncmp(suffix, ".record.", 8) == 0;
        if (has_record && !is_temporary ? record_read(folder, &deleter, id, record) == STATUS_NOT_FOUND
                                        : is_abandoned(path, deleter.wall_s)) {
            drop(path);
        }
    }
    file_names_free(&names);
    return status;
}

struct finished {
    uint64_t ended_s;
    char id[OBJECT_ID_BYTES];
};

static int by_end(const void *left, const void *right)
{
    const struct finished *a = left, *b = right;
    return a->ended_s != b->ended_s ? array_compare_u64(&a->ended_s, &b->ended_s) : strcmp(a->id, b->id);
}

/* Deletes the records of up to `count` batches, since no client can. The files of their results stay. */
static enum status evict_finished(const struct store_folder *folder, struct store_job *job, struct record *record,
                                  uint64_t count)
{
    const struct proto_kept_batch *batch = &record->message.any.kept_batch;
    struct store_job deleter = deleter_for(folder, job);
    ARRAY(struct finished) all = {0};
    struct file_names names;
    const enum status status = names_read(job, path_in(folder, job->tenant, "", ""), &names);
    for (size_t i = 0; i < names.count; i++) {
        struct finished one;
        const char *suffix = split_name(names.items[i], one.id);
        const bool is_batch = suffix != NULL && one.id[0] == 'b' && strcmp(suffix, ".record") == 0;
        if (is_batch && record_read(folder, &deleter, one.id, record) == STATUS_OK && batch->state == PROTO_JOB_OVER) {
            one.ended_s = batch->ended_s;
            *ARRAY_PUSH(&all) = one;
        }
    }
    if (all.count > FINISHED_BATCHES_MIN) {
        qsort(all.items, all.count, sizeof(*all.items), by_end);
        for (size_t i = 0; i < MIN_OF(count, all.count - FINISHED_BATCHES_MIN); i++) {
            drop(path_in(folder, job->tenant, all.items[i].id, ".record"));
        }
    }
    ARRAY_FREE(&all);
    file_names_free(&names);
    return status;
}

/* As store_space_find, but what has expired does not count, and finished batches make room. */
static enum status find_room(struct store_folder *folder, struct store_job *job, struct record *record, uint64_t least,
                             uint64_t *room)
{
    enum status status = file_make_dirs(path_in(folder, job->tenant, "", "").text, 0700, &job->error);
    (void)store_time(folder->path, job->wall_s); /* a new folder learns it before it has a file to lose */
    if (status == STATUS_OK && (status = store_space_find(&folder->space, job, least, room)) == STATUS_FULL &&
        (status = sweep_tenant(folder, job, record)) == STATUS_OK) {
        status = store_space_find(&folder->space, job, least, room);
    }
    const uint64_t objects = store_space_objects(&folder->space, job);
    if (status == STATUS_FULL && objects >= TENANT_OBJECTS_MAX &&
        (status = evict_finished(folder, job, record, objects - TENANT_OBJECTS_MAX + EVICTED_AHEAD)) == STATUS_OK) {
        status = store_space_find(&folder->space, job, least, room);
    }
    return status;
}

static enum status sweep(struct store_folder *folder, struct store_job *job, struct record *record)
{
    struct file_names names;
    const enum status status = names_read(job, path_in(folder, "", "", ""), &names);
    size_t i = 0;
    while (i < names.count &&
           (strlen(names.items[i]) != STORE_TENANT_BYTES - 1 || strcmp(names.items[i], job->tenant) <= 0)) {
        i++;
    }
    (void)snprintf(job->tenant, sizeof(job->tenant), "%.32s", i < names.count ? names.items[i] : "");
    file_names_free(&names);
    if (job->tenant[0] == '\0') {
        store_space_forget_counts(&folder->space);
        (void)store_time(folder->path, job->wall_s); /* an empty folder keeps up, too */
        return status;
    }
    const enum status swept = sweep_tenant(folder, job, record);
    (void)rmdir(path_in(folder, job->tenant, "", "").text); /* if it is empty */
    return swept;
}

static void drop_object(const struct store_folder *folder, const char *tenant, struct bytes id)
{
    char name[OBJECT_ID_BYTES];
    (void)bytes_to_text(name, sizeof(name), id);
    drop(path_in(folder, tenant, name, ".record"));
    drop(path_in(folder, tenant, name, ".data"));
}

/* An open batch's files are in use by some router. Its lines fail without a key, so it is soon released. */
static enum status remove_tenant(struct store_folder *folder, struct store_job *job, struct record *record)
{
    struct file_names names;
    enum status status = names_read(job, path_in(folder, job->tenant, "", ""), &names);
    (void)record;
    for (size_t i = names.count; i-- > 0;) { /* so that a record goes before what it refers to */
        char id[OBJECT_ID_BYTES];
        const char *suffix = split_name(names.items[i], id);
        if (suffix == NULL) {
            continue;
        }
        if (changed_s(marker_of(folder, job->tenant, id, "")) == 0) {
            drop(path_in(folder, job->tenant, id, suffix));
        } else if (touch(job, marker_of(folder, job->tenant, id, ".removed"), 0) != STATUS_OK) {
            status = job->error.status;
        }
    }
    file_names_free(&names);
    (void)rmdir(path_in(folder, job->tenant, "", "").text); /* if it is empty */
    return status;
}

/* ---- for clients */

/* The file has its whole length from the start, so that uploads at the same time can't exceed the limit together. */
static enum status try_reserve(struct store_folder *folder, struct store_job *job, struct record *record)
{
    uint64_t room = job->bytes != 0 ? job->bytes : job->offset;
    enum status status = find_room(folder, job, record, MAX_OF(job->bytes, 1U), &room);
    if (status == STATUS_OK && (status = touch(job, path_of(folder, job, ".data"), room)) == STATUS_OK) {
        job->bytes = room;
        store_space_add(&folder->space, job, (int64_t)room);
    }
    return status;
}

/* Until the file is there, another router's sweep may remove the tenant's empty folder. */
static enum status reserve(struct store_folder *folder, struct store_job *job, struct record *record)
{
    const enum status status = try_reserve(folder, job, record);
    return status == STATUS_IO ? try_reserve(folder, job, record) : status;
}

static enum status write_upload(struct store_folder *folder, struct store_job *job, struct record *record)
{
    const bool is_last = job->record.length > 0;
    const uint64_t end = job->offset + job->data.length;
    if (end > job->bytes) {
        return error_set(&job->error, STATUS_FULL,
                         "The tenant's files leave too little room for this one: delete some.");
    }
    const enum status status =
        write_at(job, path_of(folder, job, ".data"), job->offset, buf_bytes(&job->data), is_last ? end : UINT64_MAX);
    if (status != STATUS_OK || !is_last) {
        return status;
    }
    store_space_add(&folder->space, job, (int64_t)(end + job->record.length) - (int64_t)job->bytes);
    return record_keep(folder, job, record);
}

static enum status discard(struct store_folder *folder, struct store_job *job, struct record *record)
{
    const struct path path = path_of(folder, job, ".record");
    (void)record;
    if (unlink(path.text) != 0 && errno != ENOENT) {
        return fail(job, "remove", path);
    }
    drop(path_of(folder, job, ".data"));
    return STATUS_OK;
}

static enum status get(struct store_folder *folder, struct store_job *job, struct record *record)
{
    const enum status status = record_read(folder, job, job->id, record);
    if (status == STATUS_OK) {
        record_write_json(folder, job, job->id, record);
    }
    return status;
}

static bool is_listed(const struct store_folder *folder, struct store_job *job, const char *name,
                      char id[OBJECT_ID_BYTES], struct record *record)
{
    const char *suffix = split_name(name, id);
    if (suffix == NULL || strcmp(suffix, ".record") != 0 || id[0] != job->id[0] ||
        (job->other[0] != '\0' && (job->is_ascending ? strcmp(id, job->other) : strcmp(job->other, id)) <= 0) ||
        record_read(folder, job, id, record) != STATUS_OK) {
        return false;
    }
    return job->filter == STORE_ANY ||
           job->filter == (record->message.any.kept_file.is_output ? STORE_OUTPUTS : STORE_INPUTS);
}

static enum status list(struct store_folder *folder, struct store_job *job, struct record *record)
{
    struct file_names names;
    char id[OBJECT_ID_BYTES], first[OBJECT_ID_BYTES] = "", last[OBJECT_ID_BYTES] = "";
    uint64_t count = 0;
    const enum status status = names_read(job, path_in(folder, job->tenant, "", ""), &names);
    struct json_writer json = json_writer_of(&job->data, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "object", "list");
    json_begin_array(&json, "data");
    for (size_t i = 0; i < names.count && count <= job->bytes; i++) {
        const char *name = names.items[job->is_ascending ? i : names.count - 1 - i];
        if (!is_listed(folder, job, name, id, record) || count++ == job->bytes) {
            continue;
        }
        memcpy(last, id, sizeof(last));
        if (count == 1) {
            memcpy(first, last, sizeof(first));
        }
        (void)json_add_raw(&json, NULL);
        record_write_json(folder, job, id, record);
    }
    json_end(&json);
    json_add_optional(&json, "first_id", bytes_of_text(first));
    json_add_optional(&json, "last_id", bytes_of_text(last));
    json_add_bool(&json, "has_more", count > job->bytes);
    json_end(&json);
    file_names_free(&names);
    return status;
}

static enum status read_file(struct store_folder *folder, struct store_job *job, struct record *record)
{
    enum status status = record_read(folder, job, job->id, record);
    if (status == STATUS_OK && (status = read_piece(job, path_of(folder, job, ".data"), job->offset)) == STATUS_OK) {
        job->bytes = record->message.any.kept_file.bytes;
        status = job->data.length > 0 ? status : error_set(&job->error, STATUS_CORRUPT, "%s is cut short", job->id);
    }
    return status;
}

static enum status delete_file(struct store_folder *folder, struct store_job *job, struct record *record)
{
    const enum status status = record_read(folder, job, job->id, record);
    struct json_writer json = json_writer_of(&job->data, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "object", "file");
    json_add_text(&json, "id", job->id);
    json_add_bool(&json, "deleted", true);
    json_end(&json);
    return status == STATUS_OK || status == STATUS_CORRUPT ? discard(folder, job, record) : status;
}

static enum status check_open(const struct store_folder *folder, struct store_job *job)
{
    struct file_names names;
    size_t count = 0;
    enum status status = file_make_dirs(path_in(folder, "open", "", "").text, 0700, &job->error);
    if (status != STATUS_OK || (status = names_read(job, path_in(folder, "open", "", ""), &names)) != STATUS_OK) {
        return status;
    }
    for (size_t i = 0; i < names.count; i++) {
        count += strncmp(names.items[i], job->tenant, STORE_TENANT_BYTES - 1) == 0;
    }
    file_names_free(&names);
    return count < BATCHES_OPEN_MAX
               ? STATUS_OK
               : error_set(&job->error, STATUS_FULL,
                           "The tenant has %d unfinished batches: wait for one, or cancel it.", BATCHES_OPEN_MAX);
}

static enum status create(struct store_folder *folder, struct store_job *job, struct record *record)
{
    uint64_t room = 1;
    enum status status = record_read(folder, job, job->other, record);
    if (status == STATUS_OK && record->message.any.kept_file.is_output) {
        return error_set(&job->error, STATUS_CONFLICT, "The file %s is a batch's output, not an upload.", job->other);
    }
    if (status != STATUS_OK || (status = find_room(folder, job, record, 1, &room)) != STATUS_OK ||
        (status = check_open(folder, job)) != STATUS_OK ||
        (status = file_write_atomic(marker_of(folder, job->tenant, job->id, "").text, BYTES_LITERAL(""), 0600,
                                    &job->error)) != STATUS_OK) {
        return status;
    }
    store_space_add(&folder->space, job, (int64_t)job->record.length);
    const struct path input = path_of(folder, job, ".data");
    return link(path_in(folder, job->tenant, job->other, ".data").text, input.text) == 0
               ? record_keep(folder, job, record)
               : fail(job, "link", input);
}

static enum status cancel(struct store_folder *folder, struct store_job *job, struct record *record)
{
    const struct proto_kept_batch *batch = &record->message.any.kept_batch;
    const struct path marker = marker_of(folder, job->tenant, job->id, ".cancel");
    enum status status = record_read(folder, job, job->id, record);
    if (status == STATUS_OK && batch->outcome != PROTO_JOB_CANCELLED) {
        if (batch->state >= PROTO_JOB_FINALIZING || batch->outcome != PROTO_JOB_COMPLETED) {
            return error_set(&job->error, STATUS_CONFLICT, "The batch %s has ended, so it can't be cancelled.",
                             job->id);
        }
        status = changed_s(marker) == 0 ? file_write_atomic(marker.text, BYTES_LITERAL(""), 0600, &job->error) : status;
    }
    if (status == STATUS_OK) {
        record_write_json(folder, job, job->id, record);
    }
    return status;
}

/* ---- running batches */

static struct store_found *add_found(struct store_job *job)
{
    struct store_found *found = mem_new(struct store_found);
    memcpy(found->tenant, job->tenant, sizeof(found->tenant));
    memcpy(found->id, job->id, sizeof(found->id));
    buf_init(&found->record, PROTO_FRAME_BYTES_MAX);
    list_push_back(&job->found, &found->node);
    return found;
}

/* Writes beyond the `length` bytes of results that count, and takes that back. */
static enum status probe_results(const struct store_folder *folder, struct store_job *job, const char *suffix,
                                 uint64_t length)
{
    const struct path path = path_of(folder, job, suffix);
    const size_t size = PROBE_BYTES_MIN + 2 * folder->unsaved_bytes;
    uint8_t *zeros = mem_alloc(size);
    const enum status status = write_at(job, path, length, bytes_of(zeros, size), UINT64_MAX);
    mem_free(zeros);
    struct store_job undo = {0}; /* so that the first error stays */
    const enum status undone = write_at(status == STATUS_OK ? job : &undo, path, length, (struct bytes){0}, length);
    return status == STATUS_OK ? undone : status;
}

/* Tries the writes of a commit, so that no line runs whose result would be lost. */
static enum status probe(const struct store_folder *folder, struct store_job *job, const struct record *record)
{
    const struct proto_kept_batch *batch = &record->message.any.kept_batch;
    if (batch->state >= PROTO_JOB_FINALIZING) {
        return STATUS_OK;
    }
    enum status status = probe_results(folder, job, ".output", batch->output_bytes);
    if (status == STATUS_OK && (status = probe_results(folder, job, ".errors", batch->error_bytes)) == STATUS_OK) {
        status = file_write_atomic(path_of(folder, job, ".record").text, buf_bytes(&record->frame), 0600, &job->error);
    }
    return status;
}

/* The record is read under the lock: until then, another router may replace it. */
static enum status claim(struct store_folder *folder, struct store_job *job, struct record *record)
{
    const struct path marker = marker_of(folder, job->tenant, job->id, "");
    const struct store_rule *rule = store_job_rule(job);
    char within[LABEL_BYTES];
    int fd;
    if (rule != NULL && !rule->is_inside) {
        return STATUS_OK;
    }
    enum status status = file_lock(marker.text, &fd, &job->error);
    if (status != STATUS_OK) {
        return status == STATUS_BUSY ? STATUS_OK : status;
    }
    if ((status = record_read(folder, job, job->id, record)) == STATUS_OK &&
        (rule != NULL || labels_allow(job->labels, view_copy_label(record->message.any.kept_batch.within, within))) &&
        (status = probe(folder, job, record)) == STATUS_OK) {
        CHECK(map_put(&folder->claims, bytes_of_text(job->id), mem_dup(&fd, sizeof(fd))) == STATUS_OK);
        buf_append_bytes(&add_found(job)->record, buf_bytes(&record->frame));
        return STATUS_OK;
    }
    if (status == STATUS_NOT_FOUND && is_abandoned(marker, job->wall_s)) {
        drop(marker);
    }
    (void)close(fd);
    return status == STATUS_NOT_FOUND ? STATUS_OK : status;
}

/* One batch's failure does not hold up the others. */
static enum status poll_open(struct store_folder *folder, struct store_job *job, struct record *record)
{
    struct file_names names;
    (void)names_read(job, path_in(folder, "open", "", ""), &names);
    struct error first = job->error;
    store_space_forget_pauses(&folder->space);
    for (size_t i = 0; i < names.count; i++) {
        const char *name = names.items[i];
        const char *suffix = strlen(name) > STORE_TENANT_BYTES ? split_name(name + STORE_TENANT_BYTES, job->id) : NULL;
        if (suffix == NULL) {
            continue;
        }
        (void)snprintf(job->tenant, sizeof(job->tenant), "%.32s", name);
        const struct path path = path_in(folder, "open", name, "");
        const bool is_mine = map_get(&folder->claims, bytes_of_text(job->id)) != NULL;
        if (suffix[0] == '\0') {
            if (!is_mine && folder->claims.count < STORE_CLAIMS_MAX && claim(folder, job, record) != STATUS_OK) {
                first = job->error;
                store_space_pause(&folder->space, job);
            }
        } else if (is_mine && strcmp(suffix, ".cancel") == 0) {
            add_found(job)->cancelled_s = changed_s(path);
        } else if (changed_s(marker_of(folder, job->tenant, job->id, "")) == 0 && is_abandoned(path, job->wall_s)) {
            drop(path);
        }
    }
    file_names_free(&names);
    job->error = first;
    return first.status;
}

static enum status survey(struct store_folder *folder, struct store_job *job, struct record *record)
{
    struct file_names names;
    const size_t skip = job->tenant[0] == '\0' ? STORE_TENANT_BYTES : 0; /* a marker begins with its tenant */
    const enum status status = names_read(job, path_in(folder, skip > 0 ? "open" : job->tenant, "", ""), &names);
    for (size_t i = names.count, count = 0; i-- > 0 && count < job->bytes;) {
        const char *suffix = strlen(names.items[i]) > skip ? split_name(names.items[i] + skip, job->id) : NULL;
        if (suffix != NULL && job->id[0] == 'b' && strcmp(suffix, skip > 0 ? "" : ".record") == 0) {
            memcpy(job->tenant, names.items[i], skip > 0 ? skip - 1 : 0);
            if (record_read(folder, job, job->id, record) == STATUS_OK) {
                buf_append_bytes(&add_found(job)->record, buf_bytes(&record->frame));
                count++;
            }
        }
    }
    file_names_free(&names);
    return status;
}

static enum status read_input(struct store_folder *folder, struct store_job *job, struct record *record)
{
    const enum status status = read_piece(job, path_of(folder, job, ".data"), job->input->offset);
    (void)record;
    if (status == STATUS_OK) {
        batch_input_take(job->input, buf_bytes(&job->data));
    }
    return status;
}

struct results {
    const char *suffix, *name;
    struct bytes more, file_id;
    uint64_t length;
};

static enum status publish(const struct store_folder *folder, struct store_job *job,
                           const struct proto_kept_batch *batch, const struct results *results)
{
    char id[OBJECT_ID_BYTES], name[NAME_BYTES];
    struct buf frame;
    (void)snprintf(id, sizeof(id), "%.*s", (int)results->file_id.length, (const char *)results->file_id.data);
    (void)snprintf(name, sizeof(name), "%s_%s.jsonl", job->id, results->name);
    const struct path data = path_in(folder, job->tenant, id, ".data");
    if (link(path_of(folder, job, results->suffix).text, data.text) != 0 && errno != EEXIST) {
        return fail(job, "link", data);
    }
    const struct proto_kept_file file = {.id = results->file_id,
                                         .name = bytes_of_text(name),
                                         .bytes = results->length,
                                         .created_s = batch->ended_s,
                                         .removed_s = batch->ended_s + batch->keep_s,
                                         .is_output = true,
                                         .maker = batch->maker};
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    CHECK(proto_encode(&frame, PROTO_KEPT_FILE, &file, NULL) == STATUS_OK);
    const enum status status =
        file_write_atomic(path_in(folder, job->tenant, id, ".record").text, buf_bytes(&frame), 0600, &job->error);
    buf_free(&frame);
    return status;
}

static enum status commit(struct store_folder *folder, struct store_job *job, struct record *record)
{
    const struct proto_kept_batch *batch = &record->message.any.kept_batch;
    enum status status = record_decode(job, buf_bytes(&job->record), record);
    if (status != STATUS_OK) {
        return status;
    }
    const struct results both[] = {
        {".output", "output", buf_bytes(&job->data), batch->output_file, batch->output_bytes},
        {".errors", "error", buf_bytes(&job->errors), batch->error_file, batch->error_bytes},
    };
    for (size_t i = 0; i < COUNT_OF(both) && status == STATUS_OK; i++) {
        const struct results *results = &both[i];
        const bool publishes = batch->state == PROTO_JOB_OVER && results->file_id.length > 0;
        if (results->more.length > 0 || publishes) {
            status = write_at(job, path_of(folder, job, results->suffix), results->length - results->more.length,
                              results->more, results->length);
        }
        if (status == STATUS_OK && publishes) {
            status = publish(folder, job, batch, results);
        }
    }
    if (status == STATUS_OK) {
        status = file_write_atomic(path_of(folder, job, ".record").text, buf_bytes(&job->record), 0600, &job->error);
    }
    const size_t bytes = job->data.length + job->errors.length;
    store_space_add(&folder->space, job, (int64_t)bytes);
    folder->unsaved_bytes = status == STATUS_OK ? 0 : MAX_OF(folder->unsaved_bytes, bytes);
    if (status == STATUS_OK && job->checks_room) {
        uint64_t room = 1;
        const enum status found = find_room(folder, job, record, 1, &room);
        job->is_full = found == STATUS_FULL || found == STATUS_LIMIT;
    }
    return status;
}

static enum status release(struct store_folder *folder, struct store_job *job, struct record *record)
{
    const struct proto_kept_batch *batch = &record->message.any.kept_batch;
    int *fd = map_remove(&folder->claims, bytes_of_text(job->id));
    CHECK(fd != NULL);
    if (record_read(folder, job, job->id, record) == STATUS_OK && batch->state == PROTO_JOB_OVER) {
        if (unlink(marker_of(folder, job->tenant, job->id, ".removed").text) == 0) {
            drop_object(folder, job->tenant, batch->output_file);
            drop_object(folder, job->tenant, batch->error_file);
            drop_object(folder, job->tenant, batch->id);
        }
        drop(path_of(folder, job, ".data"));
        drop(path_of(folder, job, ".output"));
        drop(path_of(folder, job, ".errors"));
        drop(marker_of(folder, job->tenant, job->id, ".cancel"));
        drop(marker_of(folder, job->tenant, job->id, ""));
    }
    (void)close(*fd);
    mem_free(fd);
    return STATUS_OK;
}

static enum status read_record(struct store_folder *folder, struct store_job *job, struct record *record)
{
    const enum status status = record_read(folder, job, job->id, record);
    if (status == STATUS_OK) {
        buf_append_bytes(&job->record, buf_bytes(&record->frame));
    }
    return status == STATUS_NOT_FOUND ? STATUS_OK : status;
}

/* ---- public */

void store_folder_open(struct store_folder *folder, const char *path, uint64_t tenant_bytes_max)
{
    *folder = (struct store_folder){.path = mem_strdup(path)};
    store_space_open(&folder->space, folder->path, tenant_bytes_max);
    map_init(&folder->claims, STORE_CLAIMS_MAX);
}

void store_folder_do(struct store_folder *folder, struct store_job *job)
{
    static enum status (*const ops[])(struct store_folder *, struct store_job *, struct record *) = {
        [STORE_RESERVE] = reserve,
        [STORE_WRITE] = write_upload,
        [STORE_DISCARD] = discard,
        [STORE_GET] = get,
        [STORE_LIST] = list,
        [STORE_READ] = read_file,
        [STORE_DELETE] = delete_file,
        [STORE_CREATE] = create,
        [STORE_CANCEL] = cancel,
        [STORE_POLL] = poll_open,
        [STORE_INPUT] = read_input,
        [STORE_COMMIT] = commit,
        [STORE_RELEASE] = release,
        [STORE_RECORD] = read_record,
        [STORE_SWEEP] = sweep,
        [STORE_SURVEY] = survey,
        [STORE_REMOVE] = remove_tenant,
    };
    struct record record = {0};
    buf_init(&record.frame, PROTO_FRAME_BYTES_MAX);
    arena_init(&record.arena, PROTO_FRAME_BYTES_MAX);
    job->error = (struct error){0};
    job->status = ops[job->op](folder, job, &record);
    const bool pauses = job->status != STATUS_OK && (job->op == STORE_COMMIT || job->op == STORE_INPUT);
    if (pauses) {
        store_space_pause(&folder->space, job);
    }
    job->health = pauses || job->op == STORE_POLL ? store_space_health(&folder->space) : (struct store_health){0};
    buf_free(&record.frame);
    arena_free(&record.arena);
}

void store_folder_close(struct store_folder *folder)
{
    struct bytes id;
    void *fd;
    for (size_t at = 0; map_next(&folder->claims, &at, &id, &fd);) {
        (void)close(*(int *)fd);
        mem_free(fd);
    }
    map_free(&folder->claims);
    store_space_close(&folder->space);
    mem_free(folder->path);
}
