/* json/writer: writes a JSON document into a buf, value by value. It places the commas and escapes keys and texts, so what
 * it writes is valid whatever they hold.
 *
 *     struct json_writer json = json_writer_of(out, JSON_SPACED);
 *     json_begin_object(&json, NULL);
 *     json_add_text(&json, "name", node->name);
 *     json_end(&json);
 *
 * `key` is NULL for an item of an array and for the document itself. The writer owns no memory, and the buf records an
 * overflow. Pure. */
#ifndef SHOAL_BASE_JSON_WRITER_H
#define SHOAL_BASE_JSON_WRITER_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"

enum json_spacing {
    JSON_COMPACT, /* {"a":1,"b":2} */
    JSON_SPACED   /* {"a": 1, "b": 2} */
};

enum { JSON_WRITER_DEPTH_MAX = 32 };

struct json_writer {
    struct buf *out;
    enum json_spacing spacing;
    bool needs_comma, has_key;
    const char *pending_break;
    unsigned depth;
    char closers[JSON_WRITER_DEPTH_MAX];
};

struct json_writer json_writer_of(struct buf *out, enum json_spacing spacing);

void json_begin_object(struct json_writer *json, const char *key);
void json_begin_array(struct json_writer *json, const char *key);
void json_end(struct json_writer *json); /* of the innermost object or array */
/* White space such as "\n  " before the next value or closing bracket, in place of the space after a comma. */
void json_break(struct json_writer *json, const char *space);
/* A key that is not a C string. Add its value next, with the key NULL. */
void json_add_key(struct json_writer *json, struct bytes key);

void json_add_text(struct json_writer *json, const char *key, const char *text); /* NULL is null */
void json_add_bytes(struct json_writer *json, const char *key, struct bytes text);
void json_add_optional(struct json_writer *json, const char *key, struct bytes text); /* empty is null */
void json_add_printf(struct json_writer *json, const char *key, const char *format, ...) PRINTF_LIKE(3, 4); /* a text */
void json_add_time(struct json_writer *json, const char *key, uint64_t time_s); /* RFC 3339; 0 is null */
void json_add_bool(struct json_writer *json, const char *key, bool value);
void json_add_null(struct json_writer *json, const char *key);
void json_add_count(struct json_writer *json, const char *key, uint64_t value);
void json_add_integer(struct json_writer *json, const char *key, int64_t value);
/* A number that is not finite is null. In turn: the shortest that reads back, printf's %.*f, and its %.*g. */
void json_add_number(struct json_writer *json, const char *key, double value);
void json_add_fixed(struct json_writer *json, const char *key, double value, int decimals);
void json_add_significant(struct json_writer *json, const char *key, double value, int digits);
/* Writes the comma and the key, and returns the buf. The caller appends exactly one JSON value to it. */
struct buf *json_add_raw(struct json_writer *json, const char *key);

#endif
