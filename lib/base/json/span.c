/* base/json/span.c: see span.h. */
#include "base/json/span.h"

#include "base/check.h"
#include "base/json/json_quick.h"

/* `at` is after the opening quote. Returns the place of the closing one, or at least the text's length. */
static size_t end_of_string(struct bytes text, size_t at)
{
    while (at < text.length) {
        at += text.data[at] < 0x80 ? json_plain_length(text.data + at, text.length - at) : 0;
        if (at == text.length || text.data[at] == '"') {
            break;
        }
        at += text.data[at] == '\\' ? 2 : 1;
    }
    return at;
}

static struct bytes between(struct bytes text, size_t from, size_t end)
{
    return bytes_trim(bytes_of(text.data + from, end - from), BYTES_BLANKS);
}

bool json_span_next(struct bytes *rest, struct json_span *out)
{
    const struct bytes text = *rest;
    if (text.length == 0 || text.data[0] == ']' || text.data[0] == '}') {
        return false;
    }
    size_t at = 1;
    size_t colon = 0;
    for (size_t depth = 0; at < text.length; at++) {
        const uint8_t byte = text.data[at];
        const bool closes = byte == ']' || byte == '}';
        if (depth == 0 && (closes || byte == ',')) {
            break;
        }
        depth += byte == '[' || byte == '{';
        depth -= closes;
        colon = depth == 0 && byte == ':' ? at : colon;
        at = byte == '"' ? end_of_string(text, at + 1) : at;
    }
    at = MIN_OF(at, text.length);
    const struct bytes key = between(text, 1, MAX_OF(colon, (size_t)1));
    *out = (struct json_span){.whole = between(text, 1, at),
                              .key = key.length > 2 ? bytes_of(key.data + 1, key.length - 2) : (struct bytes){0},
                              .value = between(text, colon + 1, at)};
    *rest = bytes_of(text.data + at, text.length - at);
    return out->whole.length > 0;
}

struct bytes json_span_get(struct bytes object, const char *key)
{
    for (struct json_span member; json_span_next(&object, &member);) {
        if (bytes_is(member.key, key)) {
            return member.value;
        }
    }
    return (struct bytes){0};
}
