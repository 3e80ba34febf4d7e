/* store_responses: see store_responses.h. */
#include "router/shell/store_responses.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/format.h"
#include "base/json/writer.h"
#include "base/mem.h"
#include "base/metrics/process_facts.h"
#include "router/shell/store_space.h"
#include "router/shell/store_time.h"

#define MAGIC "shoal-r1"

#define MAKER_BEGIN "{\"maker\":\""

enum {
    QUOTA_PARTS = 16,
    BLOCK_BYTES = 4096, /* files count in these, which bounds their number */
    CLOCK_OFF_S = 600,
    RECOUNT_S = 10 /* a tenant without room is not counted again for every response */
};
enum section { SECTION_OUTPUT, SECTION_TURN, SECTION_RESPONSE, SECTIONS };

/* After it come the turn, which begins with the output, and the response. The maker is the response's first member, where routers of
 * 0.8.0 that share the folder can read past it. */
struct header {
    char magic[sizeof(MAGIC) - 1], previous[OBJECT_ID_BYTES];
    uint8_t lengths[SECTIONS][8];
};

static const char *path_of(const struct store_responses *store, const struct store_job *job, const char *id,
                           char out[PATH_MAX])
{
    (void)format_into(out, PATH_MAX, "%s/%s/%s", store->path, job->tenant, id);
    return out;
}

static enum status fail(struct store_job *job, const char *verb, const char *path)
{
    return error_set_errno(&job->error, STATUS_IO, errno, "can't %s %s", verb, path);
}

/* Then it is safe as a file's name. */
static bool is_id(const char *id)
{
    return strncmp(id, "resp_", 5) == 0 && strspn(id + 5, "0123456789abcdef") == 32 && id[5 + 32] == '\0';
}

/* ---- reading */

/* Of the response that begins at that offset. Returns how many bytes follow its "{" for that member; 0: it has none. */
static size_t read_maker(int fd, uint64_t offset, char maker[MAKER_ID_BYTES])
{
    char start[sizeof(MAKER_BEGIN) + MAKER_ID_BYTES] = "";
    const char *id = start + strlen(MAKER_BEGIN);
    if (pread(fd, start, sizeof(start) - 1, (off_t)offset) < 0) {
        return SIZE_MAX;
    }
    if (strncmp(start, MAKER_BEGIN, strlen(MAKER_BEGIN)) != 0) {
        return 0;
    }
    (void)bytes_to_text(maker, MAKER_ID_BYTES, bytes_of(id, strcspn(id, "\"")));
    return strlen(MAKER_BEGIN) + strlen(maker) + 1;
}

static enum status read_open(struct store_job *job, int fd, enum section section)
{
    char maker[MAKER_ID_BYTES] = "";
    struct stat facts;
    struct header header = {0};
    if (fstat(fd, &facts) != 0 || file_read_all(fd, &header, sizeof(header)) < 0) {
        return STATUS_IO;
    }
    const uint64_t size = (uint64_t)facts.st_size, turn = load_u64le(header.lengths[SECTION_TURN]),
                   length = load_u64le(header.lengths[section]);
    if (memcmp(header.magic, MAGIC, sizeof(header.magic)) != 0 || MAX_OF(turn, length) > size ||
        sizeof(header) + turn + load_u64le(header.lengths[SECTION_RESPONSE]) != size ||
        (uint64_t)facts.st_mtime + job->keep_s < job->wall_s) {
        return STATUS_NOT_FOUND;
    }
    const size_t maker_bytes = read_maker(fd, sizeof(header) + turn, maker);
    if (maker_bytes == SIZE_MAX) {
        return STATUS_IO;
    }
    if (!maker_sees(&job->maker, bytes_of_text(maker)) || maker_bytes >= size - sizeof(header) - turn) {
        return STATUS_NOT_FOUND;
    }
    if (section != SECTION_RESPONSE && job->data.length + length > job->bytes) {
        return error_set(&job->error, STATUS_FULL, "it exceeds the router's --body-mib-max, which is %" PRIu64,
                         job->bytes >> 20);
    }
    const uint64_t skipped = section == SECTION_RESPONSE ? maker_bytes : 0;
    uint8_t *out = buf_reserve(&job->data, length);
    if ((section == SECTION_RESPONSE && lseek(fd, (off_t)(turn + skipped), SEEK_CUR) < 0) ||
        file_read_all(fd, out, length - skipped) != (int64_t)(length - skipped)) {
        return STATUS_IO;
    }
    if (skipped > 0) {
        out[0] = '{'; /* in place of the comma after the maker */
    }
    job->data.length += length - skipped;
    memcpy(job->other, header.previous, sizeof(job->other) - 1);
    return STATUS_OK;
}

/* Appends that section of the response `id` to the job's data, and names the response before it in `other`. */
static enum status read_section(const struct store_responses *store, struct store_job *job, enum section section)
{
    char path[PATH_MAX];
    errno = ENOENT;
    const int fd = is_id(job->id) ? open(path_of(store, job, job->id, path), O_RDONLY | O_CLOEXEC) : -1;
    enum status status = fd >= 0 ? read_open(job, fd, section) : errno == ENOENT ? STATUS_NOT_FOUND : STATUS_IO;
    status = status == STATUS_IO ? fail(job, "read", path) : status;
    if (fd >= 0) {
        (void)close(fd);
    }
    return status == STATUS_NOT_FOUND ? error_set(&job->error, status, "%s", job->id) : status;
}

static enum status load_one(const struct store_responses *store, struct store_job *job, struct json_writer *json,
                            enum section section)
{
    (void)json_add_raw(json, NULL);
    return ++job->offset <= LOADED_RESPONSES_MAX
               ? read_section(store, job, section)
               : error_set(&job->error, STATUS_FULL, "it has more than %d responses", LOADED_RESPONSES_MAX);
}

static const char *take_id(struct store_job *job, const char *line)
{
    const size_t length = strcspn(line, "\n");
    (void)bytes_to_text(job->id, sizeof(job->id), bytes_of(line, length));
    return line + length + (line[length] != '\0');
}

static enum status load(const struct store_responses *store, struct store_job *job)
{
    struct json_writer json = json_writer_of(&job->data, JSON_COMPACT);
    const char *rest = take_id(job, buf_text(&job->record));
    enum status status = STATUS_OK;
    json_begin_object(&json, NULL);
    json_begin_array(&json, "chain");
    while (job->id[0] != '\0' && (status = load_one(store, job, &json, SECTION_TURN)) == STATUS_OK) {
        memcpy(job->id, job->other, sizeof(job->id));
    }
    if (status == STATUS_NOT_FOUND && job->offset > 1) {
        return error_set(&job->error, status, "%s, an earlier turn of this conversation", job->id);
    }
    json_end(&json);
    json_begin_array(&json, "outputs");
    while (status == STATUS_OK && *rest != '\0') {
        rest = take_id(job, rest);
        status = load_one(store, job, &json, SECTION_OUTPUT);
    }
    json_end(&json);
    json_end(&json);
    return status;
}

/* ---- the time that a tenant's files were promised */

/* The file `.kept` in a tenant's folder: the two numbers, in decimal. */
struct promise {
    uint64_t keep_s;
    uint64_t until_s; /* it holds for what was written by then, when a lower setting was first seen; 0: for all */
};

static struct promise promise_read(const char *path)
{
    struct promise promise = {0};
    struct buf text;
    buf_init(&text, 64);
    if (file_read(path, 63, &text, NULL) == STATUS_OK) {
        char *rest;
        promise.keep_s = strtoull(buf_text(&text), &rest, 10);
        promise.until_s = strtoull(rest, NULL, 10);
    }
    buf_free(&text);
    return promise;
}

/* A lower setting that no router saw an operator make, as after a restore, leaves the promise to the files that have it. */
static struct promise promise_follow(struct promise promise, uint64_t keep_s, uint64_t wall_s, uint64_t safe_s)
{
    if (keep_s >= promise.keep_s || (promise.until_s != 0 && promise.until_s + promise.keep_s < safe_s)) {
        return (struct promise){.keep_s = keep_s};
    }
    return (struct promise){promise.keep_s, promise.until_s != 0 ? promise.until_s : wall_s};
}

static struct promise promise_renew(const struct store_responses *store, const struct store_job *job, uint64_t keep_s,
                                    uint64_t safe_s)
{
    char path[PATH_MAX], text[64];
    const struct promise before = promise_read(path_of(store, job, ".kept", path));
    const struct promise now = promise_follow(before, keep_s, job->wall_s, safe_s);
    if (now.keep_s == 0) {
        (void)unlink(path);
    } else if (now.keep_s != before.keep_s || now.until_s != before.until_s) {
        (void)format_into(text, sizeof(text), "%" PRIu64 " %" PRIu64 "\n", now.keep_s, now.until_s);
        const enum status ignored =
            file_write_atomic(path, bytes_of_text(text), 0600, NULL); /* the next count retries */
        (void)ignored;
    }
    return now;
}

/* ---- deleting */

/* As of the last count of a tenant's files. */
struct allowance {
    uint64_t bytes; /* that may still be written */
    uint64_t keep_s, counted_s;
    bool is_last; /* it was all that was left, and nothing was deleted since */
};

static struct allowance *allowance_of(struct store_responses *store, const struct store_job *job)
{
    struct allowance *allowance = map_get(&store->allowances, bytes_of_text(job->tenant));
    if (allowance == NULL) {
        allowance = mem_new(struct allowance);
        CHECK(map_put(&store->allowances, bytes_of_text(job->tenant), allowance) == STATUS_OK);
    }
    return allowance;
}

static enum status delete_one(struct store_responses *store, struct store_job *job)
{
    char path[PATH_MAX];
    job->keep_s = job->wall_s; /* also one that has expired, but is still on the disk */
    const enum status status = read_section(store, job, SECTION_RESPONSE);
    if (status != STATUS_OK) {
        return status;
    }
    if (unlink(path_of(store, job, job->id, path)) != 0 && errno != ENOENT) {
        return fail(job, "remove", path);
    }
    allowance_of(store, job)->is_last = false;
    buf_clear(&job->data);
    struct json_writer json = json_writer_of(&job->data, JSON_COMPACT);
    json_begin_object(&json, NULL);
    json_add_text(&json, "id", job->id);
    json_add_text(&json, "object", "response");
    json_add_bool(&json, "deleted", true);
    json_end(&json);
    return STATUS_OK;
}

static uint64_t charge_of(uint64_t bytes)
{
    return (bytes + BLOCK_BYTES - 1) / BLOCK_BYTES * BLOCK_BYTES;
}

/* Deletes the tenant's responses that have had their time, and counts the others in job->bytes. */
static enum status trim(const struct store_responses *store, struct store_job *job, uint64_t keep_s)
{
    char path[PATH_MAX];
    const uint64_t safe_s = store_time(store->folder, job->wall_s);
    const struct promise promise = promise_renew(store, job, keep_s, safe_s);
    struct file_names names = file_list(path_of(store, job, "", path));
    errno = names.failure;
    enum status status = errno == 0 || errno == ENOENT ? STATUS_OK : fail(job, "list", path);
    job->bytes = 0;
    for (size_t i = 0; i < names.count; i++) {
        struct stat facts;
        if (!is_id(names.items[i]) || stat(path_of(store, job, names.items[i], path), &facts) != 0) {
            continue;
        }
        const uint64_t written_s = (uint64_t)facts.st_mtime;
        const uint64_t its_keep_s = written_s <= promise.until_s + CLOCK_OFF_S ? promise.keep_s : keep_s;
        if (its_keep_s > 0 && written_s + its_keep_s >= safe_s) {
            job->bytes += charge_of((uint64_t)facts.st_size);
        } else if (unlink(path) != 0 && errno != ENOENT) {
            status = fail(job, "remove", path);
        }
    }
    file_names_free(&names);
    if (keep_s == 0) {
        (void)rmdir(path_of(store, job, "", path)); /* if it is empty */
    }
    return status;
}

static enum status expire(struct store_responses *store, struct store_job *job)
{
    char path[PATH_MAX];
    (void)unlink(path_of(store, job, ".kept", path));
    *allowance_of(store, job) = (struct allowance){0};
    return trim(store, job, job->keep_s);
}

static void forget_allowances(struct store_responses *store)
{
    struct bytes tenant;
    void *allowance;
    for (size_t at = 0; map_next(&store->allowances, &at, &tenant, &allowance);) {
        mem_free(allowance);
    }
    map_free(&store->allowances);
    map_init(&store->allowances, SIZE_MAX);
}

static enum status sweep(struct store_responses *store, struct store_job *job)
{
    struct file_names names = file_list(store->path);
    size_t i = 0;
    while (i < names.count &&
           (strlen(names.items[i]) != STORE_TENANT_BYTES - 1 || strcmp(names.items[i], job->tenant) <= 0)) {
        i++;
    }
    (void)format_into(job->tenant, sizeof(job->tenant), "%s", i < names.count ? names.items[i] : "");
    file_names_free(&names);
    const struct store_rule *rule = store_job_rule(job);
    if (job->tenant[0] == '\0') {
        forget_allowances(store); /* so that removed tenants leave the map, whichever router removed their folders */
        return STATUS_OK;
    }
    return trim(store, job, rule != NULL ? rule->keep_s : 0);
}

/* ---- writing */

static enum status make_room(struct store_responses *store, struct store_job *job, uint64_t bytes)
{
    struct allowance *allowance = allowance_of(store, job);
    uint64_t disk_bytes, free_bytes;
    const bool is_known_full = allowance->is_last && job->wall_s - allowance->counted_s < RECOUNT_S;
    if (allowance->keep_s != job->keep_s || (allowance->bytes < bytes && !is_known_full)) {
        if (trim(store, job, job->keep_s) != STATUS_OK) {
            return job->error.status;
        }
        const uint64_t left = store->tenant_bytes_max - MIN_OF(job->bytes, store->tenant_bytes_max);
        const uint64_t wanted = MAX_OF(bytes, store->tenant_bytes_max / QUOTA_PARTS);
        *allowance = (struct allowance){MIN_OF(left, wanted), job->keep_s, job->wall_s, left <= wanted};
    }
    if (allowance->bytes < bytes) {
        return error_set(&job->error, STATUS_LIMIT,
                         "it has used up its %" PRIu64 " MiB; raise --responses-mib, or shorten its --store-responses",
                         store->tenant_bytes_max >> 20);
    }
    if (process_facts_disk(store->path, &disk_bytes, &free_bytes) && free_bytes < bytes + DISK_BYTES_MIN) {
        return error_set(&job->error, STATUS_IO, "the disk of %s is nearly full", store->path);
    }
    allowance->bytes -= bytes;
    return STATUS_OK;
}

/* A response expires by its file's time, so that must not come from a wrong clock. A right one orders files more finely. */
static bool stamp(int fd, uint64_t wall_s)
{
    struct stat facts;
    const struct timespec times[2] = {{.tv_sec = (time_t)wall_s}, {.tv_sec = (time_t)wall_s}};
    return fstat(fd, &facts) == 0 &&
           (llabs(facts.st_mtime - times[0].tv_sec) < CLOCK_OFF_S || futimens(fd, times) == 0);
}

static enum status save(struct store_responses *store, struct store_job *job)
{
    char path[PATH_MAX], maker[sizeof(MAKER_BEGIN) + MAKER_ID_BYTES + 2];
    struct header header;
    const struct bytes members = bytes_of(job->record.data + 1, job->record.length - 1);
    (void)format_into(maker, sizeof(maker), MAKER_BEGIN "%s\",", job->maker.id);
    const uint64_t response_bytes = strlen(maker) + members.length;
    memcpy(header.magic, MAGIC, sizeof(header.magic));
    memcpy(header.previous, job->other, sizeof(header.previous));
    store_u64le(header.lengths[SECTION_OUTPUT], job->offset);
    store_u64le(header.lengths[SECTION_TURN], job->data.length);
    store_u64le(header.lengths[SECTION_RESPONSE], response_bytes);
    if (file_make_dirs(path_of(store, job, "", path), 0700, &job->error) != STATUS_OK ||
        make_room(store, job, charge_of(sizeof(header) + job->data.length + response_bytes)) != STATUS_OK) {
        return job->error.status;
    }
    const int fd = open(path_of(store, job, job->id, path), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) {
        return fail(job, "create", path);
    }
    const bool is_written = file_write_all(fd, bytes_of(&header, sizeof(header))) &&
                            file_write_all(fd, buf_bytes(&job->data)) && file_write_all(fd, bytes_of_text(maker)) &&
                            file_write_all(fd, members) && stamp(fd, job->wall_s);
    const enum status status = close(fd) == 0 && is_written ? STATUS_OK : fail(job, "write", path);
    if (status != STATUS_OK) {
        (void)unlink(path);
    }
    return status;
}

/* ---- public */

void store_responses_open(struct store_responses *store, const char *folder, uint64_t tenant_bytes_max)
{
    *store = (struct store_responses){
        .folder = mem_strdup(folder), .path = file_join(folder, "responses"), .tenant_bytes_max = tenant_bytes_max};
    map_init(&store->allowances, SIZE_MAX); /* the view's tenants bound it */
}

static enum status do_job(struct store_responses *store, struct store_job *job)
{
    switch (job->op) {
    case STORE_GET_RESPONSE:
        return read_section(store, job, SECTION_RESPONSE);
    case STORE_DELETE_RESPONSE:
        return delete_one(store, job);
    case STORE_SAVE_RESPONSE:
        return save(store, job);
    case STORE_LOAD_RESPONSES:
        return load(store, job);
    case STORE_EXPIRE_RESPONSES:
        return expire(store, job);
    default:
        return sweep(store, job);
    }
}

void store_responses_do(struct store_responses *store, struct store_job *job)
{
    job->status = do_job(store, job);
}

void store_responses_close(struct store_responses *store)
{
    forget_allowances(store);
    mem_free(store->path);
    mem_free(store->folder);
}
