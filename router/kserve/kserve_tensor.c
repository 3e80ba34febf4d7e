/* kserve_tensor: see kserve_tensor.h. */
#include "router/kserve/kserve_tensor.h"

#include <float.h>
#include <inttypes.h>
#include <math.h>
#include <stdlib.h>

#include "base/check.h"
#include "base/format.h"
#include "base/utf8.h"
#include "router/openai/openai_request.h"

enum { ELEMENTS_MAX = OPENAI_CHOICES_MAX, RANK_MAX = 8 };

static const struct datatype {
    const char *name;
    enum { TYPE_BYTES, TYPE_BOOL, TYPE_UNSIGNED, TYPE_SIGNED, TYPE_REAL } kind;
    unsigned size; /* of an element; of BYTES, of its length */
} datatypes[] = {
    {"BYTES", TYPE_BYTES, 4},     {"BOOL", TYPE_BOOL, 1},       {"UINT8", TYPE_UNSIGNED, 1},
    {"UINT16", TYPE_UNSIGNED, 2}, {"UINT32", TYPE_UNSIGNED, 4}, {"UINT64", TYPE_UNSIGNED, 8},
    {"INT8", TYPE_SIGNED, 1},     {"INT16", TYPE_SIGNED, 2},    {"INT32", TYPE_SIGNED, 4},
    {"INT64", TYPE_SIGNED, 8},    {"FP32", TYPE_REAL, 4},       {"FP64", TYPE_REAL, 8},
};

static const struct datatype *find_datatype(const struct json *name)
{
    for (size_t i = 0; i < COUNT_OF(datatypes); i++) {
        if (json_is_string(name, datatypes[i].name)) {
            return &datatypes[i];
        }
    }
    return NULL;
}

/* 0: it is not a shape, or has no elements or too many. */
static size_t count_elements(const struct json *shape)
{
    size_t count = json_kind(shape) == JSON_ARRAY && json_count(shape) <= RANK_MAX;
    for (size_t i = 0; count > 0 && i < json_count(shape); i++) {
        const int64_t size = json_integer(json_at(shape, i), 0);
        count = size > 0 && size <= (int64_t)(ELEMENTS_MAX / count) ? count * (size_t)size : 0;
    }
    return count;
}

/* Stops at the first element too many. */
static void flatten(const struct json *data, struct json *flat)
{
    if (json_kind(data) != JSON_ARRAY) {
        json_push(flat, json_share(data));
        return;
    }
    for (size_t i = 0; i < json_count(data) && json_count(flat) <= ELEMENTS_MAX; i++) {
        flatten(json_at(data, i), flat);
    }
}

/* An FP32 is read as the decimal that its sender wrote: 0.01 must not fall below a minimum of 0.01. */
static double real_of(uint64_t bits, unsigned size)
{
    if (size == sizeof(double)) {
        double real;
        memcpy(&real, &bits, sizeof(real));
        return real;
    }
    const uint32_t low = (uint32_t)bits;
    float real;
    char text[32];
    memcpy(&real, &low, sizeof(real));
    (void)format_into(text, sizeof(text), "%.*g", FLT_DIG, (double)real);
    return strtof(text, NULL) == real ? strtod(text, NULL) : (double)real;
}

/* Writes the next element as JSON. Returns what is wrong with it, or NULL. */
static const char *decode_element(const struct datatype *type, struct cursor *from, struct buf *out)
{
    const struct bytes raw = cursor_take(from, type->size);
    const bool is_negative = type->kind == TYPE_SIGNED && !from->bad && raw.data[raw.length - 1] >= 0x80;
    uint64_t bits = is_negative ? UINT64_MAX : 0;
    for (size_t i = raw.length; i > 0; i--) {
        bits = bits << 8 | raw.data[i - 1];
    }
    const struct bytes text = cursor_take(from, type->kind == TYPE_BYTES ? bits : 0);
    if (from->bad) {
        return "its binary data ends within an element";
    }
    switch (type->kind) {
    case TYPE_BYTES:
        json_write_string(out, text);
        return utf8_valid(text) ? NULL : "a string is not valid UTF-8";
    case TYPE_BOOL:
        buf_append_text(out, bits != 0 ? "true" : "false");
        break;
    case TYPE_UNSIGNED:
    case TYPE_SIGNED:
        buf_printf(out, "%s%" PRIu64, is_negative ? "-" : "", is_negative ? 0 - bits : bits);
        break;
    case TYPE_REAL:
        if (!isfinite(real_of(bits, type->size))) {
            return "a number is not finite";
        }
        json_write_number(out, real_of(bits, type->size));
        break;
    }
    return NULL;
}

/* Returns what is wrong, or NULL. */
static const char *decode(const struct datatype *type, struct bytes data, struct json **flat)
{
    struct cursor from = cursor_of(data);
    const char *fault = NULL;
    struct error why;
    struct buf text;
    buf_init(&text, JSON_LENGTH_MAX);
    buf_append_u8(&text, '[');
    for (size_t i = 0; i <= ELEMENTS_MAX && fault == NULL && cursor_left(&from) > 0; i++) {
        buf_append_text(&text, i > 0 ? "," : "");
        fault = decode_element(type, &from, &text);
    }
    buf_append_u8(&text, ']');
    if (fault == NULL && (text.overflow || json_parse(buf_bytes(&text), flat, &why) != STATUS_OK)) {
        fault = "its binary data is too long";
    }
    buf_free(&text);
    return fault;
}

/* Returns what is wrong, or NULL. */
static const char *read_elements(const struct json *tensor, struct cursor *binary, struct json **flat)
{
    const struct datatype *type = find_datatype(json_get(tensor, "datatype"));
    const struct json *data = json_get(tensor, "data");
    const struct json *size = json_get(json_get(tensor, "parameters"), "binary_data_size");
    if (type == NULL) {
        return "'datatype' must be BYTES, BOOL, INT8 to INT64, UINT8 to UINT64, FP32 or FP64";
    }
    if (json_kind(size) == JSON_NULL && json_kind(data) == JSON_ARRAY) {
        *flat = json_new_array();
        flatten(data, *flat);
        return NULL;
    }
    if (json_integer(size, -1) < 0 || json_kind(data) != JSON_NULL) {
        return "it needs either an array in 'data' or a number of bytes in 'parameters.binary_data_size'";
    }
    const struct bytes bytes = cursor_take(binary, (uint64_t)json_integer(size, 0));
    return binary->bad ? "'binary_data_size' exceeds what follows the JSON; check Inference-Header-Content-Length"
                       : decode(type, bytes, flat);
}

struct json *kserve_tensor_read(const struct json *tensor, const char *name, struct cursor *binary,
                                struct openai_error *error)
{
    const size_t count = count_elements(json_get(tensor, "shape"));
    if (count == 0) {
        openai_fail(error, 400, "invalid_value", name,
                    "Invalid input '%.64s': 'shape' must be an array of at most %d sizes, for 1 to %d elements.", name,
                    RANK_MAX, ELEMENTS_MAX);
        return NULL;
    }
    struct json *flat = NULL;
    const char *fault = read_elements(tensor, binary, &flat);
    if (fault == NULL && json_count(flat) == count) {
        return flat;
    }
    if (fault != NULL) {
        openai_fail(error, 400, "invalid_value", name, "Invalid input '%.64s': %s.", name, fault);
    } else {
        openai_fail(error, 400, "invalid_value", name,
                    "Invalid input '%.64s': its data has %s elements than the %zu of its shape.", name,
                    json_count(flat) > count ? "more" : "fewer", count);
    }
    json_free(flat);
    return NULL;
}
