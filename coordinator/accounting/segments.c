/* coordinator/accounting/segments.c: see segments.h. Files are opened for each access: most are not touched for years. */
#include "coordinator/accounting/segments.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/mem.h"

enum { NAME_BYTES = 32 };

/* ---- files ------------------------------------------------------------------------------------------------------- */

static char *path_of(const struct segments *segments, uint64_t number)
{
    char name[NAME_BYTES];
    snprintf(name, sizeof(name), "usage-%04llu", (unsigned long long)number);
    return file_join(segments->folder, name);
}

static int open_file(const struct segments *segments, uint64_t number, int flags)
{
    char *path = path_of(segments, number);
    const int fd = open(path, flags | O_CLOEXEC, 0600);
    mem_free(path);
    return fd;
}

static enum status complain(const struct segments *segments, uint64_t number, enum status status, const char *what,
                            struct error *error)
{
    char *path = path_of(segments, number);
    status = error_set(error, status, "%s: %s", path, what);
    mem_free(path);
    return status;
}

/* Appends what the file has there, at most `length` bytes. */
static void read_at(const struct segments *segments, uint64_t number, uint64_t offset, size_t length, struct buf *out)
{
    const int fd = open_file(segments, number, O_RDONLY);
    uint8_t *to = fd >= 0 ? buf_reserve(out, length) : NULL;
    for (ssize_t got = 1; to != NULL && got > 0 && length > 0;) {
        got = pread(fd, to, length, (off_t)offset);
        if (got > 0) {
            to += got;
            offset += (uint64_t)got;
            length -= (size_t)got;
            out->length += (size_t)got;
        }
    }
    if (fd >= 0) {
        close(fd);
    }
}

static enum status write_at(const struct segments *segments, uint64_t number, uint64_t offset, struct bytes data,
                            struct error *error)
{
    const int fd = open_file(segments, number, O_WRONLY | O_CREAT);
    size_t done = 0;
    while (fd >= 0 && done < data.length) {
        const ssize_t wrote = pwrite(fd, data.data + done, data.length - done, (off_t)(offset + done));
        if (wrote <= 0) {
            break;
        }
        done += (size_t)wrote;
    }
    const int reason = errno;
    if (fd >= 0) { /* start the writeback now, so that the snapshot need not wait for it */
        (void)sync_file_range(fd, (off_t)offset, (off_t)done, SYNC_FILE_RANGE_WRITE);
        close(fd);
    }
    return done == data.length ? STATUS_OK : complain(segments, number, STATUS_IO, strerror(reason), error);
}

enum status segments_open(struct segments *segments, const char *folder, struct error *error)
{
    *segments = (struct segments){.folder = mem_strdup(folder)};
    segments->list = mem_new_array(struct segments_one, FSM_SEGMENTS_MAX);
    return file_make_dirs(folder, 0700, error);
}

static void drop_waiting(struct segments *segments)
{
    while (segments->waiting != NULL) {
        struct segments_piece *piece = segments->waiting;
        segments->waiting = piece->next;
        buf_free(&piece->bytes);
        mem_free(piece);
    }
    segments->waiting_bytes = 0;
}

void segments_close(struct segments *segments)
{
    drop_waiting(segments);
    mem_free(segments->list);
    mem_free(segments->folder);
    *segments = (struct segments){0};
}

/* ---- what the log closes ----------------------------------------------------------------------------------------- */

void segments_follow(struct segments *segments, const struct fsm *fsm)
{
    drop_waiting(segments); /* other coordinators can supply these bytes */
    memset(segments->list, 0, FSM_SEGMENTS_MAX * sizeof(*segments->list));
    segments->first_unchecked = 0;
    for (size_t i = 0; i < fsm->segments_count; i++) {
        struct stat file;
        const int fd = open_file(segments, i + 1, O_WRONLY);
        if (fd >= 0 && fstat(fd, &file) == 0 && (uint64_t)file.st_size > fsm->segments[i].bytes &&
            ftruncate(fd, (off_t)fsm->segments[i].bytes) != 0) {
            segments->list[i].is_unsynced = true; /* excess bytes are never read, and get overwritten */
        }
        if (fd >= 0) {
            close(fd);
        }
    }
}

enum status segments_flush(struct segments *segments, struct error *error)
{
    while (segments->waiting != NULL) {
        struct segments_piece *piece = segments->waiting;
        const enum status status = write_at(segments, piece->number, piece->offset, buf_bytes(&piece->bytes), error);
        if (status != STATUS_OK) {
            return status;
        }
        segments->list[piece->number - 1].is_unsynced = true;
        segments->waiting_bytes -= piece->bytes.length;
        segments->waiting = piece->next;
        buf_free(&piece->bytes);
        mem_free(piece);
    }
    return STATUS_OK;
}

enum status segments_take(struct segments *segments, struct fsm *fsm, struct error *error)
{
    if (fsm->closed.bytes.length == 0) {
        return STATUS_OK;
    }
    struct segments_piece *piece = mem_alloc(sizeof(*piece)), **end = &segments->waiting;
    *piece =
        (struct segments_piece){.number = fsm->closed.number, .offset = fsm->closed.offset, .bytes = fsm->closed.bytes};
    fsm->closed.bytes = (struct buf){0};
    while (*end != NULL) {
        end = &(*end)->next;
    }
    *end = piece;
    segments->waiting_bytes += piece->bytes.length;
    segments->first_unchecked = MIN_OF(segments->first_unchecked, (size_t)piece->number - 1);
    const enum status status = segments_flush(segments, error);
    return status != STATUS_OK && segments->waiting_bytes > SEGMENTS_WAITING_MAX ? STATUS_LIMIT : status;
}

enum status segments_sync(struct segments *segments, struct error *error)
{
    enum status status = segments_flush(segments, error);
    bool synced = false;
    for (size_t i = 0; i < FSM_SEGMENTS_MAX && status == STATUS_OK; i++) {
        if (!segments->list[i].is_unsynced) {
            continue;
        }
        const int fd = open_file(segments, i + 1, O_WRONLY);
        if (fd < 0 || fdatasync(fd) != 0) {
            status = complain(segments, i + 1, STATUS_IO, strerror(errno), error);
        } else {
            segments->list[i].is_unsynced = false;
            synced = true;
        }
        if (fd >= 0) {
            close(fd);
        }
    }
    const int folder = synced ? open(segments->folder, O_RDONLY | O_DIRECTORY | O_CLOEXEC) : -1;
    if (folder >= 0) { /* the file may be new */
        (void)fsync(folder);
        close(folder);
    }
    return status;
}

/* ---- what is right ----------------------------------------------------------------------------------------------- */

/* Verifies a file's next blocks, reading several small ones at once. False: no valid block follows. */
static bool check_blocks(struct segments_one *one, uint64_t bytes, struct bytes data)
{
    const uint64_t end = one->is_foreign ? one->fetched : bytes;
    struct usage_block block;
    bool any = false;
    while (one->checked < end && usage_block_check(data, &block) == STATUS_OK && block.bytes <= end - one->checked) {
        usage_block_chain(one->hash, &block);
        one->checked += block.bytes;
        one->fetched = MAX_OF(one->fetched, one->checked);
        data = bytes_of(data.data + block.bytes, data.length - block.bytes);
        any = true;
    }
    return any;
}

/* Reports where fetching continues: after the bytes fetched so far, or at the block's start if a whole fetched block is
 * still invalid. */
static enum status tell_gap(struct segments *segments, uint64_t number, uint64_t bytes, struct segments_gap *gap,
                            struct error *error)
{
    struct segments_one *one = &segments->list[number - 1];
    const char *what = one->is_foreign ? "differs from the other coordinators' copy" : "missing or damaged";
    if (one->fetched >= bytes || one->fetched - one->checked >= USAGE_BLOCK_BYTES_MAX) {
        one->fetched = one->checked;
    }
    *gap = (struct segments_gap){.number = number, .offset = one->fetched};
    *error = (struct error){0};
    if (!one->is_complained) {
        char text[96];
        snprintf(text, sizeof(text), "%s, from byte %llu on", what, (unsigned long long)one->checked);
        one->is_complained = true;
        return complain(segments, number, STATUS_NOT_FOUND, text, error);
    }
    return STATUS_NOT_FOUND;
}

static void forget_checked(struct segments_one *one, bool is_foreign)
{
    *one = (struct segments_one){.is_foreign = is_foreign, .is_unsynced = one->is_unsynced};
}

/* Verifies a file until more than `offset` of its bytes are right, or all. False: what follows is missing or damaged. */
static bool check_file(struct segments *segments, const struct fsm *fsm, uint64_t number, uint64_t offset)
{
    const struct fsm_segment *segment = &fsm->segments[number - 1];
    struct segments_one *one = &segments->list[number - 1];
    struct buf room;
    bool is_right = true;
    buf_init(&room, USAGE_BLOCK_BYTES_MAX);
    while (is_right && one->checked <= offset && one->checked < segment->bytes) {
        buf_clear(&room);
        read_at(segments, number, one->checked, USAGE_BLOCK_BYTES_MAX, &room);
        is_right = check_blocks(one, segment->bytes, buf_bytes(&room));
        segments->verified_bytes += room.length;
    }
    buf_free(&room);
    if (one->checked < segment->bytes) {
        return is_right;
    }
    if (memcmp(one->hash, segment->hash, sizeof(one->hash)) != 0) { /* valid blocks, but of another file */
        forget_checked(one, true);
        return false;
    }
    one->is_complained = one->is_foreign = false;
    return true;
}

enum status segments_check(struct segments *segments, const struct fsm *fsm, size_t bytes_max, struct segments_gap *gap,
                           struct error *error)
{
    const uint64_t before = segments->verified_bytes;
    while (segments->first_unchecked < fsm->segments_count && segments->verified_bytes - before < bytes_max) {
        const size_t at = segments->first_unchecked;
        if (!check_file(segments, fsm, at + 1, segments->list[at].checked)) {
            return tell_gap(segments, at + 1, fsm->segments[at].bytes, gap, error);
        }
        segments->first_unchecked += segments->list[at].checked >= fsm->segments[at].bytes;
    }
    return STATUS_OK;
}

bool segments_are_checked(const struct segments *segments, const struct fsm *fsm)
{
    return segments->first_unchecked >= fsm->segments_count;
}

uint64_t segments_give_up(const struct segments *segments, struct fsm *fsm, uint64_t number)
{
    const struct segments_one *right = &segments->list[number - 1];
    struct fsm_segment *segment = &fsm->segments[number - 1];
    const uint64_t lost_bytes = segment->bytes - right->checked;
    segment->bytes = right->checked;
    memcpy(segment->hash, right->hash, sizeof(segment->hash));
    return lost_bytes;
}

enum status segments_part(const struct segments *segments, uint64_t number, uint64_t offset, struct buf *out)
{
    if (number == 0 || number > FSM_SEGMENTS_MAX || offset >= segments->list[number - 1].checked) {
        return STATUS_NOT_FOUND;
    }
    const uint64_t length = MIN_OF(segments->list[number - 1].checked - offset, (uint64_t)SEGMENTS_PART_BYTES);
    read_at(segments, number, offset, (size_t)length, out);
    return out->length > 0 ? STATUS_OK : STATUS_NOT_FOUND;
}

enum status segments_put(struct segments *segments, const struct fsm *fsm, uint64_t number, uint64_t offset,
                         struct bytes data, struct error *error)
{
    struct segments_one *one = number > 0 && number <= fsm->segments_count ? &segments->list[number - 1] : NULL;
    if (one == NULL || offset != one->fetched || data.length == 0 ||
        data.length > fsm->segments[number - 1].bytes - offset) {
        return error_set(error, STATUS_INVALID, "an unrequested part of a usage file");
    }
    const enum status status = write_at(segments, number, offset, data, error);
    one->fetched += status == STATUS_OK ? data.length : 0;
    return status;
}

bool segments_has_block(const struct segments *segments, uint64_t number, uint64_t offset)
{
    struct buf head;
    struct usage_block block;
    buf_init(&head, USAGE_BLOCK_HEAD_BYTES);
    read_at(segments, number, offset, USAGE_BLOCK_HEAD_BYTES, &head);
    const bool has = usage_block_head(buf_bytes(&head), &block) == STATUS_OK;
    buf_free(&head);
    return has;
}

enum status segments_block(struct segments *segments, const struct fsm *fsm, uint64_t number, uint64_t offset,
                           uint64_t from_hour, uint64_t until_hour, struct buf *out, struct usage_block *block,
                           struct error *error)
{
    if (!check_file(segments, fsm, number, offset)) {
        return complain(segments, number, STATUS_NOT_FOUND, "missing or damaged", error);
    }
    const size_t start = out->length;
    read_at(segments, number, offset, USAGE_BLOCK_HEAD_BYTES, out);
    enum status status = STATUS_CORRUPT;
    if (out->length - start == USAGE_BLOCK_HEAD_BYTES) {
        status = usage_block_head(bytes_of(out->data + start, out->length - start), block);
    }
    if (status == STATUS_OK && block->last_hour >= from_hour && block->first_hour < until_hour) {
        read_at(segments, number, offset + USAGE_BLOCK_HEAD_BYTES, block->bytes - USAGE_BLOCK_HEAD_BYTES, out);
        status = usage_block_check(bytes_of(out->data + start, out->length - start), block);
    }
    if (status != STATUS_OK) { /* it was right once: segments_check finds what it lacks */
        forget_checked(&segments->list[number - 1], false);
        segments->first_unchecked = MIN_OF(segments->first_unchecked, (size_t)number - 1);
        return complain(segments, number, STATUS_CORRUPT, "damaged", error);
    }
    return STATUS_OK;
}
