/* Fuzzes base/input/sse: any bytes give the same fields however they are divided, each within one line and its maximum. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "base/hash.h"
#include "base/input/sse.h"

enum { LINE_BYTES_MAX = 64 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static uint64_t hash_of_fields(struct bytes stream, size_t piece)
{
    struct sse sse;
    uint64_t hash = 0;
    sse_init(&sse, LINE_BYTES_MAX);
    for (size_t at = 0; at < stream.length; at += piece) {
        struct bytes input = bytes_of(stream.data + at, MIN_OF(piece, stream.length - at)), value;
        for (enum sse_field field; (field = sse_next(&sse, &input, &value)) != SSE_NONE;) {
            CHECK(!sse.overflow && value.length < LINE_BYTES_MAX && memchr(value.data, '\n', value.length) == NULL);
            hash = hash_xx64(value.data, value.length, hash ^ field);
        }
        CHECK(input.length == 0);
    }
    hash ^= sse.overflow;
    sse_free(&sse);
    return hash;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    CHECK(hash_of_fields(bytes_of(data, size), size) == hash_of_fields(bytes_of(data, size), 1 + size % 23));
    return 0;
}
