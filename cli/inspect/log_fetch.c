/* cli/inspect/log_fetch.c: see log_fetch.h. */
#include "cli/inspect/log_fetch.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/mman.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/log_tail.h"
#include "base/mem.h"
#include "base/os/terminal.h"
#include "cli/client/operator_dir.h"
#include "cli/inspect/log_merge.h"

enum { PAUSE_MS = 250, PAUSES_PER_FIND = 8, QUESTION_BYTES_MAX = 4096 };

struct source {
    enum proto_member_role role;
    char member[65];
    bool is_engine, is_mid_line;
    int fd;
    uint64_t log, at;    /* as in log_part */
    enum status problem; /* that was said last */
};

struct log_fetch {
    struct operator_channel *channel;
    uint64_t timeout_ms, pauses;
    struct log_files *files;
    struct source sources[LOG_FILES_MAX]; /* of these */
};

enum status log_fetch_open(const char *dir, uint64_t timeout_ms, struct log_files *files, struct log_fetch **out,
                           struct error *error)
{
    *out = mem_new(struct log_fetch);
    (*out)->timeout_ms = timeout_ms;
    (*out)->files = files;
    (void)file_raise_open_max();
    return operator_open_dir(dir, &(*out)->channel, error);
}

void log_fetch_close(struct log_fetch *fetch)
{
    for (size_t i = 0; fetch != NULL && i < fetch->files->count; i++) {
        close(fetch->sources[i].fd);
    }
    if (fetch != NULL && fetch->channel != NULL) {
        operator_close(fetch->channel);
    }
    mem_free(fetch);
}

/* `replica`: empty for the member's own log. `stage`: -1 unless it has several. */
static void add(struct log_fetch *fetch, const char *wanted, enum proto_member_role role, struct bytes member,
                struct bytes replica, int stage)
{
    struct log_files *files = fetch->files;
    struct source source = {.role = role, .is_engine = replica.length > 0};
    struct log_file file;
    char path[32];
    const size_t length = strlen(bytes_to_text(file.name, sizeof(file.name), source.is_engine ? replica : member));
    if (stage >= 0) {
        snprintf(file.name + length, sizeof(file.name) - length, ".s%d", stage);
    }
    bool is_new = member.length > 0 && log_files_is_meant(file.name, wanted) && (source.is_engine || !files->previous);
    for (size_t i = 0; is_new && i < files->count; i++) {
        is_new = strcmp(files->list[i].name, file.name) != 0 || fetch->sources[i].role != role ||
                 !bytes_is(member, fetch->sources[i].member);
    }
    if (!is_new || files->count == LOG_FILES_MAX || (source.fd = memfd_create("shoal-log", MFD_CLOEXEC)) < 0) {
        files->omitted += is_new;
        return;
    }
    (void)bytes_to_text(source.member, sizeof(source.member), member);
    snprintf(path, sizeof(path), "/proc/self/fd/%d", source.fd);
    file.path = mem_strdup(path);
    fetch->sources[files->count] = source;
    files->list[files->count++] = file;
}

static void add_rows(struct log_fetch *fetch, const char *name, const struct proto_status *status)
{
    for (size_t i = 0, head = 0; i < status->rows_count; i++) {
        const struct proto_status_row *row = &status->rows[i];
        head = bytes_is(row->role, "stage") ? head : i;
        if (head != i) {
            add(fetch, name, PROTO_MEMBER_NODE, row->node, status->rows[head].name, (int)(i - head - 1));
        } else if (!bytes_is(row->role, "replica")) {
            const enum proto_member_role role = bytes_is(row->role, "node")     ? PROTO_MEMBER_NODE
                                                : bytes_is(row->role, "router") ? PROTO_MEMBER_ROUTER
                                                                                : PROTO_MEMBER_COORDINATOR;
            add(fetch, name, role, row->name, (struct bytes){0}, -1);
        } else if (i + 1 == status->rows_count || !bytes_is(row[1].role, "stage")) {
            add(fetch, name, PROTO_MEMBER_NODE, row->node, row->name, -1);
        }
    }
    for (size_t i = 0; i < status->routers_count; i++) { /* a new leader has not heard them all */
        add(fetch, name, PROTO_MEMBER_ROUTER, status->routers[i].name, (struct bytes){0}, -1);
    }
}

static enum status add_last_place(struct log_fetch *fetch, const char *name, struct error *error)
{
    const struct proto_events_ask ask = {.about = bytes_of_text(name), .count = UINT32_MAX};
    const struct proto_events *found;
    if (OPERATOR_ASK(fetch->channel, &ask, fetch->timeout_ms, &found, error) != STATUS_OK || found->is_unknown) {
        return STATUS_OK; /* the caller lists the names that there are */
    }
    for (size_t i = found->events_count; i-- > 0 && fetch->files->count == 0;) {
        const struct proto_event *event = &found->events[i];
        for (size_t stage = 0; event->replica.length > 0 && stage < event->nodes_count; stage++) {
            add(fetch, name, PROTO_MEMBER_NODE, event->nodes[stage].name, event->replica,
                event->nodes_count > 1 ? (int)stage : -1);
        }
    }
    return fetch->files->count > 0 || fetch->files->previous
               ? STATUS_OK
               : error_set(error, STATUS_NOT_FOUND, "%s has no process, and so no log: see `shoal events %s`", name,
                           name);
}

enum status log_fetch_find(struct log_fetch *fetch, const char *name, struct error *error)
{
    const struct proto_status *answer;
    const enum status status = operator_status(fetch->channel, fetch->timeout_ms, &answer, error);
    const struct members *members = operator_members(fetch->channel);
    if (status == STATUS_UNREACHABLE && fetch->files->count == 0) {
        (void)error_set(error, status, "no leader responded, so only the coordinators' logs can be fetched");
        for (size_t i = 0; i < members->count; i++) {
            if (members->list[i].role == MEMBER_COORDINATOR) {
                add(fetch, name, PROTO_MEMBER_COORDINATOR, bytes_of_text(members->list[i].name), (struct bytes){0}, -1);
            }
        }
        if (fetch->files->count > 0) {
            terminal_say("shoal logs", error->text);
            return STATUS_OK;
        }
    }
    if (status != STATUS_OK) {
        return status;
    }
    add_rows(fetch, name, answer);
    return fetch->files->count == 0 && name != NULL ? add_last_place(fetch, name, error) : STATUS_OK;
}

static enum status ask_part(struct log_fetch *fetch, const struct source *source, const struct proto_log_ask *ask,
                            struct proto_message *out, struct error *error)
{
    struct buf question;
    struct arena arena;
    struct bytes answer;
    buf_init(&question, QUESTION_BYTES_MAX);
    arena_init(&arena, QUESTION_BYTES_MAX);
    enum status status = proto_encode(&question, PROTO_LOG_ASK, ask, error);
    const struct proto_relay_ask relay = {
        .role = source->role, .name = bytes_of_text(source->member), .question = buf_bytes(&question)};
    if (status == STATUS_OK &&
        (status = operator_relay(fetch->channel, &relay, fetch->timeout_ms, &answer, error)) == STATUS_OK &&
        (status = proto_decode(answer, &arena, out, error)) == STATUS_OK && out->opcode != PROTO_LOG_PART) {
        status = error_set(error, STATUS_INVALID, "%s sent something other than a log", source->member);
    }
    arena_free(&arena);
    buf_free(&question);
    return status;
}

/* After a gap, the copy goes on with the next whole line. */
static bool append(struct source *source, const struct proto_log_part *part, bool has_gap)
{
    const uint8_t *end =
        has_gap && part->at > 0 && part->data.length > 0 ? memchr(part->data.data, '\n', part->data.length) : NULL;
    const struct bytes data =
        end != NULL ? bytes_of(end + 1, part->data.length - (size_t)(end + 1 - part->data.data)) : part->data;
    const bool ends_line = has_gap && source->is_mid_line;
    source->is_mid_line = data.length > 0 ? data.data[data.length - 1] != '\n' : source->is_mid_line && !has_gap;
    source->log = part->log;
    source->at = part->at + part->data.length;
    return file_write_all(source->fd, bytes_of("\n", ends_line)) && file_write_all(source->fd, data);
}

/* Up to where the log ended at first: it may grow faster than it is read. */
static enum status read_one(struct log_fetch *fetch, size_t position, uint64_t last_bytes, struct error *error)
{
    struct source *source = &fetch->sources[position];
    const char *name = fetch->files->list[position].name;
    for (uint64_t end = UINT64_MAX; source->at < end; last_bytes = LOG_TAIL_BYTES) {
        struct proto_message answer;
        const struct proto_log_part *part = &answer.any.log_part;
        const struct proto_log_ask ask = {bytes_of_text(source->is_engine ? name : ""), fetch->files->previous,
                                          source->log, source->at, last_bytes};
        const enum status status = ask_part(fetch, source, &ask, &answer, error);
        if (status != STATUS_OK) {
            return status;
        }
        const bool has_gap = part->log != source->log || part->at != source->at;
        if (has_gap && part->at > 0 && last_bytes == LOG_TAIL_BYTES) {
            fprintf(stderr, "shoal logs: lines of %s are left out, since only its last MiB can be fetched\n", name);
        }
        if (!append(source, part, has_gap)) {
            return error_set_errno(error, STATUS_IO, errno, "can't keep a copy of the log of %s", name);
        }
        end = part->data.length > 0 ? MIN_OF(end, part->end) : 0;
    }
    return STATUS_OK;
}

enum status log_fetch_read(struct log_fetch *fetch, uint64_t lines_max, bool waits, struct error *error)
{
    const uint64_t last_bytes =
        lines_max < LOG_TAIL_BYTES / LOG_PIECE_MAX ? (lines_max + 1) * LOG_PIECE_MAX : LOG_TAIL_BYTES;
    bool goes_on = waits;
    for (size_t i = 0; i < fetch->files->count; i++) {
        const enum status status = read_one(fetch, i, last_bytes, error);
        goes_on |= status == STATUS_OK;
        if (status == STATUS_DENIED || (!goes_on && i + 1 == fetch->files->count)) {
            return status;
        }
        if (status != STATUS_OK && status != fetch->sources[i].problem) {
            terminal_clean_line(error->text);
            terminal_say("shoal logs", error->text);
        }
        fetch->sources[i].problem = status;
    }
    return STATUS_OK;
}

enum status log_fetch_more(struct log_fetch *fetch, const char *name, struct error *error)
{
    for (size_t i = 0; i < fetch->files->count; i++) { /* frees what has been printed: all but an unfinished line */
        const int fd = fetch->sources[i].fd;
        (void)fallocate(fd, FALLOC_FL_PUNCH_HOLE | FALLOC_FL_KEEP_SIZE, 0, lseek(fd, 0, SEEK_END) - LOG_PIECE_MAX);
    }
    operator_rest(fetch->channel, PAUSE_MS);
    if (++fetch->pauses % PAUSES_PER_FIND == 0 && log_fetch_find(fetch, name, error) == STATUS_DENIED) {
        return STATUS_DENIED;
    }
    return log_fetch_read(fetch, UINT64_MAX, true, error);
}
