/* supply: see supply.h. Two looks: at the model's path, and, where something is amiss there, at our folder, which gets
 * what is right at the path, and the rest from the source. */
#include "hub/supply.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/file.h"
#include "base/input/url.h"
#include "base/mem.h"
#include "hub/address.h"
#include "hub/cache.h"
#include "hub/http.h"
#include "hub/parallel.h"
#include "hub/remote.h"
#include "hub/sums.h"
#include "model/onnx.h"

enum { URL_BYTES_MAX = 16 << 10, HEAD_BYTES_MAX = 256 << 20, TRIES = 2, TRIES_WITH_OTHERS = 8, PAUSE_MS = 250 };

struct supply {
    const struct hub_supply *wanted;
    const struct hub_listing *listing;
    const struct hub_watch *watch;
    void *owner; /* the context of the caller's watch */
    struct hub_sums *sums;
    size_t shards;                   /* large files; 0 if only the heads of some are wanted */
    struct hub_http *http;           /* NULL: the source is a folder */
    struct buf url;                  /* of a source that is not a folder */
    char *base;                      /* where the files lie at the model's path */
    bool *has;                       /* of each piece: it is right there */
    struct error *faults;            /* why not, while that is looked at */
    atomic_bool *lacks;              /* it has to be fetched */
    uint64_t done;                   /* of the listing's bytes */
    bool asks_others;                /* instead of the source */
    bool only_gathers, was_gathered; /* the two steps of a lane that asks others */
    const struct hub_stream **rests; /* of each piece: what the first step has left to the second, or NULL */
    bool is_patient;                 /* with the source, since nobody else has the files */
};

static char *folder_of(const char *path)
{
    const char *slash = strrchr(path, '/');
    return slash == NULL   ? mem_strdup(".")
           : slash == path ? mem_strdup("/")
                           : mem_strndup(path, (size_t)(slash - path));
}

/* ---- looking ----------------------------------------------------------------------------------------------------- */

/* NOT_FOUND: it isn't there; CORRUPT: it is another than the cluster's list has. */
static enum status look_at(struct supply *supply, const struct hub_piece *piece, const char *path, struct error *error)
{
    struct stat info;
    char digest[HUB_DIGEST_TEXT_MAX];
    uint64_t bytes;
    const struct hub_sums_place place = {.name = piece->name, .done = supply->done, .total = supply->listing->bytes};
    if (stat(path, &info) != 0)
        return error_set_errno(error, STATUS_NOT_FOUND, errno, "can't read %s", path);
    if ((uint64_t)info.st_size != piece->whole)
        return error_set(error, STATUS_CORRUPT, "%s has %llu bytes, but the model's file has %llu", path,
                         (unsigned long long)info.st_size, (unsigned long long)piece->whole);
    const enum status status = piece->bytes < piece->whole
                                   ? hub_sums_of_head(path, piece->bytes, digest, error)
                                   : hub_sums_of(supply->sums, path, &place, supply->watch, digest, &bytes, error);
    if (status == STATUS_OK && strcmp(digest, piece->digest) != 0)
        return error_set(error, STATUS_CORRUPT, "%s is not the model's file, or is damaged: its SHA-256 is %s, not %s",
                         path, digest, piece->digest);
    return status;
}

/* Of the pieces that are `chosen`, or with NULL of all. The caller frees the tasks. */
static struct hub_parallel work_on(struct supply *supply, const atomic_bool *chosen)
{
    const struct hub_listing *listing = supply->listing;
    struct hub_parallel work = {.watch = supply->watch,
                                .tasks = mem_new_array(struct hub_task, listing->count),
                                .done = supply->done,
                                .total = listing->bytes,
                                .context = supply};
    for (size_t i = 0; i < listing->count; i++) {
        if (chosen == NULL || chosen[i])
            work.tasks[work.count++] =
                (struct hub_task){.index = i, .name = listing->list[i].name, .size = listing->list[i].bytes};
    }
    return work;
}

/* A lane's own copy. The sums and the arrays are shared. */
static struct supply in_lane(const struct supply *supply, struct hub_http *http, const struct hub_watch *watch)
{
    struct supply own = *supply;
    own.http = http;
    own.watch = watch;
    own.done = 0;
    return own;
}

static enum status look_in_lane(void *context, size_t i, struct hub_http *http, const struct hub_watch *watch,
                                struct error *error)
{
    struct supply own = in_lane(context, http, watch);
    char *path = file_join(own.base, own.listing->list[i].name);
    const enum status status = look_at(&own, &own.listing->list[i], path, &own.faults[i]);
    own.has[i] = status == STATUS_OK;
    mem_free(path);
    return status == STATUS_CANCELLED ? error_set(error, status, "interrupted") : STATUS_OK;
}

/* Whether all of it is right where the model's path says; the error is about the first that isn't. */
static enum status look_at_path(struct supply *supply, struct error *error)
{
    struct hub_parallel work = work_on(supply, NULL);
    work.fetch = look_in_lane;
    supply->faults = mem_new_array(struct error, work.count);
    enum status status = hub_parallel_run(&work, error);
    for (size_t i = 0; i < work.count; i++) {
        supply->done += supply->has[i] ? work.tasks[i].size : 0;
        if (status == STATUS_OK && !supply->has[i]) {
            *error = supply->faults[i];
            status = error->status;
        }
    }
    mem_free(supply->faults);
    mem_free(work.tasks);
    return status;
}

/* ---- our folder -------------------------------------------------------------------------------------------------- */

static enum status make_folder(const struct supply *supply, const struct hub_piece *piece, struct error *error)
{
    char *path = file_join(supply->wanted->folder, piece->name), *folder = folder_of(path);
    const enum status status = file_make_dirs(folder, 0755, error);
    mem_free(folder);
    mem_free(path);
    return status;
}

static char *partial_of(const char *path)
{
    struct buf partial;
    buf_init(&partial, strlen(path) + sizeof HUB_PARTIAL);
    buf_printf(&partial, "%s" HUB_PARTIAL, path);
    char *text = mem_strdup(buf_text(&partial));
    buf_free(&partial);
    return text;
}

/* The piece at the model's path, in place of whatever there was. Only weights are linked, since a link to a text that others
 * can't read would be refused (model/folder.h). */
static enum status take_from_path(const struct supply *supply, const struct hub_piece *piece, struct error *error)
{
    char *there = file_join(supply->base, piece->name), *path = file_join(supply->wanted->folder, piece->name);
    char *partial = partial_of(path);
    enum status status = STATUS_OK;
    if (piece->bytes == piece->whole && !hub_listing_is_weights(supply->listing->list[0].name, piece->name)) {
        const struct hub_source source = {.name = there, .url = there, .digest = piece->digest, .size = piece->bytes};
        status = hub_fetch(NULL, &source, partial, path, &(struct hub_watch){0}, error);
    } else if ((unlink(path) != 0 && errno != ENOENT) || symlink(there, path) != 0) {
        status = error_set_errno(error, STATUS_IO, errno, "can't create the link %s", path);
    }
    mem_free(partial);
    mem_free(there);
    mem_free(path);
    return status;
}

static uint64_t size_of(const char *path)
{
    struct stat info;
    return stat(path, &info) == 0 ? (uint64_t)info.st_size : 0;
}

/* One piece that is not right at the model's path; *missing grows by what has to come. */
static enum status look_here(struct supply *supply, size_t i, uint64_t *missing, struct error *error)
{
    const struct hub_piece *piece = &supply->listing->list[i];
    char *path = file_join(supply->wanted->folder, piece->name);
    struct error why = {0};
    enum status status = look_at(supply, piece, path, &why);
    if (status == STATUS_CANCELLED) {
        *error = why;
    } else if (status == STATUS_OK) {
        supply->done += piece->bytes;
    } else {
        if (status == STATUS_CORRUPT)
            hub_watch_say(supply->watch, "%s; fetching it again", why.text);
        char *partial = partial_of(path);
        const uint64_t here = size_of(partial);
        supply->lacks[i] = true;
        *missing += here <= piece->bytes ? piece->bytes - here : piece->bytes;
        status = unlink(path) != 0 && errno != ENOENT
                     ? error_set_errno(error, STATUS_IO, errno, "can't remove %s", path)
                     : STATUS_OK;
        mem_free(partial);
    }
    mem_free(path);
    return status;
}

/* ---- the source, or others ---------------------------------------------------------------------------------------- */

static bool is_address(const char *source)
{
    return strncasecmp(source, "http://", 7) == 0 || strncasecmp(source, "https://", 8) == 0;
}

/* NULL: the source is asked. */
static const struct hub_stream *others_of(const struct supply *supply)
{
    return supply->asks_others ? supply->wanted->others : NULL;
}

static char *place_of(const struct supply *supply, const struct hub_piece *piece)
{
    struct buf url;
    if (others_of(supply) != NULL)
        return mem_strdup(piece->name);
    if (supply->http == NULL)
        return file_join(supply->wanted->source, piece->name);
    buf_init(&url, URL_BYTES_MAX);
    buf_printf(&url, "%s/", buf_text(&supply->url));
    hub_http_append_path(&url, piece->name, false);
    char *text = mem_strdup(buf_text(&url));
    buf_free(&url);
    return text;
}

struct head {
    struct buf bytes;
    uint64_t wanted;
};

static bool take_head(void *context, struct bytes data)
{
    struct head *head = context;
    buf_append(&head->bytes, data.data, (size_t)MIN_OF(head->wanted - head->bytes.length, (uint64_t)data.length));
    return head->bytes.length < head->wanted;
}

/* NULL unless the place is at the hub. */
static const char *token_for(const struct supply *supply, const char *place)
{
    const struct hub_settings *settings = supply->wanted->settings;
    return supply->http != NULL && hub_http_same_host(place, settings->endpoint) ? settings->token : NULL;
}

static enum status read_head(struct supply *supply, const char *place, struct head *head, struct error *error)
{
    struct hub_head answer;
    const struct hub_stream *const others = others_of(supply);
    if (others != NULL) {
        const struct hub_taker taker = {.context = head, .take = take_head};
        return others->read(others->context, place, 0, head->wanted, taker, error);
    }
    if (supply->http != NULL) {
        const struct hub_ask ask = {.url = place,
                                    .token = token_for(supply, place),
                                    .until = head->wanted,
                                    .context = head,
                                    .received = take_head};
        enum status status = hub_http_ask(supply->http, &ask, &answer, error);
        if (status == STATUS_OK && answer.code / 100 != 2)
            status = hub_head_refusal(&answer, place, ask.token != NULL, error);
        return head->bytes.length == head->wanted ? STATUS_OK : status;
    }
    const int fd = open(place, O_RDONLY | O_CLOEXEC);
    uint8_t *to = fd >= 0 ? buf_reserve(&head->bytes, (size_t)head->wanted) : NULL;
    const ssize_t got = to != NULL ? pread(fd, to, (size_t)head->wanted, 0) : -1;
    enum status status = got < 0 ? error_set_errno(error, STATUS_IO, errno, "can't read %s", place) : STATUS_OK;
    head->bytes.length += got > 0 ? (size_t)got : 0;
    if (fd >= 0)
        close(fd);
    return status;
}

/* A file's first bytes; behind them it is a hole as long as the weights, so that their places hold. */
static enum status fetch_head(struct supply *supply, const struct hub_piece *piece, const char *place, const char *path,
                              struct error *error)
{
    struct head head = {.wanted = piece->bytes};
    char digest[HUB_DIGEST_TEXT_MAX], *partial = partial_of(path);
    buf_init(&head.bytes, HEAD_BYTES_MAX);
    enum status status = piece->bytes <= HEAD_BYTES_MAX
                             ? read_head(supply, place, &head, error)
                             : error_set(error, STATUS_LIMIT, "the header of %s is too large", piece->name);
    hub_sha256_text(buf_bytes(&head.bytes), digest);
    if (status == STATUS_OK && strcmp(digest, piece->digest) != 0)
        status = error_set(error, STATUS_CORRUPT, "%s: the download is not the model's file: its SHA-256 is %s, not %s",
                           place, digest, piece->digest);
    if (status == STATUS_OK)
        status = file_write_atomic(partial, buf_bytes(&head.bytes), 0644, error);
    if (status == STATUS_OK && (truncate(partial, (off_t)piece->whole) != 0 || rename(partial, path) != 0))
        status = error_set_errno(error, STATUS_IO, errno, "can't write %s", path);
    buf_free(&head.bytes);
    mem_free(partial);
    return status;
}

static enum status fetch_once(struct supply *supply, const struct hub_piece *piece, struct error *error)
{
    char *place = place_of(supply, piece), *path = file_join(supply->wanted->folder, piece->name);
    char *partial = partial_of(path);
    const size_t index = (size_t)(piece - supply->listing->list);
    const struct hub_source source = {.name = place,
                                      .url = supply->was_gathered ? partial : place,
                                      .token = token_for(supply, place),
                                      .stream = supply->was_gathered ? supply->rests[index] : others_of(supply),
                                      .rest = supply->only_gathers ? &supply->rests[index] : NULL,
                                      .only_gathers = supply->only_gathers,
                                      .digest = piece->digest,
                                      .size = piece->bytes,
                                      .done = supply->done,
                                      .total = supply->listing->bytes,
                                      .impatient = supply->wanted->others != NULL && !supply->is_patient};
    if (source.stream != NULL && source.stream->goes_on_at != NULL && supply->shards > 1)
        source.stream->goes_on_at(source.stream->context, index, supply->shards);
    const enum status status = piece->bytes < piece->whole
                                   ? fetch_head(supply, piece, place, path, error)
                                   : hub_fetch(supply->http, &source, partial, path, supply->watch, error);
    mem_free(partial);
    mem_free(path);
    mem_free(place);
    return status;
}

/* What came damaged may come whole the next time; a source that has another file has it then, too. */
static enum status fetch_from_one(struct supply *supply, const struct hub_piece *piece, struct error *error)
{
    const struct hub_stream *const others = others_of(supply);
    const unsigned tries = others != NULL ? TRIES_WITH_OTHERS : TRIES;
    enum status status = fetch_once(supply, piece, error);
    for (unsigned again = 1; again < tries && (status == STATUS_CORRUPT || status == STATUS_CLOSED); again++) {
        hub_watch_say(supply->watch, "retrying: %s", error->text);
        if (others != NULL && status == STATUS_CORRUPT)
            others->spoilt(others->context, piece->name);
        if (!hub_watch_wait(supply->watch, PAUSE_MS))
            return error_set(error, STATUS_CANCELLED, "interrupted");
        status = fetch_once(supply, piece, error);
    }
    return status;
}

/* Whether it would end in the same way wherever the file came from. */
static bool is_final(enum status status)
{
    return status == STATUS_OK || status == STATUS_CANCELLED || status == STATUS_FULL;
}

/* Whether the source may give it a little later. */
static bool is_passing(enum status status)
{
    return status == STATUS_CLOSED || status == STATUS_UNREACHABLE || status == STATUS_BUSY;
}

/* From the source; where that does not give it, from others, and the rest as well. Where they don't have it, from the source after
 * all, whose error is the one that counts. */
static enum status fetch(struct supply *supply, const struct hub_piece *piece, struct error *error)
{
    const bool has_choice = supply->wanted->source[0] != '\0' && supply->wanted->others != NULL;
    const bool began_there = !supply->asks_others;
    enum status status = fetch_from_one(supply, piece, error);
    if (has_choice && began_there && !is_final(status)) {
        struct error theirs = {0};
        hub_watch_say(supply->watch, "%s; asking the other nodes", error->text);
        supply->asks_others = true;
        const enum status other = fetch_from_one(supply, piece, &theirs);
        if (is_final(other)) {
            status = other;
            *error = theirs;
        }
    }
    if (has_choice && !is_final(status)) {
        supply->asks_others = false;
        supply->is_patient = true;
        if (!began_there || is_passing(status))
            status = fetch_from_one(supply, piece, error);
    }
    return status;
}

static void tell_first(const struct supply *supply)
{
    size_t count = 0;
    while (count < supply->listing->count && !supply->lacks[count])
        count++;
    if (supply->wanted->has_first != NULL && supply->shards > 1)
        supply->wanted->has_first(supply->owner, count);
}

static void note_fetched(struct supply *supply, size_t i)
{
    const struct hub_piece *piece = &supply->listing->list[i];
    char *path = file_join(supply->wanted->folder, piece->name);
    if (piece->bytes == piece->whole)
        hub_sums_note(supply->sums, path, piece->digest);
    supply->done += piece->bytes;
    supply->lacks[i] = false;
    tell_first(supply);
    mem_free(path);
}

static enum status gather_in_lane(void *context, size_t i, const struct hub_watch *watch, struct error *error)
{
    struct supply own = in_lane(context, NULL, watch);
    own.only_gathers = true;
    return fetch_once(&own, &own.listing->list[i], error);
}

/* Another lane has the first connection by now. This one checks what it has gathered, and gets any rest over a further one. */
static enum status fetch_in_lane(void *context, size_t i, struct hub_http *http, const struct hub_watch *watch,
                                 struct error *error)
{
    struct supply own = in_lane(context, http, watch);
    own.was_gathered = own.asks_others;
    const enum status status = fetch_once(&own, &own.listing->list[i], error);
    if (own.rests[i] != NULL)
        own.rests[i]->close(own.rests[i]->context);
    own.rests[i] = NULL;
    if (status == STATUS_OK)
        note_fetched(&own, i);
    return status;
}

static enum status run_lanes(struct supply *supply, struct error *error)
{
    struct hub_parallel work = work_on(supply, supply->lacks);
    work.settings = supply->http != NULL ? supply->wanted->settings : NULL;
    work.begin = supply->asks_others ? gather_in_lane : NULL;
    work.fetch = fetch_in_lane;
    const enum status status = hub_parallel_run(&work, error);
    for (size_t i = 0; i < work.count; i++)
        supply->done += work.tasks[i].is_done ? work.tasks[i].size : 0;
    mem_free(work.tasks);
    return status;
}

/* A first try at a model with shards, several files at once. Files from other nodes begin in their order, so that each can soon be
 * seeded, and the lanes start again if they lose their seeder. Whatever else fails is left to `fetch`, which knows other ways. */
static enum status fetch_shards(struct supply *supply, struct error *error)
{
    enum status status = supply->shards > 1 ? run_lanes(supply, error) : STATUS_OK;
    for (unsigned again = 1; again < TRIES_WITH_OTHERS && supply->asks_others && status == STATUS_CLOSED; again++)
        status = run_lanes(supply, error);
    return is_final(status) || (supply->asks_others && status == STATUS_NOT_FOUND) ? status : STATUS_OK;
}

/* Spares a source on the network. Whatever fails is left to the source. */
static enum status fetch_from_nodes(struct supply *supply, struct error *error)
{
    const struct hub_stream *others = supply->wanted->others;
    supply->asks_others = true;
    others->has_source(others->context, true);
    enum status status = fetch_shards(supply, error);
    for (size_t i = 0; i < supply->listing->count && status == STATUS_OK; i++) {
        if (supply->lacks[i] && (status = fetch_from_one(supply, &supply->listing->list[i], error)) == STATUS_OK)
            note_fetched(supply, i);
    }
    others->has_source(others->context, false);
    return status;
}

static enum status connect_source(struct supply *supply, const char *folder, struct error *error)
{
    const struct hub_supply *wanted = supply->wanted;
    buf_init(&supply->url, URL_BYTES_MAX);
    const enum status status = hub_remote_url(wanted->settings, folder, &supply->url, error);
    return status == STATUS_OK ? hub_parallel_connect(wanted->settings, supply->watch, &supply->http, error) : status;
}

static void tell_fetching(const struct supply *supply, const char *source)
{
    if (supply->wanted->fetches != NULL)
        supply->wanted->fetches(supply->watch->context, source);
}

static enum status fetch_all(struct supply *supply, uint64_t missing, struct error *error)
{
    const struct hub_supply *wanted = supply->wanted;
    const bool is_own_source = hub_is_remote(wanted->path) && strcmp(wanted->source, strstr(wanted->path, "//")) == 0;
    const char *source = is_own_source ? supply->base : wanted->source;
    const bool is_remote = hub_is_remote(source);
    enum status status = hub_address_room(wanted->folder, missing, wanted->spare_bytes, error);
    if (status != STATUS_OK)
        return status;
    tell_first(supply);
    if (is_remote && wanted->others != NULL && wanted->others->has_source != NULL) {
        tell_fetching(supply, "");
        if (is_final(status = fetch_from_nodes(supply, error)))
            return status;
    }
    supply->asks_others = wanted->source[0] == '\0';
    tell_fetching(supply, source);
    status = is_remote ? connect_source(supply, source, error) : STATUS_OK;
    if (status == STATUS_OK)
        status = fetch_shards(supply, error);
    for (size_t i = 0; i < supply->listing->count && status == STATUS_OK; i++) {
        if (supply->lacks[i])
            status = fetch(supply, &supply->listing->list[i], error);
        if (supply->lacks[i] && status == STATUS_OK)
            note_fetched(supply, i);
    }
    hub_http_free(supply->http);
    buf_free(&supply->url);
    return status;
}

/* `why`: what is wrong at the model's path. */
static enum status complete(struct supply *supply, const struct error *why, struct error *error)
{
    const struct hub_listing *listing = supply->listing;
    uint64_t missing = 0;
    bool any = false;
    enum status status = STATUS_OK;
    for (size_t i = 0; i < listing->count && status == STATUS_OK; i++) {
        status = make_folder(supply, &listing->list[i], error);
        if (status == STATUS_OK)
            status = supply->has[i] ? take_from_path(supply, &listing->list[i], error)
                                    : look_here(supply, i, &missing, error);
        any = any || supply->lacks[i];
    }
    if (status != STATUS_OK || !any)
        return status;
    if (why->status == STATUS_CORRUPT)
        hub_watch_say(supply->watch, "%s", why->text);
    const bool has_source = supply->wanted->source[0] != '\0';
    if (has_source || supply->wanted->others != NULL)
        status = fetch_all(supply, missing, error);
    if (!has_source && (supply->wanted->others == NULL || status == STATUS_NOT_FOUND))
        status = error_set(error, why->status,
                           "%.300s; put the files there, or set a source for them: shoal model set --from", why->text);
    return status;
}

static enum status take_ours(struct supply *supply, const struct error *why, char **opens, struct error *error)
{
    const struct hub_supply *wanted = supply->wanted;
    struct buf lock_path;
    int lock = -1;
    buf_init(&lock_path, URL_BYTES_MAX);
    buf_printf(&lock_path, "%s.lock", wanted->folder);
    enum status status = hub_cache_lock(buf_text(&lock_path), supply->watch, &lock, error);
    if (status == STATUS_OK)
        status = complete(supply, why, error);
    if (status == STATUS_OK)
        *opens = supply->listing->is_file ? file_join(wanted->folder, supply->listing->list[0].name)
                                          : mem_strdup(wanted->folder);
    if (lock >= 0)
        close(lock);
    buf_free(&lock_path);
    return status;
}

/* Files that are all right at the path have that as their source. */
static enum status take_copy(struct supply *supply, bool is_at_path, const struct error *why, char **opens,
                             struct error *error)
{
    const struct hub_supply *asked = supply->wanted;
    struct hub_supply wanted = *asked;
    wanted.source = is_at_path ? supply->base : wanted.source;
    supply->wanted = &wanted;
    supply->done = 0;
    memset(supply->has, 0, supply->listing->count * sizeof(*supply->has));
    const enum status status = take_ours(supply, why, opens, error);
    supply->wanted = asked;
    return status;
}

static size_t count_shards(const struct hub_listing *listing)
{
    size_t count = 0;
    for (size_t i = 0; i < listing->count; i++) {
        if (listing->list[i].bytes < listing->list[i].whole)
            return 0;
        count += listing->list[i].bytes >= HUB_SHARD_BYTES_MIN;
    }
    return count;
}

enum status hub_supply(const struct hub_supply *wanted, const struct hub_watch *watch, char **opens,
                       struct error *error)
{
    struct hub_sums sums;
    struct supply supply = {.wanted = wanted,
                            .owner = watch->context,
                            .sums = &sums,
                            .shards = count_shards(wanted->listing),
                            .listing = wanted->listing,
                            .watch = watch,
                            .base = hub_listing_folder(wanted->listing, wanted->path),
                            .has = mem_new_array(bool, wanted->listing->count),
                            .rests = mem_new_array(const struct hub_stream *, wanted->listing->count),
                            .lacks = mem_new_array(atomic_bool, wanted->listing->count)};
    struct error why = {0};
    hub_sums_open(wanted->sums, &sums);
    enum status status = look_at_path(&supply, &why);
    if (status == STATUS_CANCELLED)
        *error = why;
    else if (wanted->copies)
        status = take_copy(&supply, status == STATUS_OK, &why, opens, error);
    else if (status == STATUS_OK)
        *opens = mem_strdup(wanted->path);
    else
        status = take_ours(&supply, &why, opens, error);
    hub_sums_close(&sums);
    mem_free(supply.base);
    mem_free(supply.has);
    mem_free(supply.rests);
    mem_free((void *)supply.lacks);
    return status;
}

size_t hub_supply_folder_length(const char *opens)
{
    const char *slash = file_is_dir(opens) ? NULL : strrchr(opens, '/');
    if (slash != NULL && onnx_is_graph(opens))
        slash = onnx_graph_name(opens, NULL, NULL) - 1;
    return slash != NULL ? MAX_OF((size_t)(slash - opens), (size_t)1) : strlen(opens);
}

enum status hub_source_check(const char *source, struct error *error)
{
    const char *fault = is_address(source)              ? url_fault(bytes_of_text(source))
                        : source[0] == '/'              ? NULL
                        : strstr(source, "://") != NULL ? "is not an http URL"
                                                        : "is neither an absolute folder path nor an http URL";
    if (fault == NULL && is_address(source) && strpbrk(source, "?#") != NULL)
        fault = "contains a ? or a #";
    if (fault == NULL && strlen(source) > 1024)
        fault = "is too long";
    return fault == NULL ? STATUS_OK : error_set(error, STATUS_INVALID, "%.200s %s", source, fault);
}
