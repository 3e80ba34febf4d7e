/* cli/inspect/log_merge.c: see log_merge.h. */
#include "cli/inspect/log_merge.h"

#include <string.h>
#include <sys/stat.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/utc.h"

enum { BLOCK_BYTES = 64 << 10 };

/* From its beginning, instead of what was open. */
static bool open_reader(struct log_reader *reader)
{
    struct stat info;
    FILE *file = fopen(reader->path, "re");
    if (file == NULL) {
        return false;
    }
    if (fstat(fileno(file), &info) != 0) {
        (void)fclose(file);
        return false;
    }
    if (reader->file != NULL) {
        (void)fclose(reader->file);
    }
    reader->file = file;
    reader->inode = info.st_ino;
    reader->waits = false;
    reader->ends_line = true;
    return true;
}

/* Leaves the file at the beginning of the last so many lines; returns how many there are of them. */
static uint64_t seek_last_lines(FILE *file, uint64_t lines_max)
{
    static char block[BLOCK_BYTES];
    uint64_t found = 0;
    if (fseeko(file, 0, SEEK_END) != 0 || lines_max == 0) {
        return 0;
    }
    const off_t size = ftello(file);
    for (off_t end = size; end > 0;) {
        const off_t begin = end > BLOCK_BYTES ? end - BLOCK_BYTES : 0;
        if (fseeko(file, begin, SEEK_SET) != 0 ||
            fread(block, 1, (size_t)(end - begin), file) != (size_t)(end - begin)) {
            break;
        }
        for (off_t at = end; at > begin; at--) {
            const bool is_last = at == size; /* what ends the last line begins none */
            if (block[at - 1 - begin] == '\n' && !is_last && ++found == lines_max) {
                (void)fseeko(file, at, SEEK_SET);
                return found;
            }
        }
        end = begin;
    }
    (void)fseeko(file, 0, SEEK_SET);
    return size > 0 ? found + 1 : 0;
}

static bool read_piece(struct log_reader *reader, bool only_whole);

/* Returns how many lines are left. Those without a time may be much younger than the line before them, so they stay. */
static uint64_t seek_since(struct log_reader *reader, uint64_t since_s)
{
    char since[UTC_BYTES];
    const size_t length = strlen(utc_text(since_s, since)) - 1; /* without its Z */
    off_t begin = ftello(reader->file);
    uint64_t lines = 0;
    for (bool is_old = false; read_piece(reader, false); reader->waits = false) {
        if (reader->begins_line) {
            is_old = strncmp(reader->piece, "ts=", 3) == 0 && strncmp(reader->piece + 3, since, length) < 0;
        }
        begin = is_old ? ftello(reader->file) : begin;
        lines = is_old ? 0 : lines + reader->ends_line;
    }
    (void)fseeko(reader->file, begin, SEEK_SET);
    reader->time[0] = '\0';
    reader->ends_line = true;
    return lines;
}

uint64_t log_merge_add(struct log_merge *merge, const struct log_file *file, uint64_t lines_max)
{
    for (size_t i = 0; i < merge->count; i++) {
        if (strcmp(merge->readers[i]->path, file->path) == 0) {
            return 0;
        }
    }
    struct log_reader *reader = merge->count < LOG_FILES_MAX ? mem_new(struct log_reader) : NULL;
    if (reader == NULL) {
        return 0;
    }
    reader->path = mem_strdup(file->path);
    snprintf(reader->name, sizeof(reader->name), "%s", file->name);
    if (!open_reader(reader)) {
        mem_free(reader->path);
        mem_free(reader);
        return 0;
    }
    merge->readers[merge->count++] = reader;
    const uint64_t lines = lines_max == UINT64_MAX ? 0 : seek_last_lines(reader->file, lines_max);
    return merge->since_s != 0 ? seek_since(reader, merge->since_s) : lines;
}

static void take_time(struct log_reader *reader)
{
    if (reader->begins_line && strncmp(reader->piece, "ts=", 3) == 0) {
        const size_t length = strcspn(reader->piece, " ");
        snprintf(reader->time, sizeof(reader->time), "%.*s", (int)MIN_OF(length, (size_t)LOG_TIME_MAX), reader->piece);
    }
}

/* Reads the next piece, unless one waits; false: there is none. */
static bool read_piece(struct log_reader *reader, bool only_whole)
{
    if (reader->waits) {
        return true;
    }
    const off_t begin = ftello(reader->file);
    size_t length = 0;
    int byte = 0;
    while (length < LOG_PIECE_MAX && (byte = getc(reader->file)) != EOF && byte != '\n') {
        reader->piece[length++] = (char)(byte != '\0' ? byte : '?'); /* a crash of the machine leaves zeros */
    }
    if (byte == EOF && (length == 0 || only_whole)) {
        clearerr(reader->file);
        (void)fseeko(reader->file, begin, SEEK_SET);
        return false;
    }
    reader->piece[length] = '\0';
    reader->begins_line = reader->ends_line;
    reader->ends_line = byte == '\n' || byte == EOF;
    reader->waits = true;
    take_time(reader);
    return true;
}

const struct log_reader *log_merge_next(struct log_merge *merge)
{
    struct log_reader *next = NULL;
    if (merge->last != NULL && read_piece(merge->last, merge->follows)) {
        next = merge->last; /* goes on where others are no earlier; a line is never torn apart */
    }
    for (size_t i = 0; i < merge->count && (next == NULL || next->begins_line); i++) {
        struct log_reader *reader = merge->readers[i];
        if (read_piece(reader, merge->follows) && (next == NULL || strcmp(reader->time, next->time) < 0)) {
            next = reader;
        }
    }
    if (next != NULL) {
        next->waits = false;
    }
    merge->last = next;
    return next;
}

void log_merge_refresh(struct log_merge *merge)
{
    for (size_t i = 0; i < merge->count; i++) {
        struct log_reader *reader = merge->readers[i];
        struct stat info;
        const bool is_there = stat(reader->path, &info) == 0;
        if (is_there && (info.st_ino != reader->inode || info.st_size < ftello(reader->file))) {
            (void)open_reader(reader); /* else tried again */
        }
    }
}

void log_merge_free(struct log_merge *merge)
{
    for (size_t i = 0; i < merge->count; i++) {
        (void)fclose(merge->readers[i]->file);
        mem_free(merge->readers[i]->path);
        mem_free(merge->readers[i]);
    }
    merge->count = 0;
}
