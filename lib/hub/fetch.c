/* fetch: see fetch.h. */
#include "hub/fetch.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/file.h"
#include "base/mem.h"
#include "hub/digest.h"
#include "hub/download.h"
#include "hub/parallel.h"

enum { READ_BYTES = 1 << 20, WAIT_STEP_MS = 50, WRITE_BACK_BYTES = 8 << 20 };

struct fetch {
    struct hub_pace pace;
    bool trickles;
    const struct hub_source *source;
    const struct hub_watch *watch;
    const char *partial;
    int fd;
    struct hub_download download;
    struct hub_digest digest; /* of the first `have` bytes */
    enum status status;       /* why a callback ended the exchange */
    struct error *error;
};

void hub_watch_say(const struct hub_watch *watch, const char *format, ...)
{
    char text[ERROR_TEXT_MAX];
    va_list args;
    if (watch->say == NULL)
        return;
    va_start(args, format);
    vsnprintf(text, sizeof text, format, args);
    va_end(args);
    watch->say(watch->context, text);
}

bool hub_watch_wait(const struct hub_watch *watch, uint64_t ms)
{
    for (uint64_t waited_ms = 0;; waited_ms += WAIT_STEP_MS) {
        if (watch->cancelled != NULL && watch->cancelled(watch->context))
            return false;
        if (waited_ms >= ms)
            return true;
        const struct timespec pause = {.tv_nsec = WAIT_STEP_MS * 1000000L};
        (void)nanosleep(&pause, NULL); /* a signal ends it early, and `cancelled` is asked again */
    }
}

static void tell(const struct fetch *fetch)
{
    const struct hub_source *source = fetch->source;
    if (fetch->watch->moved != NULL)
        fetch->watch->moved(fetch->watch->context, source->name, source->done + fetch->download.have, source->total);
}

static void begin_digest(struct fetch *fetch)
{
    const enum hub_digest_kind kind = hub_digest_kind_of(fetch->source->digest);
    hub_digest_init(&fetch->digest, kind == HUB_DIGEST_NONE && fetch->source->found != NULL ? HUB_DIGEST_SHA256 : kind,
                    fetch->source->size);
}

static enum status fail(struct fetch *fetch, const char *what)
{
    const int errno_value = errno;
    return error_set_errno(fetch->error, errno_value == ENOSPC ? STATUS_FULL : STATUS_IO, errno_value, "can't %s %s",
                           what, fetch->partial);
}

/* Begins the file again from nothing. */
static enum status empty(struct fetch *fetch)
{
    begin_digest(fetch);
    if (ftruncate(fetch->fd, 0) != 0 || lseek(fetch->fd, 0, SEEK_SET) != 0)
        return fail(fetch, "write");
    return STATUS_OK;
}

/* Opens what an earlier call left, and reads it for its digest. */
static enum status open_partial(struct fetch *fetch)
{
    struct stat info;
    fetch->fd = open(fetch->partial, O_RDWR | O_CREAT | O_CLOEXEC, 0644);
    if (fetch->fd < 0 || fstat(fetch->fd, &info) != 0)
        return fail(fetch, "open");
    hub_download_init(&fetch->download, fetch->source->size, (uint64_t)info.st_size);
    if (fetch->download.have == 0)
        return empty(fetch);
    if (fetch->source->only_gathers)
        return lseek(fetch->fd, 0, SEEK_END) >= 0 ? STATUS_OK : fail(fetch, "open");
    begin_digest(fetch);
    uint8_t *block = mem_alloc(READ_BYTES);
    enum status status = STATUS_OK;
    for (uint64_t at = 0; at < fetch->download.have && status == STATUS_OK;) {
        const ssize_t got = read(fetch->fd, block, READ_BYTES);
        if (got <= 0)
            status = fail(fetch, "read");
        else if (fetch->watch->cancelled != NULL && fetch->watch->cancelled(fetch->watch->context))
            status = error_set(fetch->error, STATUS_CANCELLED, "interrupted");
        else
            hub_digest_update(&fetch->digest, block, (size_t)got);
        at += got > 0 ? (uint64_t)got : 0;
    }
    mem_free(block);
    return status;
}

/* Not every store heeds If-Match. */
static bool is_other_version(const struct hub_source *source, const struct hub_head *head)
{
    const bool has_etag = head->code / 100 == 2 && head->etag[0] != '\0';
    return source->version != NULL && (head->code == 412 || (has_etag && strcasecmp(head->etag, source->version) != 0));
}

static bool begun(void *context, const struct hub_head *head)
{
    struct fetch *fetch = context;
    if (is_other_version(fetch->source, head))
        return false;
    const enum hub_download_body body = hub_download_answer(&fetch->download, head);
    if (body != HUB_BODY_APPEND)
        fetch->status = empty(fetch);
    return body != HUB_BODY_USELESS && fetch->status == STATUS_OK;
}

/* The disk works while the rest arrives, so that the fsync at the end has little to wait for. That call reports any failure. */
static void write_back(const struct fetch *fetch, size_t added)
{
    if (fetch->download.have % WRITE_BACK_BYTES < added) {
        (void)sync_file_range(fetch->fd, 0, 0, SYNC_FILE_RANGE_WRITE);
    }
}

static bool received(void *context, struct bytes data)
{
    struct fetch *fetch = context;
    if (!hub_download_take(&fetch->download, data.length)) {
        fetch->status = error_set(fetch->error, STATUS_CORRUPT, "%s: received more than the expected %" PRIu64 " bytes",
                                  fetch->source->name, fetch->download.size);
        return false;
    }
    if (!fetch->source->only_gathers)
        hub_digest_update(&fetch->digest, data.data, data.length);
    if (!file_write_all(fetch->fd, data)) {
        fetch->status = fail(fetch, "write");
        return false;
    }
    write_back(fetch, data.length);
    tell(fetch);
    return true;
}

static bool received_in_time(void *context, struct bytes data)
{
    struct fetch *fetch = context;
    fetch->trickles =
        fetch->download.size != HUB_SIZE_UNKNOWN && hub_pace_trickles(&fetch->pace, data.length, clock_mono_us());
    return received(fetch, data) && !fetch->trickles;
}

/* A large file in ranges; then one connection after the other until it is whole. */
static enum status transfer(struct hub_http *http, struct fetch *fetch)
{
    const struct hub_source *source = fetch->source;
    if (source->size != HUB_SIZE_UNKNOWN && source->size - fetch->download.have >= HUB_RANGES_BYTES_MIN) {
        hub_parallel_ranges(http, source, fetch->download.have, fetch->watch,
                            (struct hub_taker){.context = fetch, .take = received});
        if (fetch->status != STATUS_OK || fetch->download.have == source->size)
            return fetch->status;
    }
    for (;;) {
        struct hub_head head;
        uint64_t wait_ms;
        const struct hub_ask ask = {.url = source->url,
                                    .token = source->token,
                                    .from = fetch->download.have,
                                    .until = hub_download_until(&fetch->download),
                                    .only_if = source->etag,
                                    .if_match = source->version,
                                    .context = fetch,
                                    .begun = begun,
                                    .received = received_in_time};
        enum status status = hub_http_ask(http, &ask, &head, fetch->error);
        if (fetch->status != STATUS_OK)
            return fetch->status;
        if (fetch->trickles)
            status = error_set(fetch->error, STATUS_CLOSED, "the download of %s is too slow", source->name);
        fetch->trickles = false;
        fetch->pace.since_us = 0;
        if (is_other_version(source, &head))
            return error_set(fetch->error, STATUS_CONFLICT, "%.300s " HUB_CHANGED, source->url);
        const uint64_t had = fetch->download.have;
        const enum hub_download_next next = hub_download_over(&fetch->download, status, &head, &wait_ms);
        if (next == HUB_DOWNLOAD_DONE)
            return STATUS_OK;
        if (next == HUB_DOWNLOAD_FAILED && status == STATUS_OK && head.code / 100 == 2)
            return error_set(fetch->error, STATUS_CLOSED, "%s ends after %" PRIu64 " of %" PRIu64 " bytes",
                             source->name, had, fetch->download.size);
        if (next == HUB_DOWNLOAD_FAILED ||
            (source->impatient && fetch->download.idle > 0 && (status != STATUS_OK || head.code / 100 != 2)))
            return status != STATUS_OK ? status
                                       : hub_head_refusal(&head, source->name, source->token != NULL, fetch->error);
        if (wait_ms >= 1000)
            hub_watch_say(fetch->watch, "%s: no response; retrying in %" PRIu64 " s", source->name,
                          (wait_ms + 999) / 1000);
        if (!hub_watch_wait(fetch->watch, wait_ms))
            return error_set(fetch->error, STATUS_CANCELLED, "interrupted");
        if (fetch->download.have < had && (status = empty(fetch)) != STATUS_OK)
            return status;
    }
}

/* Whether the file begins as one of its kind does: a sign-in page of some network is not a model. */
static bool begins_right(const struct fetch *fetch)
{
    const char *const begin = fetch->source->begin;
    char found[8] = "";
    const size_t length = begin != NULL ? strlen(begin) : 0;
    CHECK(length <= sizeof found);
    return length == 0 || (pread(fetch->fd, found, length, 0) == (ssize_t)length && memcmp(found, begin, length) == 0);
}

/* The same from a file on this machine. */
static enum status copy(struct fetch *fetch)
{
    const char *const from = fetch->source->url;
    const int fd = open(from, O_RDONLY | O_CLOEXEC);
    if (fd < 0 || lseek(fd, (off_t)fetch->download.have, SEEK_SET) < 0) {
        const int errno_value = errno;
        if (fd >= 0)
            close(fd);
        return error_set_errno(fetch->error, errno_value == ENOENT ? STATUS_NOT_FOUND : STATUS_IO, errno_value,
                               "can't read %s", from);
    }
    uint8_t *block = mem_alloc(READ_BYTES);
    ssize_t got;
    while ((got = read(fd, block, READ_BYTES)) > 0 && received(fetch, bytes_of(block, (size_t)got))) {
        if (fetch->watch->cancelled != NULL && fetch->watch->cancelled(fetch->watch->context)) {
            fetch->status = error_set(fetch->error, STATUS_CANCELLED, "interrupted");
            break;
        }
    }
    if (got < 0)
        fetch->status = error_set_errno(fetch->error, STATUS_IO, errno, "can't read %s", from);
    else if (fetch->status == STATUS_OK && fetch->download.have != fetch->download.size)
        fetch->status = error_set(fetch->error, STATUS_CORRUPT, "%s ends after %" PRIu64 " of %" PRIu64 " bytes", from,
                                  fetch->download.have, fetch->download.size);
    mem_free(block);
    close(fd);
    return fetch->status;
}

/* The same from a stream. */
static enum status follow(struct fetch *fetch)
{
    const struct hub_source *source = fetch->source;
    const struct hub_taker taker = {.context = fetch, .take = received, .rest = source->rest};
    const enum status status = source->stream->read(source->stream->context, source->name, fetch->download.have,
                                                    source->size, taker, fetch->error);
    return fetch->status != STATUS_OK ? fetch->status : status;
}

/* A file that is whole gets its name; one that is damaged is removed, since no later call could mend it. */
static enum status finish(struct fetch *fetch, const char *path)
{
    const struct hub_source *source = fetch->source;
    char unwanted[HUB_DIGEST_TEXT_MAX], *found = source->found != NULL ? source->found : unwanted;
    enum status status = STATUS_OK;
    if (!hub_digest_final(&fetch->digest, source->digest, found) &&
        hub_digest_kind_of(source->digest) != HUB_DIGEST_NONE)
        status = error_set(fetch->error, STATUS_CORRUPT,
                           "%s was damaged in transit and has been removed; try again (its digest is %s, not %s)",
                           source->name, found, source->digest);
    else if (!begins_right(fetch))
        status = error_set(fetch->error, STATUS_CORRUPT, "the download of %s is not a %s file and has been removed",
                           source->name, source->begin);
    if (status != STATUS_OK)
        (void)unlink(fetch->partial);
    else if (fsync(fetch->fd) != 0 || rename(fetch->partial, path) != 0)
        status = fail(fetch, "finish");
    return status;
}

enum status hub_fetch(struct hub_http *http, const struct hub_source *source, const char *partial, const char *path,
                      const struct hub_watch *watch, struct error *error)
{
    struct error unused;
    struct fetch fetch = {
        .source = source, .watch = watch, .partial = partial, .error = error != NULL ? error : &unused};
    enum status status = open_partial(&fetch);
    if (status == STATUS_OK && fetch.download.have != fetch.download.size)
        status = source->stream != NULL                  ? follow(&fetch)
                 : http == NULL || source->url[0] == '/' ? copy(&fetch)
                                                         : transfer(http, &fetch);
    if (status == STATUS_OK && !source->only_gathers)
        status = finish(&fetch, path);
    tell(&fetch);
    if (fetch.fd >= 0)
        close(fetch.fd);
    return status;
}
