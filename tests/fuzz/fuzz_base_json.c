/* Fuzzes base/json/json: whatever is accepted must write itself, and what was written must read back to the same text.
 * base/json/span must stay within any text, and find as many items in JSON as the parser. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "base/input/census.h"
#include "base/json/json.h"
#include "base/json/span.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static size_t count_spans(struct bytes text)
{
    size_t count = 0;
    struct bytes rest = text;
    for (struct json_span span; json_span_next(&rest, &span); count++) {
        CHECK(span.whole.data > text.data && span.whole.data + span.whole.length <= text.data + text.length);
        CHECK(span.key.length + span.value.length <= span.whole.length);
    }
    return count;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct json *first = NULL, *second = NULL;
    struct error error;
    struct buf once, twice;
    struct census given = {0}, written = {0};
    census_add(&given, bytes_of(data, size));
    const size_t spans = count_spans(bytes_trim_start(bytes_of(data, size), BYTES_BLANKS));
    if (json_parse(bytes_of(data, size), &first, &error) != STATUS_OK)
        return 0;
    CHECK(json_kind(first) < JSON_ARRAY || spans == json_count(first));
    buf_init(&once, size * 32 + 64);
    buf_init(&twice, size * 32 + 64);
    json_write_value(&once, first);
    CHECK(!once.overflow);
    census_add(&written, buf_bytes(&once));
    CHECK(given.values == written.values && given.items == written.items);
    enum status status = json_parse(buf_bytes(&once), &second, &error);
    CHECK(status == STATUS_OK);
    json_write_value(&twice, second);
    CHECK(bytes_equal(buf_bytes(&once), buf_bytes(&twice)));
    json_free(first);
    json_free(second);
    buf_free(&once);
    buf_free(&twice);
    return 0;
}
