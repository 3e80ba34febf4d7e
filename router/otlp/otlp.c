/* router/otlp/otlp.c: see otlp.h. */
#include "router/otlp/otlp.h"

#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/json/json.h"

enum { WIRE_VARINT = 0, WIRE_FIXED64 = 1, WIRE_BYTES = 2 };
enum type {
    VARINT,
    FIXED64,
    DOUBLE,
    TEXT,
    HEX,
    REQUEST,
    BATCH,
    RESOURCE,
    GROUP,
    SCOPE,
    SPAN,
    EVENT,
    RESULT,
    PAIR,
    VALUE,
    LIST
};

static const struct field {
    enum type message;
    uint8_t number;
    const char *name;
    enum type type;
} fields[] = {
    {PAIR, 1, "key", TEXT},
    {PAIR, 2, "value", VALUE},
    {VALUE, 1, "stringValue", TEXT},
    {VALUE, 2, "boolValue", VARINT},
    {VALUE, 3, "intValue", VARINT},
    {VALUE, 4, "doubleValue", DOUBLE},
    {VALUE, 5, "arrayValue", LIST},
    {LIST, 1, "values", VALUE},
    {SPAN, 1, "traceId", HEX},
    {SPAN, 2, "spanId", HEX},
    {SPAN, 3, "traceState", TEXT},
    {SPAN, 4, "parentSpanId", HEX},
    {SPAN, 5, "name", TEXT},
    {SPAN, 6, "kind", VARINT},
    {SPAN, 7, "startTimeUnixNano", FIXED64},
    {SPAN, 8, "endTimeUnixNano", FIXED64},
    {SPAN, 9, "attributes", PAIR},
    {SPAN, 11, "events", EVENT},
    {SPAN, 15, "status", RESULT},
    {RESULT, 3, "code", VARINT},
    {EVENT, 1, "timeUnixNano", FIXED64},
    {EVENT, 2, "name", TEXT},
    {EVENT, 3, "attributes", PAIR},
    {REQUEST, 1, "resourceSpans", BATCH},
    {BATCH, 1, "resource", RESOURCE},
    {BATCH, 2, "scopeSpans", GROUP},
    {RESOURCE, 1, "attributes", PAIR},
    {GROUP, 1, "scope", SCOPE},
    {GROUP, 2, "spans", SPAN},
    {SCOPE, 1, "name", TEXT},
};

static void write_varint(struct buf *out, uint64_t value)
{
    for (; value >= 0x80; value >>= 7) {
        buf_append_u8(out, (uint8_t)(value | 0x80));
    }
    buf_append_u8(out, (uint8_t)value);
}

/* In JSON, 64-bit numbers may be strings. */
static uint64_t number_of(const struct json *value)
{
    const char *text = json_text(value);
    return text != NULL ? strtoull(text, NULL, 10) : (uint64_t)json_integer(value, json_bool(value, false));
}

static bool write_message(enum type message, const struct json *object, struct buf *out);

static bool write_field(const struct field *field, const struct json *value, struct buf *out)
{
    const struct bytes text = json_string(value);
    const union {
        double real;
        uint64_t bits;
    } number = {json_number(value, 0)};
    const uint64_t tag = (uint64_t)field->number << 3;
    if (field->type == VARINT) {
        write_varint(out, tag | WIRE_VARINT);
        write_varint(out, number_of(value));
        return true;
    }
    if (field->type < TEXT) {
        write_varint(out, tag | WIRE_FIXED64);
        buf_append_u64le(out, field->type == DOUBLE ? number.bits : number_of(value));
        return true;
    }
    struct buf inner;
    buf_init(&inner, out->max);
    for (size_t i = 0; field->type == HEX && i + 1 < text.length; i += 2) {
        buf_append_u8(&inner, (uint8_t)(16 * bytes_hex_digit(text.data[i]) + bytes_hex_digit(text.data[i + 1])));
    }
    const bool is_whole = field->type < REQUEST || write_message(field->type, value, &inner);
    const struct bytes bytes = field->type == TEXT ? text : buf_bytes(&inner);
    write_varint(out, tag | WIRE_BYTES);
    write_varint(out, bytes.length);
    buf_append_bytes(out, bytes);
    buf_free(&inner);
    return is_whole;
}

static bool write_message(enum type message, const struct json *object, struct buf *out)
{
    size_t known = 0;
    for (const struct field *field = fields; field < fields + COUNT_OF(fields); field++) {
        const struct json *value = field->message == message ? json_get(object, field->name) : NULL;
        const bool repeats = json_kind(value) == JSON_ARRAY;
        known += value != NULL;
        for (size_t i = 0; value != NULL && i < (repeats ? json_count(value) : 1); i++) {
            if (!write_field(field, repeats ? json_at(value, i) : value, out)) {
                return false;
            }
        }
    }
    return known == json_count(object) && !out->overflow;
}

bool otlp_encode(struct bytes json, struct buf *out)
{
    struct json *root = NULL;
    const bool is_whole = json_parse(json, &root, NULL) == STATUS_OK && write_message(REQUEST, root, out);
    json_free(root);
    return is_whole;
}

static uint64_t read_varint(struct cursor *cursor)
{
    uint64_t value = 0, byte = 0x80;
    for (unsigned shift = 0; shift < 64 && byte >= 0x80; shift += 7) {
        byte = cursor_u8(cursor);
        value |= (byte & 0x7F) << shift;
    }
    return value;
}

uint64_t otlp_rejected(struct bytes response)
{
    struct json *root = NULL;
    struct cursor cursor = cursor_of(response);
    uint64_t count = 0;
    if (response.length > 0 && json_parse(response, &root, NULL) == STATUS_OK) {
        count = number_of(json_get(json_get(root, "partialSuccess"), "rejectedSpans"));
    } else if (cursor_u8(&cursor) == 8 + WIRE_BYTES && read_varint(&cursor) > 0 &&
               cursor_u8(&cursor) == 8 + WIRE_VARINT) {
        count = read_varint(&cursor); /* field 1 of field 1 */
    }
    json_free(root);
    return count <= INT64_MAX ? count : 0;
}
