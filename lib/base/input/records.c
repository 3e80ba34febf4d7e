/* records: see records.h. */
#include "base/input/records.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/input/gzip.h"

void records_init(struct records *records, size_t record_max)
{
    *records = (struct records){.record_max = record_max};
    buf_init(&records->raw, 4 * record_max);
    buf_init(&records->text, 4 * record_max);
}

void records_free(struct records *records)
{
    buf_free(&records->raw);
    buf_free(&records->text);
}

/* ---- bytes in ----------------------------------------------------------------------------------------------- */

static struct buf *landing(struct records *records)
{
    return records->is_decided && records->encoding == INPUT_UTF8 ? &records->text : &records->raw;
}

uint8_t *records_room(struct records *records, size_t length)
{
    buf_consume(&records->text, records->begin);
    records->begin = 0;
    return records->text.length > records->record_max ? NULL : buf_reserve(landing(records), length);
}

/* Two bytes decide, unless they may belong to a longer mark. */
static bool needs_more(struct bytes head)
{
    if (head.length < 2 || head.length >= 4)
        return head.length < 2;
    return head.data[0] == 0 || head.data[0] >= 0xef || head.data[1] == 0;
}

static enum status decode(struct records *records, struct error *error)
{
    size_t taken = records->raw.length;
    if (records->encoding == INPUT_UTF8) {
        buf_append_bytes(&records->text, buf_bytes(&records->raw));
    } else {
        enum status status = input_append(buf_bytes(&records->raw), records->encoding, &records->text, &taken, error);
        if (status != STATUS_OK)
            return status;
    }
    buf_consume(&records->raw, taken);
    if (records->at_end && records->raw.length > 0)
        return error_set(error, STATUS_INVALID, "the input is UTF-16 and ends inside a character: it is truncated");
    return STATUS_OK;
}

enum status records_took(struct records *records, size_t length, struct error *error)
{
    landing(records)->length += length;
    records->at_end = length == 0;
    if (records->is_decided && records->encoding == INPUT_UTF8)
        return STATUS_OK;
    if (!records->is_decided) {
        if (!records->at_end && needs_more(buf_bytes(&records->raw)))
            return STATUS_OK;
        if (gzip_refuse_containers(buf_bytes(&records->raw), error) != STATUS_OK)
            return STATUS_UNSUPPORTED;
        size_t mark;
        records->encoding = input_encoding(buf_bytes(&records->raw), true, &mark);
        records->is_decided = true;
        buf_consume(&records->raw, mark);
    }
    return decode(records, error);
}

/* ---- records out -------------------------------------------------------------------------------------------- */

static struct bytes rest(const struct records *records)
{
    struct bytes all = buf_bytes(&records->text);
    return all.length == records->begin ? (struct bytes){0}
                                        : bytes_of(all.data + records->begin, all.length - records->begin);
}

static bool is_in(uint8_t c, const char *set)
{
    return c != 0 && strchr(set, c) != NULL;
}

static size_t skip(struct bytes text, size_t at, const char *set)
{
    while (at < text.length && is_in(text.data[at], set))
        at++;
    return at;
}

/* Steps over `length` bytes, counting the lines that end there. */
static void step(struct records *records, size_t length)
{
    struct bytes text = rest(records);
    CHECK(length == 0 || (text.data != NULL && length <= text.length));
    for (size_t i = 0; i < length; i++)
        records->lines += text.data[i] == '\n' || (records->form == RECORDS_MAC_LINES && text.data[i] == '\r');
    records->begin += length;
    records->scanned = 0;
}

static void take(struct records *records, size_t length, struct bytes *record)
{
    *record = length == 0 ? (struct bytes){0} : bytes_of(rest(records).data, length);
    records->line = records->lines + 1;
}

/* Settles the form; false: more input must tell. */
static bool find_form(struct records *records)
{
    struct bytes text = rest(records);
    size_t first = skip(text, 0, " \t\r\n");
    if (first == text.length)
        return false;
    size_t second = skip(text, first + 1, " \t");
    bool is_array = text.data[first] == '[', is_object = text.data[first] == '{';
    if (is_array)
        second = skip(text, second, "\r\n \t");
    if ((is_array || is_object) && second == text.length)
        return false;
    if ((is_array && text.data[second] == '{') || (is_object && is_in(text.data[second], "\r\n"))) {
        step(records, first + is_array);
        records->in_array = is_array;
        records->form = RECORDS_VALUES;
        return true;
    }
    size_t end = records->scanned > first ? records->scanned : first;
    while (end < text.length && text.data[end] != '\n' && text.data[end] != '\r')
        end++;
    records->scanned = end;
    size_t next = skip(text, end, " \t\r");
    if (next == text.length)
        return false;
    /* Within a value, an object comes only after one of these three. */
    size_t last = end;
    while (last > first + 1 && is_in(text.data[last - 1], " \t"))
        last--;
    bool is_mac = text.data[end] == '\r' && text.data[next] == '{' && !is_in(text.data[last - 1], "[:,");
    records->form = is_mac ? RECORDS_MAC_LINES : RECORDS_LINES;
    records->scanned = 0;
    return true;
}

static enum status next_line(struct records *records, struct bytes *record)
{
    struct bytes text = rest(records);
    size_t end = records->scanned;
    if (records->form == RECORDS_MAC_LINES) {
        while (end < text.length && text.data[end] != '\r' && text.data[end] != '\n')
            end++;
    } else if (end < text.length) {
        const uint8_t *found = memchr(text.data + end, '\n', text.length - end);
        end = found == NULL ? text.length : (size_t)(found - text.data);
    }
    records->scanned = end;
    if (end == text.length && (!records->at_end || end == 0))
        return records->at_end ? STATUS_CLOSED : STATUS_AGAIN;
    take(records, end, record);
    step(records, end + (end < text.length));
    return STATUS_OK;
}

/* Goes on behind `scanned`; true when the value is whole. Its own rules are the JSON reader's. */
static bool scan_value(struct records *records, struct bytes text)
{
    size_t at = records->scanned;
    bool is_whole = false;
    for (; at < text.length && !is_whole; at++) {
        uint8_t c = text.data[at];
        if (c == '\\' && at + 1 == text.length)
            break;
        if (c == '\\')
            at++;
        else if (c == '"')
            records->in_string = !records->in_string;
        else if (records->in_string)
            continue;
        else if (c == '{' || c == '[')
            records->depth++;
        else if ((c == '}' || c == ']') && records->depth > 0)
            is_whole = --records->depth == 0;
        else if (is_in(c, "}],") && records->depth == 0 && at > 0)
            break;
    }
    records->scanned = at;
    return is_whole || (at < text.length && text.data[at] != '\\');
}

static enum status next_value(struct records *records, struct bytes *record)
{
    if (records->scanned == 0)
        step(records, skip(rest(records), 0, " \t\r\n,"));
    struct bytes text = rest(records);
    if (text.length == 0)
        return records->at_end ? STATUS_CLOSED : STATUS_AGAIN;
    if (records->scanned == 0 && text.data[0] == ']') {
        step(records, 1);
        records->in_array = false;
        records->form = RECORDS_LINES;
        return next_line(records, record);
    }
    if (!scan_value(records, text) && !records->at_end)
        return STATUS_AGAIN;
    size_t length = records->at_end && records->scanned == 0 ? text.length : records->scanned;
    take(records, length, record);
    step(records, length);
    records->in_array &= records->depth == 0; /* a value that is cut off is an error already */
    records->depth = 0;
    records->in_string = false;
    return STATUS_OK;
}

enum status records_next(struct records *records, struct bytes *record)
{
    for (;;) {
        if (records->form == RECORDS_START && !find_form(records)) {
            if (!records->at_end)
                return STATUS_AGAIN;
            records->form = RECORDS_LINES;
            records->scanned = 0;
        }
        enum status status = records->form == RECORDS_VALUES ? next_value(records, record) : next_line(records, record);
        if (status == STATUS_CLOSED && records->in_array) {
            records->in_array = false;
            take(records, 0, record);
            return STATUS_OK;
        }
        if (status != STATUS_OK || skip(*record, 0, " \t\r\n") < record->length)
            return status;
    }
}

/* ---- what is wrong with one --------------------------------------------------------------------------------- */

enum status records_json(const struct records *records, struct bytes record, struct json **out, struct error *error)
{
    if (record.length == 0)
        return error_set(error, STATUS_INVALID, "the array has no closing ]: the file is cut short");
    enum status status = input_json(record, out, error);
    if (status != STATUS_INVALID || records->form == RECORDS_VALUES || strstr(error->text, "end of file") == NULL)
        return status;
    struct error cause = *error;
    return error_set(error, status, "%.300s: each request must fit on one line", cause.text);
}

uint64_t records_take_line(const struct records *records, struct error *error)
{
    /* A syntax error has a line of the record's own; the input's takes that place. */
    static const char of_record[] = "line ";
    unsigned long long line = records->line;
    struct error told = *error;
    const char *text = told.text;
    if (strncmp(text, of_record, sizeof(of_record) - 1) == 0) {
        char *behind;
        unsigned long long own = strtoull(text + sizeof(of_record) - 1, &behind, 10);
        if (own > 0 && behind[0] == ',' && behind[1] == ' ') {
            line += own - 1;
            text = behind + 2;
        }
    }
    (void)error_set(error, told.status, "%s", text);
    return line;
}

void records_place(const struct records *records, struct error *error)
{
    error_prefix(error, "line %llu", (unsigned long long)records_take_line(records, error));
}
