/* recorder: see recorder.h. The loop's thread only queues records; the other one does all that touches the disk. */
#include "router/shell/recorder.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/log.h"
#include "base/mem.h"
#include "base/metrics/process_facts.h"
#include "base/os/file_name.h"
#include "net/background.h"

enum { FILES_MIN = 10, FILE_S_MAX = 3600, SWEEP_S_MAX = 60, COMPLAIN_S = 60 };

struct retention {
    char tenant[FILE_NAME_BYTES]; /* as its folder is named */
    uint64_t seconds;
};

/* Of the tenants that are recorded, by name. */
struct retentions {
    size_t count;
    struct retention items[];
};

struct queued_record {
    struct list node;
    size_t bytes;
    char text[]; /* the tenant, a zero, the members, a zero */
};

struct recorder {
    char *folder;
    uint64_t process; /* no other one appends to its files, so only a file's last line can be torn */
    struct metric *written, *full, *failed;
    struct background *thread;
    atomic_size_t queued_bytes;
    _Atomic int64_t behind_s;
    atomic_bool knows_time;
    _Atomic(struct retentions *) next; /* NULL: nothing new */
    /* The thread's own: */
    struct retentions *retentions; /* NULL: they are not known */
    uint64_t sweep_s, complained_s;
};

static int by_tenant(const void *a, const void *b)
{
    return strcmp(a, b); /* a retention begins with its name */
}

/* 0: the tenant is not recorded. */
static uint64_t retention_of(const struct recorder *recorder, const char *tenant)
{
    const struct retentions *all = recorder->retentions;
    const struct retention *found =
        all != NULL ? bsearch(tenant, all->items, all->count, sizeof(*found), by_tenant) : NULL;
    return found != NULL ? found->seconds : 0;
}

static void complain(struct recorder *recorder, const char *event, const char *path, uint64_t now_s)
{
    if (now_s - recorder->complained_s >= COMPLAIN_S) {
        LOG_E("router", event, "path=%s error=%s", log_quoted(path), log_quoted(strerror(errno)));
        recorder->complained_s = now_s;
    }
}

/* ---- expiry ---- */

/* False: it is not the name of a recording. */
static bool read_name(const char *name, uint64_t *begin_s, uint64_t *expiry_s)
{
    char *end = NULL;
    *begin_s = strtoull(name, &end, 10);
    if (end == name || *end != '-') {
        return false;
    }
    *expiry_s = strtoull(end + 1, &end, 10);
    return *end == '-';
}

static void sweep_tenant(struct recorder *recorder, const char *tenant, uint64_t now_s)
{
    const uint64_t retention_s = retention_of(recorder, tenant);
    char *path = file_join(recorder->folder, tenant);
    struct file_names names = file_list(path);
    for (size_t i = 0; i < names.count; i++) {
        uint64_t begin_s = 0, expiry_s = 0;
        if (!read_name(names.items[i], &begin_s, &expiry_s)) {
            continue;
        }
        if (recorder->retentions != NULL) {
            expiry_s = retention_s > 0 ? MIN_OF(expiry_s, begin_s + retention_s) : 0;
        }
        char *file = file_join(path, names.items[i]);
        if (expiry_s > now_s) {
            recorder->sweep_s = MIN_OF(recorder->sweep_s, expiry_s);
        } else if (unlink(file) != 0 && errno != ENOENT) {
            complain(recorder, "recording_not_deleted", path, now_s);
        }
        mem_free(file);
    }
    (void)rmdir(path); /* if it is empty */
    file_names_free(&names);
    mem_free(path);
}

static void sweep(struct recorder *recorder, uint64_t now_s)
{
    recorder->sweep_s = now_s + SWEEP_S_MAX; /* for a predecessor's last files, and for those that would not go */
    struct file_names tenants = file_list(recorder->folder);
    for (size_t i = 0; i < tenants.count; i++) {
        sweep_tenant(recorder, tenants.items[i], now_s);
    }
    file_names_free(&tenants);
}

/* ---- writing ---- */

/* Whole or not at all. FULL: the file would exceed `bytes_max`. IO: errno says why. */
static enum status append(const char *path, struct bytes line, uint64_t bytes_max)
{
    const int fd = open(path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (fd < 0) {
        return STATUS_IO;
    }
    const off_t before = lseek(fd, 0, SEEK_END);
    enum status status = (uint64_t)before + line.length > bytes_max ? STATUS_FULL : STATUS_OK;
    errno = ENOSPC; /* which a short write does not set */
    if (status == STATUS_OK && write(fd, line.data, line.length) != (ssize_t)line.length) {
        const int cause = errno;
        status = STATUS_IO;
        errno = ftruncate(fd, before) == 0 ? cause : errno;
    }
    (void)close(fd);
    return status;
}

static void write_record(struct recorder *recorder, const char *tenant, const char *members, uint64_t now_s)
{
    const uint64_t retention_s = retention_of(recorder, tenant);
    if (retention_s == 0) {
        return; /* it was switched off meanwhile */
    }
    const uint64_t file_s = MIN_OF(MAX_OF(retention_s / FILES_MIN, (uint64_t)1), (uint64_t)FILE_S_MAX);
    const uint64_t begin_s = now_s - now_s % file_s, expiry_s = begin_s + retention_s;
    const uint64_t bytes_max = RECORDER_TENANT_BYTES_MAX / ((retention_s + file_s - 1) / file_s);
    char name[80];
    (void)snprintf(name, sizeof(name), "%" PRIu64 "-%" PRIu64 "-%" PRIx64 ".jsonl", begin_s, expiry_s,
                   recorder->process);
    char *folder = file_join(recorder->folder, tenant), *path = file_join(folder, name);
    struct buf line;
    buf_init(&line, RECORDER_QUEUE_BYTES_MAX);
    buf_printf(&line, "{\"expires_at\":%" PRIu64 ",%s}\n", expiry_s, members);
    (void)mkdir(recorder->folder, 0700);
    (void)mkdir(folder, 0700);
    uint64_t size_bytes = 0, free_bytes = UINT64_MAX;
    (void)process_facts_disk(folder, &size_bytes, &free_bytes);
    const enum status status =
        free_bytes < RECORDER_DISK_BYTES_MIN
            ? STATUS_FULL
            : append(path, buf_bytes(&line), MIN_OF(bytes_max, (uint64_t)RECORDER_FILE_BYTES_MAX));
    if (status == STATUS_IO) {
        complain(recorder, "recording_not_written", path, now_s);
    }
    metric_add(status == STATUS_OK ? recorder->written : status == STATUS_FULL ? recorder->full : recorder->failed, 1);
    recorder->sweep_s = MIN_OF(recorder->sweep_s, expiry_s);
    buf_free(&line);
    mem_free(folder);
    mem_free(path);
}

static void take_retentions(struct recorder *recorder)
{
    struct retentions *own = recorder->retentions, *next = atomic_exchange(&recorder->next, NULL);
    if (next == NULL) {
        return;
    }
    if (own == NULL || own->count != next->count ||
        memcmp(own->items, next->items, own->count * sizeof(struct retention)) != 0) {
        recorder->sweep_s = 0;
    }
    mem_free(own);
    recorder->retentions = next;
}

static void run(void *context, struct list *job)
{
    struct recorder *recorder = context;
    struct queued_record *record = LIST_ENTRY(job, struct queued_record, node);
    recorder->queued_bytes -= record->bytes;
    take_retentions(recorder);
    char tenant[FILE_NAME_BYTES];
    write_record(recorder, file_name_of(bytes_of_text(record->text), tenant), strchr(record->text, '\0') + 1,
                 clock_wall_us() / 1000000 + (uint64_t)recorder->behind_s);
    mem_free(record);
}

static uint64_t tick(void *context)
{
    struct recorder *recorder = context;
    const bool knows_time = recorder->knows_time;
    const int64_t behind_s = recorder->behind_s;
    const uint64_t now_us = knows_time ? clock_wall_us() - (behind_s < 0 ? (uint64_t)-behind_s * 1000000 : 0) : 0;
    take_retentions(recorder);
    if (recorder->sweep_s <= now_us / 1000000 || recorder->sweep_s > now_us / 1000000 + SWEEP_S_MAX) {
        sweep(recorder, now_us / 1000000);
    }
    return recorder->sweep_s * 1000000 - now_us;
}

/* ---- the loop's side ---- */

static struct metric *counter(struct metrics *metrics, const char *result)
{
    return metrics_counter(metrics, "shoal_recorded_prompts_total",
                           "prompts of tenants that are recorded, by result: written, full, failed", "result", result);
}

struct recorder *recorder_open(const char *state, struct metrics *metrics)
{
    struct recorder *recorder = mem_new(struct recorder);
    recorder->folder = file_join(state, "recordings");
    recorder->process = clock_wall_us();
    recorder->written = counter(metrics, "written");
    recorder->full = counter(metrics, "full");
    recorder->failed = counter(metrics, "failed");
    recorder->thread = background_open(&(struct background_config){.context = recorder, .run = run, .tick = tick});
    return recorder;
}

void recorder_follow(struct recorder *recorder, const struct proto_view *view)
{
    size_t count = 0;
    for (size_t i = 0; i < view->tenants_count; i++) {
        count += view->tenants[i].record_s > 0;
    }
    struct retentions *next = mem_alloc(sizeof(*next) + count * sizeof(struct retention));
    for (size_t i = 0; i < view->tenants_count; i++) {
        if (view->tenants[i].record_s > 0) {
            struct retention *item = &next->items[next->count++];
            (void)file_name_of(view->tenants[i].name, item->tenant);
            item->seconds = view->tenants[i].record_s;
        }
    }
    qsort(next->items, next->count, sizeof(struct retention), by_tenant);
    mem_free(atomic_exchange(&recorder->next, next));
    background_wake(recorder->thread);
}

void recorder_set_clock(struct recorder *recorder, int64_t behind_s)
{
    recorder->behind_s = behind_s;
    if (!atomic_exchange(&recorder->knows_time, true)) {
        background_wake(recorder->thread);
    }
}

void recorder_take(struct recorder *recorder, struct bytes record)
{
    if (recorder->queued_bytes + record.length >= RECORDER_QUEUE_BYTES_MAX) {
        metric_add(recorder->full, 1);
        return;
    }
    struct queued_record *copy = mem_alloc(sizeof(*copy) + record.length + 1);
    copy->bytes = record.length + 1;
    memcpy(copy->text, record.data, record.length);
    recorder->queued_bytes += copy->bytes;
    background_add(recorder->thread, &copy->node);
}

void recorder_close(struct recorder *recorder)
{
    if (recorder == NULL) {
        return;
    }
    background_close(recorder->thread);
    mem_free(recorder->retentions);
    mem_free(recorder->folder);
    mem_free(recorder);
}
