/* input: see input.h. */
#include "base/input/input.h"

#include <string.h>

#include "base/check.h"
#include "base/file.h"
#include "base/utf8.h"

enum input_encoding input_encoding(struct bytes head, bool is_json, size_t *mark)
{
    static const struct {
        uint8_t bytes[4];
        size_t length;
        enum input_encoding encoding;
    } marks[] = {
        {{0xff, 0xfe, 0, 0}, 4, INPUT_UTF32}, {{0, 0, 0xfe, 0xff}, 4, INPUT_UTF32}, {{0xef, 0xbb, 0xbf}, 3, INPUT_UTF8},
        {{0xff, 0xfe}, 2, INPUT_UTF16LE},     {{0xfe, 0xff}, 2, INPUT_UTF16BE},
    };
    for (size_t i = 0; i < COUNT_OF(marks); i++) {
        if (bytes_starts_with(head, bytes_of(marks[i].bytes, marks[i].length))) {
            *mark = marks[i].length;
            return marks[i].encoding;
        }
    }
    *mark = 0;
    if (!is_json || head.length < 2)
        return INPUT_UTF8;
    /* JSON begins with a character of ASCII and has no NUL, so the zeros tell (RFC 4627, section 3). */
    const uint8_t *at = head.data;
    if (head.length >= 4 && at[1] == 0 && at[2] == 0 && (at[0] == 0) != (at[3] == 0))
        return INPUT_UTF32;
    if ((at[0] == 0) == (at[1] == 0))
        return INPUT_UTF8;
    return at[0] == 0 ? INPUT_UTF16BE : INPUT_UTF16LE;
}

static uint32_t unit_at(const uint8_t *at, enum input_encoding encoding)
{
    return encoding == INPUT_UTF16BE ? (uint32_t)at[0] << 8 | at[1] : (uint32_t)at[1] << 8 | at[0];
}

static void append_point(struct buf *out, uint32_t point)
{
    uint8_t utf8[4];
    buf_append(out, utf8, utf8_encode(point, utf8));
}

enum status input_append(struct bytes text, enum input_encoding encoding, struct buf *out, size_t *taken,
                         struct error *error)
{
    if (encoding == INPUT_UTF32)
        return error_set(error, STATUS_UNSUPPORTED, "the text is UTF-32: save it as UTF-8");
    size_t at = 0;
    while (text.length - at >= 2) {
        uint32_t point = unit_at(text.data + at, encoding);
        bool is_pair = point >= 0xd800 && point <= 0xdbff;
        if (is_pair && text.length - at < 4)
            break;
        uint32_t low = is_pair ? unit_at(text.data + at + 2, encoding) : 0xdc00;
        if ((point >= 0xdc00 && point <= 0xdfff) || low < 0xdc00 || low > 0xdfff)
            return error_set(error, STATUS_INVALID, "the text is UTF-16 with an unpaired surrogate: save it as UTF-8");
        append_point(out, is_pair ? 0x10000 + ((point - 0xd800) << 10) + (low - 0xdc00) : point);
        at += is_pair ? 4 : 2;
    }
    *taken = at;
    return STATUS_OK;
}

static enum status append_whole(struct bytes text, enum input_encoding encoding, struct buf *out, struct error *error)
{
    size_t taken = 0;
    enum status status = input_append(text, encoding, out, &taken, error);
    if (status == STATUS_OK && taken < text.length)
        return error_set(error, STATUS_INVALID, "the text is UTF-16 and ends inside a character: it is truncated");
    if (status == STATUS_OK && out->overflow)
        return error_set(error, STATUS_LIMIT, "the text is longer than %zu bytes as UTF-8", out->max);
    return status;
}

enum status input_decode(struct buf *text, struct error *error)
{
    size_t mark;
    enum input_encoding encoding = input_encoding(buf_bytes(text), false, &mark);
    if (mark > 0)
        buf_consume(text, mark);
    if (encoding == INPUT_UTF8)
        return STATUS_OK;
    struct buf decoded;
    buf_init(&decoded, text->max);
    enum status status = append_whole(buf_bytes(text), encoding, &decoded, error);
    buf_free(text);
    *text = decoded;
    return status;
}

enum status input_read(const char *path, size_t length_max, struct buf *out, struct error *error)
{
    enum status status = file_read(path, length_max, out, error);
    if (status != STATUS_OK)
        return status;
    status = input_decode(out, error);
    if (status == STATUS_OK)
        status = input_check_utf8(buf_bytes(out), error);
    if (status != STATUS_OK)
        error_prefix(error, "%s", path);
    return status;
}

/* ---- UTF-8 -------------------------------------------------------------------------------------------------- */

enum status input_check_utf8(struct bytes text, struct error *error)
{
    size_t fault = utf8_valid_prefix(text), line = 1, column = 1;
    if (fault == text.length)
        return STATUS_OK;
    for (size_t at = 0; at < fault; at++) {
        bool ends = text.data[at] == '\n';
        line += ends;
        column = ends ? 1 : column + ((text.data[at] & 0xc0) != 0x80); /* characters, not bytes */
    }
    return error_set(error, STATUS_INVALID,
                     "line %zu, column %zu: byte 0x%02x is not UTF-8; save the text as UTF-8, not in a code page", line,
                     column, text.data[fault]);
}

/* ---- JSON --------------------------------------------------------------------------------------------------- */

static enum status parse(struct bytes text, struct json **out, struct error *error)
{
    enum status status = json_parse(text, out, error);
    if (status != STATUS_INVALID)
        return status;
    size_t at = 0;
    while (at < text.length && memchr(" \t\r\n", text.data[at], 4) != NULL)
        at++;
    if (at == text.length)
        return error_set(error, STATUS_INVALID, "expected JSON, but the text is empty");
    enum status encoded = input_check_utf8(text, error); /* changes the error only if that is the cause */
    return encoded == STATUS_OK ? status : encoded;
}

enum status input_json(struct bytes text, struct json **out, struct error *error)
{
    size_t mark;
    enum input_encoding encoding = input_encoding(text, true, &mark);
    struct bytes plain = mark == 0 ? text : bytes_of(text.data + mark, text.length - mark);
    if (encoding == INPUT_UTF8)
        return parse(plain, out, error);
    struct buf decoded;
    buf_init(&decoded, JSON_LENGTH_MAX);
    enum status status = append_whole(plain, encoding, &decoded, error);
    if (status == STATUS_OK)
        status = parse(buf_bytes(&decoded), out, error);
    buf_free(&decoded);
    return status;
}
