/* store_responses: see store_responses.h. */
#include "router/shell/store_responses.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <limits.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/array.h"
#include "base/check.h"
#include "base/file.h"
#include "base/format.h"
#include "base/json/writer.h"
#include "base/metrics/process_facts.h"
#include "router/shell/store_space.h"

#define MAGIC "shoal-r1"

enum {
    QUOTA_PARTS = 16,
    BLOCK_BYTES = 4096,
    CLOCK_OFF_S = 600,
    SWEEP_GRACE_S = 60 /* another router may know a tenant's setting first */
};
enum section { SECTION_OUTPUT, SECTION_TURN, SECTION_RESPONSE, SECTIONS };

/* After it come the turn, which begins with the output, and the response. */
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

static enum status read_open(struct store_job *job, int fd, enum section section)
{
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
    if (section != SECTION_RESPONSE && job->data.length + length > job->bytes) {
        return error_set(&job->error, STATUS_FULL, "it exceeds the router's --body-mib-max, which is %" PRIu64,
                         job->bytes >> 20);
    }
    if ((section == SECTION_RESPONSE && lseek(fd, (off_t)turn, SEEK_CUR) < 0) ||
        file_read_all(fd, buf_reserve(&job->data, length), length) != (int64_t)length) {
        return STATUS_IO;
    }
    job->data.length += length;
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

/* ---- deleting */

static enum status delete_one(const struct store_responses *store, struct store_job *job)
{
    char path[PATH_MAX];
    struct json_writer json = json_writer_of(&job->data, JSON_COMPACT);
    errno = ENOENT;
    if (!is_id(job->id) || unlink(path_of(store, job, job->id, path)) != 0) {
        return errno == ENOENT ? error_set(&job->error, STATUS_NOT_FOUND, "%s", job->id) : fail(job, "remove", path);
    }
    json_begin_object(&json, NULL);
    json_add_text(&json, "id", job->id);
    json_add_text(&json, "object", "response");
    json_add_bool(&json, "deleted", true);
    json_end(&json);
    return STATUS_OK;
}

/* What a file counts for. The minimum bounds their number. */
static uint64_t charge_of(const struct store_responses *store, uint64_t bytes)
{
    return MAX_OF((bytes + BLOCK_BYTES - 1) / BLOCK_BYTES * BLOCK_BYTES,
                  store->tenant_bytes_max / TENANT_RESPONSES_MAX + 1);
}

struct entry {
    uint64_t written_ns; /* first, for array_compare_u64 */
    uint64_t bytes;
    const char *id;
};

/* Deletes the tenant's expired responses, and the oldest beyond `bytes_max`, which it counts in job->bytes. */
static enum status trim(const struct store_responses *store, struct store_job *job, uint64_t keep_s, uint64_t bytes_max)
{
    char path[PATH_MAX];
    struct file_names names = file_list(path_of(store, job, "", path));
    errno = names.failure;
    enum status status = errno == 0 || errno == ENOENT ? STATUS_OK : fail(job, "list", path);
    struct entry *entries = mem_new_array(struct entry, names.count + 1);
    uint64_t count = 0, bytes = 0;
    for (size_t i = 0; i < names.count; i++) {
        struct stat facts;
        if (is_id(names.items[i]) && stat(path_of(store, job, names.items[i], path), &facts) == 0) {
            entries[count] =
                (struct entry){(uint64_t)facts.st_mtim.tv_sec * 1000000000 + (uint64_t)facts.st_mtim.tv_nsec,
                               charge_of(store, (uint64_t)facts.st_size), names.items[i]};
            bytes += entries[count++].bytes;
        }
    }
    qsort(entries, count, sizeof(*entries), array_compare_u64);
    for (size_t i = 0; i < count; i++) {
        const bool has_expired = keep_s != UINT64_MAX && entries[i].written_ns / 1000000000 + keep_s < job->wall_s;
        if (!has_expired && bytes <= bytes_max) {
            break;
        }
        if (unlink(path_of(store, job, entries[i].id, path)) != 0 && errno != ENOENT) {
            status = fail(job, "remove", path);
        }
        bytes -= entries[i].bytes;
        job->bytes += !has_expired;
    }
    mem_free(entries);
    file_names_free(&names);
    return status;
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
    const enum status status = trim(store, job, SWEEP_GRACE_S + (rule != NULL ? rule->keep_s : 0), UINT64_MAX);
    if (rule == NULL) {
        char path[PATH_MAX];
        (void)rmdir(path_of(store, job, "", path)); /* if it is empty */
    }
    return status;
}

/* ---- writing */

static enum status make_room(struct store_responses *store, struct store_job *job, uint64_t bytes)
{
    uint64_t *allowance = map_get(&store->allowances, bytes_of_text(job->tenant)), disk_bytes, free_bytes;
    if (bytes > store->tenant_bytes_max) {
        return error_set(&job->error, STATUS_LIMIT, "a response with its input exceeds --responses-mib");
    }
    if (allowance == NULL) {
        allowance = mem_new(uint64_t);
        CHECK(map_put(&store->allowances, bytes_of_text(job->tenant), allowance) == STATUS_OK);
    }
    if (*allowance < bytes) {
        const uint64_t wanted = MAX_OF(bytes, store->tenant_bytes_max / QUOTA_PARTS);
        if (trim(store, job, UINT64_MAX, store->tenant_bytes_max - wanted) != STATUS_OK) {
            return job->error.status;
        }
        *allowance = wanted;
    }
    if (process_facts_disk(store->path, &disk_bytes, &free_bytes) && free_bytes < bytes + DISK_BYTES_MIN) {
        return error_set(&job->error, STATUS_LIMIT, "the disk of %s is nearly full", store->path);
    }
    *allowance -= bytes;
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
    char path[PATH_MAX];
    struct header header;
    memcpy(header.magic, MAGIC, sizeof(header.magic));
    memcpy(header.previous, job->other, sizeof(header.previous));
    store_u64le(header.lengths[SECTION_OUTPUT], job->offset);
    store_u64le(header.lengths[SECTION_TURN], job->data.length);
    store_u64le(header.lengths[SECTION_RESPONSE], job->record.length);
    if (file_make_dirs(path_of(store, job, "", path), 0700, &job->error) != STATUS_OK ||
        make_room(store, job, charge_of(store, sizeof(header) + job->data.length + job->record.length)) != STATUS_OK) {
        return STATUS_IO;
    }
    const int fd = open(path_of(store, job, job->id, path), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600);
    if (fd < 0) {
        return fail(job, "create", path);
    }
    const bool is_written = file_write_all(fd, bytes_of(&header, sizeof(header))) &&
                            file_write_all(fd, buf_bytes(&job->data)) && file_write_all(fd, buf_bytes(&job->record)) &&
                            stamp(fd, job->wall_s);
    const enum status status = close(fd) == 0 && is_written ? STATUS_OK : fail(job, "write", path);
    if (status != STATUS_OK) {
        (void)unlink(path);
    }
    return status;
}

/* ---- public */

void store_responses_open(struct store_responses *store, const char *folder, uint64_t tenant_bytes_max)
{
    *store = (struct store_responses){.path = file_join(folder, "responses"), .tenant_bytes_max = tenant_bytes_max};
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
        return trim(store, job, job->keep_s, job->keep_s > 0 ? UINT64_MAX : 0);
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
}
