/* census: see census.h. */
#include "base/input/census.h"

#include <string.h>

#include "base/input/input.h"

enum { VALUE_BYTES = 200, ITEM_BYTES = 48 };

/* The position of the quote that closes the string which opens at `at`, or the text's length. */
static size_t string_end(struct bytes text, size_t at)
{
    for (const uint8_t *quote; (quote = memchr(text.data + at + 1, '"', text.length - at - 1)) != NULL;) {
        size_t backslashes = 0;
        at = (size_t)(quote - text.data);
        while (text.data[at - backslashes - 1] == '\\') {
            backslashes++;
        }
        if (backslashes % 2 == 0) {
            return at;
        }
    }
    return text.length;
}

void census_add(struct census *census, struct bytes text)
{
    size_t mark;
    const bool skips_strings = input_encoding(text, true, &mark) == INPUT_UTF8;
    for (size_t at = 0; at < text.length; at++) {
        const uint8_t byte = text.data[at];
        census->values += byte == '{' || byte == '[' || byte == '"';
        census->items += byte == ',';
        if (byte == '"' && skips_strings) {
            at = string_end(text, at);
        }
    }
}

enum status census_check(const struct census *census, struct error *error)
{
    if (census->values > CENSUS_VALUES_MAX) {
        return error_set(error, STATUS_LIMIT,
                         "the JSON has more than the maximum of %d objects, arrays, keys and strings",
                         CENSUS_VALUES_MAX);
    }
    if (census->items > CENSUS_ITEMS_MAX) {
        return error_set(error, STATUS_LIMIT, "the JSON has more than the maximum of %d items", CENSUS_ITEMS_MAX);
    }
    return STATUS_OK;
}

size_t census_tree_bytes(const struct census *census)
{
    return census->values * VALUE_BYTES + census->items * ITEM_BYTES;
}
