/* json/writer: every value goes through json_add_raw, which writes what stands before it. */
#include "base/json/writer.h"

#include <inttypes.h>
#include <math.h>
#include <stdarg.h>

#include "base/check.h"
#include "base/json/json.h"
#include "base/utc.h"

struct json_writer json_writer_of(struct buf *out, enum json_spacing spacing)
{
    return (struct json_writer){.out = out, .spacing = spacing};
}

static void separate(struct json_writer *json, bool with_comma)
{
    if (with_comma)
        buf_append_text(json->out, json->spacing == JSON_SPACED && json->pending_break == NULL ? ", " : ",");
    if (json->pending_break != NULL)
        buf_append_text(json->out, json->pending_break);
    json->pending_break = NULL;
}

void json_add_key(struct json_writer *json, struct bytes key)
{
    CHECK(!json->has_key);
    separate(json, json->needs_comma);
    json_write_string(json->out, key);
    buf_append_text(json->out, json->spacing == JSON_SPACED ? ": " : ":");
    json->has_key = true;
}

struct buf *json_add_raw(struct json_writer *json, const char *key)
{
    if (key != NULL)
        json_add_key(json, bytes_of_text(key));
    CHECK(json->depth == 0 || json->has_key == (json->closers[json->depth - 1] == '}'));
    separate(json, json->needs_comma && !json->has_key);
    json->has_key = false;
    json->needs_comma = true;
    return json->out;
}

static void begin(struct json_writer *json, const char *key, char opener, char closer)
{
    CHECK(json->depth < JSON_WRITER_DEPTH_MAX);
    buf_append_u8(json_add_raw(json, key), (uint8_t)opener);
    json->closers[json->depth++] = closer;
    json->needs_comma = false;
}

void json_begin_object(struct json_writer *json, const char *key)
{
    begin(json, key, '{', '}');
}

void json_begin_array(struct json_writer *json, const char *key)
{
    begin(json, key, '[', ']');
}

void json_end(struct json_writer *json)
{
    CHECK(json->depth > 0 && !json->has_key);
    separate(json, false);
    buf_append_u8(json->out, (uint8_t)json->closers[--json->depth]);
    json->needs_comma = true;
}

void json_break(struct json_writer *json, const char *space)
{
    json->pending_break = space;
}

void json_add_text(struct json_writer *json, const char *key, const char *text)
{
    if (text == NULL)
        json_add_null(json, key);
    else
        json_add_bytes(json, key, bytes_of_text(text));
}

void json_add_bytes(struct json_writer *json, const char *key, struct bytes text)
{
    json_write_string(json_add_raw(json, key), text);
}

void json_add_optional(struct json_writer *json, const char *key, struct bytes text)
{
    if (text.length == 0)
        json_add_null(json, key);
    else
        json_add_bytes(json, key, text);
}

void json_add_printf(struct json_writer *json, const char *key, const char *format, ...)
{
    struct buf text;
    buf_init(&text, json->out->max);
    va_list args;
    va_start(args, format);
    buf_vprintf(&text, format, args);
    va_end(args);
    json_add_bytes(json, key, buf_bytes(&text));
    json->out->overflow |= text.overflow;
    buf_free(&text);
}

void json_add_time(struct json_writer *json, const char *key, uint64_t time_s)
{
    if (time_s == 0) {
        json_add_null(json, key);
        return;
    }
    buf_append_u8(json_add_raw(json, key), '"');
    utc_write(json->out, time_s);
    buf_append_u8(json->out, '"');
}

void json_add_bool(struct json_writer *json, const char *key, bool value)
{
    buf_append_text(json_add_raw(json, key), value ? "true" : "false");
}

void json_add_null(struct json_writer *json, const char *key)
{
    buf_append_text(json_add_raw(json, key), "null");
}

void json_add_count(struct json_writer *json, const char *key, uint64_t value)
{
    buf_printf(json_add_raw(json, key), "%" PRIu64, value);
}

void json_add_integer(struct json_writer *json, const char *key, int64_t value)
{
    buf_printf(json_add_raw(json, key), "%" PRId64, value);
}

void json_add_number(struct json_writer *json, const char *key, double value)
{
    json_write_number(json_add_raw(json, key), value);
}

void json_add_fixed(struct json_writer *json, const char *key, double value, int decimals)
{
    if (isfinite(value))
        buf_printf(json_add_raw(json, key), "%.*f", decimals, value);
    else
        json_add_null(json, key);
}

void json_add_significant(struct json_writer *json, const char *key, double value, int digits)
{
    if (isfinite(value))
        buf_printf(json_add_raw(json, key), "%.*g", digits, value);
    else
        json_add_null(json, key);
}
