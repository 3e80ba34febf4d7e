/* archive: see archive.h. A file's name is SERIAL-JOURNAL-FIRST, each of a fixed width. A record is a usage_report after its length
 * and its checksum; a file ends at the first damaged one. */
#include "router/shell/archive.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/arena.h"
#include "base/check.h"
#include "base/crypto.h"
#include "base/format.h"
#include "base/hash.h"
#include "base/log.h"
#include "base/mem.h"

#define OWED ".owed"

enum {
    LEDGER_AT = 11,
    LEDGER_DIGITS = 2 * BOOK_ID_BYTES,
    FIRST_AT = LEDGER_AT + LEDGER_DIGITS + 1,
    NAME_LENGTH = FIRST_AT + 20,
    RECORD_HEAD_BYTES = 8,
    FILE_BYTES = 1 << 20,        /* a file grows until it has so many */
    FILE_BYTES_LEAST = 64 << 10, /* a smaller one counts as this, which limits their number */
    FILE_BYTES_MAX = 8 << 20
};

void archive_open(struct archive *archive, const char *state_folder, uint64_t bytes_max)
{
    *archive = (struct archive){.folder = file_join(state_folder, "usage"), .bytes_max = bytes_max, .is_due = true};
    buf_init(&archive->content, FILE_BYTES_MAX + 1);
}

void archive_close(struct archive *archive)
{
    mem_free(archive->folder);
    mem_free(archive->path);
    file_names_free(&archive->names);
    buf_free(&archive->content);
}

/* ---- names */

static bool is_owed(const char *name)
{
    return strcmp(name + NAME_LENGTH, OWED) == 0;
}

static bool read_ledger(const char *name, uint8_t ledger[BOOK_ID_BYTES])
{
    char hex[LEDGER_DIGITS + 1] = "";
    memcpy(hex, name + LEDGER_AT, LEDGER_DIGITS);
    return crypto_unhex(ledger, BOOK_ID_BYTES, hex) == STATUS_OK;
}

static uint64_t first_of(const char *name)
{
    return strtoull(name + FIRST_AT, NULL, 10);
}

/* From the oldest on. */
static struct file_names list_files(const struct archive *archive)
{
    struct file_names names = file_list(archive->folder);
    uint8_t ledger[BOOK_ID_BYTES];
    size_t count = 0;
    for (size_t i = 0; i < names.count; i++) {
        char *name = names.items[i];
        if (strlen(name) >= NAME_LENGTH && read_ledger(name, ledger) && (name[NAME_LENGTH] == '\0' || is_owed(name))) {
            names.items[count++] = name;
        } else {
            mem_free(name);
        }
    }
    names.count = count;
    return names;
}

/* ---- writing */

void archive_encode(struct archive_part *part, const struct book *book, uint64_t last)
{
    struct buf frame;
    buf_free(&part->records);
    *part = (struct archive_part){.first = book->head.archived + 1, .last = last, .is_owed = last > book->head.taken};
    part->first = MAX_OF(part->first, book->head.open - MIN_OF(book->head.open, (uint64_t)BOOK_BATCHES));
    memcpy(part->ledger, book->head.id, BOOK_ID_BYTES);
    buf_init(&part->records, FILE_BYTES_MAX - FILE_BYTES);
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    for (uint64_t number = part->first; number <= last; number++) {
        buf_clear(&frame);
        if (book_has(book, number) && book_report(book, number, "", &frame, &(struct error){0}) == STATUS_OK) {
            buf_append_u32le(&part->records, (uint32_t)frame.length);
            buf_append_u32le(&part->records, hash_crc32c(0, frame.data, frame.length));
            buf_append_bytes(&part->records, buf_bytes(&frame));
        }
    }
    buf_free(&frame);
}

/* Leaves room for one more file. */
static void remove_oldest(const struct archive *archive, const struct file_names *names)
{
    uint64_t bytes = FILE_BYTES;
    for (size_t i = names->count; i-- > 0;) {
        char *path = file_join(archive->folder, names->items[i]);
        struct stat info;
        if (!is_owed(names->items[i]) && stat(path, &info) == 0) {
            bytes += MAX_OF((uint64_t)info.st_size, (uint64_t)FILE_BYTES_LEAST);
            if (bytes > archive->bytes_max) {
                (void)unlink(path);
            }
        }
        mem_free(path);
    }
}

static void begin_file(struct archive *archive, const struct archive_part *part)
{
    struct file_names names = list_files(archive);
    const uint64_t serial = names.count > 0 ? strtoull(names.items[names.count - 1], NULL, 10) + 1 : 1;
    char hex[LEDGER_DIGITS + 1];
    char name[NAME_LENGTH + sizeof(OWED)];
    remove_oldest(archive, &names);
    file_names_free(&names);
    crypto_hex(hex, part->ledger, BOOK_ID_BYTES);
    (void)format_into(name, sizeof(name), "%010" PRIu64 "-%s-%020" PRIu64 "%s", serial, hex, part->first,
                      part->is_owed ? OWED : "");
    mem_free(archive->path);
    archive->path = file_join(archive->folder, name);
    archive->path_bytes = 0;
    memcpy(archive->ledger, part->ledger, BOOK_ID_BYTES);
}

/* Not synced: only a power failure together with a restore could lose it. */
static enum status append(const struct archive *archive, struct bytes records, struct error *error)
{
    enum status status = STATUS_OK;
    const int file = open(archive->path, O_WRONLY | O_CREAT | O_APPEND | O_CLOEXEC, 0600);
    if (file < 0 || !file_write_all(file, records)) {
        status = error_set(error, STATUS_IO, "can't write %s: %s", archive->path, strerror(errno));
        if (archive->path_bytes == 0) {
            (void)unlink(archive->path);
        }
    }
    if (file >= 0) {
        close(file);
    }
    return status;
}

bool archive_write(struct archive *archive, const struct archive_part *part)
{
    struct error error;
    if (part->records.length == 0) {
        return true;
    }
    const bool goes_on = archive->path != NULL && memcmp(archive->ledger, part->ledger, BOOK_ID_BYTES) == 0;
    enum status status = STATUS_OK;
    if (!goes_on || part->is_owed) {
        status = file_make_dirs(archive->folder, 0700, &error);
        begin_file(archive, part);
    }
    if (status == STATUS_OK) {
        status = part->is_owed ? file_write_atomic(archive->path, buf_bytes(&part->records), 0600, &error)
                               : append(archive, buf_bytes(&part->records), &error);
    }
    archive->path_bytes += part->records.length;
    if (status != STATUS_OK || part->is_owed || archive->path_bytes >= FILE_BYTES) {
        mem_free(archive->path);
        archive->path = NULL;
    }
    if (status == STATUS_OK && part->is_owed) {
        archive->is_due = archive->owes = true;
    }
    if (status != STATUS_OK && !archive->is_failing) {
        LOG_W("router", "usage_not_archived", "error=%s", log_quoted(error.text));
    }
    archive->is_failing = status != STATUS_OK;
    return status == STATUS_OK;
}

/* ---- a pass */

bool archive_is_passing(const struct archive *archive)
{
    return archive->is_due || archive->at < archive->names.count;
}

bool archive_awaits(const struct archive *archive, uint8_t ledger[BOOK_ID_BYTES])
{
    return archive->at < archive->names.count && read_ledger(archive->names.items[archive->at], ledger);
}

static void go_to_file(struct archive *archive, size_t at)
{
    archive->at = at;
    archive->offset = 0;
    buf_free(&archive->content);
    buf_init(&archive->content, FILE_BYTES_MAX + 1);
    archive->owes = false;
    for (size_t i = at; i < archive->names.count && !archive->owes; i++) {
        archive->owes = is_owed(archive->names.items[i]);
    }
}

/* The log has all that the file could give it. */
static void leave_file(struct archive *archive)
{
    const char *name = archive->names.items[archive->at];
    if (is_owed(name)) {
        char *path = file_join(archive->folder, name);
        char *delivered = mem_strdup(path);
        delivered[strlen(delivered) - strlen(OWED)] = '\0';
        (void)rename(path, delivered); /* otherwise the next pass asks again */
        mem_free(delivered);
        mem_free(path);
    }
    go_to_file(archive, archive->at + 1);
}

/* Whether the pass need not read the file. A journal that the log may have forgotten must not count a second time. */
static bool is_needless(const struct archive *archive, const struct archive_answer *answer)
{
    const char *name = archive->names.items[archive->at];
    if (is_owed(name)) {
        return false;
    }
    if (answer->number == 0) {
        return !answer->is_exact;
    }
    for (size_t i = archive->at + 1; i < archive->names.count; i++) {
        const char *later = archive->names.items[i];
        if (memcmp(later + LEDGER_AT, name + LEDGER_AT, LEDGER_DIGITS) == 0 && first_of(later) > first_of(name)) {
            return first_of(later) <= answer->number + 1;
        }
    }
    return false;
}

/* False: it is there, but can't be read now. Going on would leave a gap that nothing can fill later. */
static bool read_file(struct archive *archive)
{
    struct error error;
    char *path = file_join(archive->folder, archive->names.items[archive->at]);
    const bool is_read = file_read(path, FILE_BYTES_MAX, &archive->content, &error) == STATUS_OK || !file_exists(path);
    if (!is_read) {
        buf_clear(&archive->content);
        LOG_E("router", "usage_archive_unread", "error=%s remedy=%s", log_quoted(error.text),
              log_quoted("make the file readable, or remove it to go on without its usage"));
    }
    mem_free(path);
    return is_read;
}

/* Of the record at the offset; empty: there is no sound one. */
static struct bytes next_frame(const struct archive *archive)
{
    const size_t left = archive->content.length - archive->offset;
    if (left < RECORD_HEAD_BYTES) {
        return (struct bytes){0};
    }
    const uint8_t *record = archive->content.data + archive->offset;
    const struct bytes frame = bytes_of(record + RECORD_HEAD_BYTES, load_u32le(record));
    const bool is_sound =
        frame.length <= left - RECORD_HEAD_BYTES && hash_crc32c(0, frame.data, frame.length) == load_u32le(record + 4);
    return is_sound ? frame : (struct bytes){0};
}

/* Appends the file's first batch after `number`. False: it has none. */
static bool report_after(struct archive *archive, uint64_t number, const char *router, struct buf *out)
{
    struct bytes frame;
    bool is_found = false;
    while (!is_found && (frame = next_frame(archive)).length > 0) {
        struct arena arena;
        struct proto_message message;
        struct proto_usage_report *report = &message.any.usage_report;
        arena_init(&arena, FILE_BYTES_MAX);
        if (proto_decode(frame, &arena, &message, &(struct error){0}) == STATUS_OK &&
            message.opcode == PROTO_USAGE_REPORT && report->number > number) {
            report->router = bytes_of_text(router);
            /* Only a gap that is known is declared: after a restore, the log may have less than it has said. */
            report->oldest = report->number > number + 1 ? report->number : 1;
            is_found = proto_encode(out, PROTO_USAGE_REPORT, report, &(struct error){0}) == STATUS_OK;
        }
        archive->offset += is_found ? 0 : RECORD_HEAD_BYTES + frame.length;
        arena_free(&arena);
    }
    return is_found;
}

void archive_step(struct archive *archive, const struct archive_answer *answer, const char *router, struct buf *out)
{
    uint8_t ledger[BOOK_ID_BYTES];
    if (archive->is_due) {
        file_names_free(&archive->names);
        archive->names = list_files(archive);
        archive->is_due = archive->names.failure != 0 && file_is_dir(archive->folder);
        go_to_file(archive, 0);
    }
    for (; !archive->is_due && archive_awaits(archive, ledger); leave_file(archive)) {
        if (memcmp(ledger, answer->ledger, BOOK_ID_BYTES) != 0) {
            const struct proto_usage_report question = {.ledger = bytes_of(ledger, BOOK_ID_BYTES),
                                                        .router = bytes_of_text(router)};
            CHECK(proto_encode(out, PROTO_USAGE_REPORT, &question, &(struct error){0}) == STATUS_OK);
            return;
        }
        if (is_needless(archive, answer)) {
            continue;
        }
        if ((archive->content.length == 0 && !read_file(archive)) ||
            report_after(archive, answer->number, router, out)) {
            return;
        }
    }
}
