/* source: see source.h. The window is refilled when half of it is used, so each byte is moved about once. */
#include "base/input/source.h"

#include <errno.h>
#include <fcntl.h>
#include <unistd.h>

#include "base/check.h"
#include "base/file.h"
#include "base/input/gzip.h"

enum { PIECE_BYTES = 64 << 10, HEAD_BYTES = 512, COLUMNS_NAMED = 32 };

/* ---- the window ---- */

static void pass(struct bytes *text, size_t length)
{
    *text = length > 0 ? bytes_of(text->data + length, text->length - length) : *text;
}

static enum status read_piece(struct source *source, struct error *error)
{
    if (source->fd < 0 || source->config.bytes.length > 0) {
        return STATUS_OK;
    }
    const int64_t got = file_read_all(source->fd, buf_reserve(&source->piece, PIECE_BYTES), PIECE_BYTES);
    source->config.bytes = bytes_of(source->piece.data, got > 0 ? (size_t)got : 0);
    return got >= 0 ? STATUS_OK : error_set_errno(error, STATUS_IO, errno, "can't read it");
}

static enum status unpack_piece(struct source *source, struct error *error)
{
    struct bytes *packed = &source->config.bytes;
    const size_t before = source->raw.length, step = MIN_OF(source->config.record_max, (size_t)PIECE_BYTES);
    enum status status = read_piece(source, error);
    const size_t length = MIN_OF(packed->length, step);
    if (status == STATUS_OK && source->gzip != NULL) {
        status = gzip_step(source->gzip, packed, step, &source->raw, error);
    } else if (status == STATUS_OK) {
        buf_append(&source->raw, packed->data, length);
        pass(packed, length);
    }
    source->has_ended = length == 0 && source->raw.length == before;
    source->unpacked += source->raw.length - before;
    if (source->unpacked > source->config.bytes_max) {
        return error_set(error, STATUS_LIMIT, "it has more than %zu MiB%s: take a part of it",
                         (size_t)(source->config.bytes_max >> 20), source->gzip != NULL ? " when unpacked" : "");
    }
    return status;
}

static enum status decode(struct source *source, struct error *error)
{
    size_t taken = source->raw.length;
    if (source->encoding == INPUT_UTF8) {
        buf_append_bytes(&source->window, buf_bytes(&source->raw));
    } else if (input_append(buf_bytes(&source->raw), source->encoding, &source->window, &taken, error) != STATUS_OK) {
        return STATUS_INVALID;
    }
    buf_consume(&source->raw, taken);
    source->text = buf_bytes(&source->window);
    return source->has_ended && source->raw.length > 0
               ? error_set(error, STATUS_INVALID, "the text is UTF-16 and ends inside a character: it is truncated")
               : STATUS_OK;
}

static enum status refill(struct source *source, struct error *error)
{
    enum status status = STATUS_OK;
    if (source->has_ended || source->text.length > source->config.record_max + 1) {
        return status;
    }
    buf_consume(&source->window, source->window.length - source->text.length);
    while (status == STATUS_OK && !source->has_ended && source->window.length < 2 * source->config.record_max) {
        status = unpack_piece(source, error);
        status = status == STATUS_OK ? decode(source, error) : status;
    }
    source->text = buf_bytes(&source->window);
    return status;
}

static enum status too_long(const struct source *source, const char *what, struct error *error)
{
    return error_set(error, STATUS_LIMIT, "%s may have at most %zu MiB; a longer file needs one record on each line",
                     what, source->config.record_max >> 20);
}

/* ---- the beginning ---- */

static bool begins_with(struct bytes text, const char *set)
{
    return text.length > 0 && text.data[0] != 0 && strchr(set, text.data[0]) != NULL;
}

static struct bytes take_line(struct bytes *text)
{
    struct bytes line = bytes_of(text->data, 0);
    while (line.length < text->length && line.data[line.length] != '\n' && line.data[line.length] != '\r') {
        line.length++;
    }
    pass(text, line.length);
    pass(text, begins_with(*text, "\r"));
    pass(text, begins_with(*text, "\n"));
    return line;
}

/* Prose may begin with a bracket, too, but not with a quote after it. */
static void find_json(struct source *source)
{
    struct bytes text = source->text;
    size_t lines = 0, comments = 0;
    for (; begins_with(text = bytes_trim_start(text, " \t"), "#/\r\n"); lines++) {
        comments += take_line(&text).length > 0;
    }
    const struct bytes inner = bytes_trim_start(text, BYTES_BLANKS "[{");
    source->is_json =
        begins_with(text, "[{") &&
        (begins_with(inner, "\"'") || bytes_trim(inner, BYTES_BLANKS "]}").length == 0 || begins_with(inner, "}"));
    if (!source->is_json) {
        return;
    }
    source->comments = comments;
    source->records.lines = lines;
    source->records.is_decided = true;
    source->records.in_array = begins_with(text, "[");
    pass(&text, source->records.in_array);
    source->text = text;
    if (source->records.in_array || bytes_ends_with(take_line(&text), BYTES_LITERAL("["))) {
        source->records.form = RECORDS_VALUES;
    }
}

static enum status read_head(struct source *source, struct error *error)
{
    enum status status = read_piece(source, error);
    source->gzip = gzip_new(source->config.bytes);
    while (status == STATUS_OK && !source->has_ended && source->raw.length < HEAD_BYTES) {
        status = unpack_piece(source, error);
    }
    const struct bytes head = buf_bytes(&source->raw);
    if (status != STATUS_OK || (status = gzip_refuse_containers(head, error)) != STATUS_OK) {
        return status;
    }
    size_t mark = 0;
    const bool may_be_json =
        head.length > 1 && begins_with(bytes_of(head.data + (head.data[0] == 0), 1), BYTES_BLANKS "[{");
    source->encoding = input_encoding(head, may_be_json, &mark);
    buf_consume(&source->raw, mark);
    status = decode(source, error);
    if (source->text.length > 0 &&
        memchr(source->text.data, 0, MIN_OF(source->text.length, (size_t)HEAD_BYTES)) != NULL) {
        return error_set(error, STATUS_INVALID,
                         "it is not text, or it is UTF-16 without a byte-order mark: save it as UTF-8");
    }
    return status == STATUS_OK ? refill(source, error) : status;
}

enum status source_open(struct source *source, struct source_config config, struct error *error)
{
    config.bytes_max = config.bytes_max > 0 ? config.bytes_max : (uint64_t)SOURCE_GIB_MAX << 30;
    config.record_max = config.record_max > 0 ? config.record_max : SOURCE_RECORD_BYTES_MAX;
    *source = (struct source){.name = "", .config = config, .fd = -1};
    buf_init(&source->piece, PIECE_BYTES);
    buf_init(&source->raw, PIECE_BYTES + HEAD_BYTES);
    buf_init(&source->window, 2 * (config.record_max + PIECE_BYTES));
    records_init(&source->records, config.record_max);
    if (config.path != NULL) {
        const bool is_piped = strcmp(config.path, "-") == 0;
        source->config.bytes = (struct bytes){0};
        source->name = is_piped ? "standard input" : config.path;
        source->fd =
            is_piped ? fcntl(STDIN_FILENO, F_DUPFD_CLOEXEC, 0) : open(config.path, O_RDONLY | O_CLOEXEC | O_NOCTTY);
        if (source->fd < 0) {
            return error_set_errno(error, errno == ENOENT ? STATUS_NOT_FOUND : STATUS_IO, errno, "can't open %s",
                                   source->name);
        }
    }
    const enum status status = read_head(source, error);
    if (status == STATUS_OK) {
        find_json(source);
    } else if (config.path != NULL) {
        error_prefix(error, "%s", source->name);
    }
    return status;
}

void source_close(struct source *source)
{
    if (source->fd >= 0) {
        (void)close(source->fd);
    }
    gzip_free(source->gzip);
    json_free(source->value);
    tabular_close(&source->table);
    records_free(&source->records);
    buf_free(&source->piece);
    buf_free(&source->raw);
    buf_free(&source->window);
}

/* ---- lines, values and rows ---- */

enum status source_line(struct source *source, struct bytes *line, struct error *error)
{
    const enum status status = refill(source, error);
    if (status != STATUS_OK || source->text.length == 0) {
        return status != STATUS_OK ? status : STATUS_CLOSED;
    }
    source->line++;
    *line = take_line(&source->text);
    return line->length > source->config.record_max ? too_long(source, "a line", error) : STATUS_OK;
}

enum status source_whole(struct source *source, struct bytes *text, struct error *error)
{
    if (source->line++ > 0) {
        return STATUS_CLOSED;
    }
    *text = buf_bytes(&source->window);
    return text->length > source->config.record_max ? too_long(source, "a text", error) : STATUS_OK;
}

/* A long record gets ever larger pieces, so that it is not scanned again for each. */
static enum status feed(struct source *source, struct error *error)
{
    struct records *records = &source->records;
    const enum status status = refill(source, error);
    const size_t wanted = MAX_OF(records->text.length - records->begin, (size_t)PIECE_BYTES);
    const size_t most = MIN_OF(wanted, records->record_max / 8), length = MIN_OF(source->text.length, most);
    uint8_t *room = records_room(records, length);
    if (status != STATUS_OK || room == NULL) {
        return status != STATUS_OK ? status : too_long(source, "a JSON value", error);
    }
    memcpy(room, source->text.data, length);
    pass(&source->text, length);
    return records_took(records, length, error);
}

enum status source_value(struct source *source, struct error *error)
{
    CHECK(source->is_json);
    if (source->repeats) {
        source->repeats = false;
        return STATUS_OK;
    }
    json_free(source->value);
    source->value = NULL;
    struct bytes record;
    enum status status;
    while ((status = records_next(&source->records, &record)) == STATUS_AGAIN &&
           (status = feed(source, error)) == STATUS_OK) {
    }
    source->line = status == STATUS_OK ? source->records.line : source->records.lines + 1;
    if (status == STATUS_OK && (status = records_json(&source->records, record, &source->value, error)) != STATUS_OK) {
        source->line = records_take_line(&source->records, error);
    }
    return status;
}

enum status source_table(struct source *source, const struct tabular_column *columns, size_t count, struct error *error)
{
    /* A number that the window cuts in two must not decide the decimal mark. */
    const struct bytes text = source->has_ended ? source->text : bytes_trim_end(source->text, "0123456789.,");
    tabular_close(&source->table);
    const enum status status = tabular_open(&source->table, text, columns, count, error);
    source->line = source->table.line;
    pass(&source->text, status == STATUS_OK ? text.length - source->table.rest.length : 0);
    return status;
}

enum status source_row(struct source *source, struct error *error)
{
    struct tabular *table = &source->table;
    enum status status = refill(source, error);
    if (status != STATUS_OK) {
        return status;
    }
    table->rest = source->text;
    status = tabular_next(table, error);
    const struct bytes row = bytes_of(source->text.data, source->text.length - table->rest.length);
    source->text = table->rest;
    source->line = table->line;
    if (row.length > 0 && memchr(row.data, 0, row.length) != NULL) {
        return error_set(error, STATUS_INVALID, "the row has a NUL byte: the file is damaged");
    }
    if (status == STATUS_OK && table->is_cut && source->has_ended) {
        return error_set(error, STATUS_INVALID,
                         "the last row lacks cells and a line end: the file is cut short; if not, end the line");
    }
    return row.length > source->config.record_max ? too_long(source, "a row", error) : status;
}

void source_describe(const struct source *source, struct buf *out)
{
    const struct tabular *table = &source->table;
    const size_t lines = source->comments + table->passed.count;
    if (lines > 0) {
        buf_printf(out, "; ignored %zu %s (%sline %zu)", lines, lines == 1 ? "title or comment" : "titles or comments",
                   lines == 1 ? "" : "from ", MAX_OF(table->passed.first_line, (size_t)1));
    }
    const char *others = buf_text(&table->others);
    for (size_t at = 0, count = 0; at < table->others.length && count <= COLUMNS_NAMED; at += strlen(others + at) + 1) {
        buf_append_text(out, at == 0 ? "; ignored columns: " : ", ");
        json_write_string(out, count++ < COLUMNS_NAMED ? bytes_of(others + at, strnlen(others + at, 40))
                                                       : BYTES_LITERAL("…"));
    }
}
