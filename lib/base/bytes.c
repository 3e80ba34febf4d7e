/* bytes: views, the bounded cursor, and byte order. */
#include "base/bytes.h"

#include <stdio.h>
#include <string.h>

#if defined(__x86_64__)
#include <emmintrin.h>
#endif

#include "base/check.h"

int bytes_compare(struct bytes a, struct bytes b)
{
    size_t common = MIN_OF(a.length, b.length);
    int order = common == 0 ? 0 : memcmp(a.data, b.data, common);
    if (order != 0)
        return order < 0 ? -1 : 1;
    return (a.length > b.length) - (a.length < b.length);
}

const char *bytes_to_text(char *to, size_t to_size, struct bytes text)
{
    (void)snprintf(to, to_size, "%.*s", (int)text.length, text.length > 0 ? (const char *)text.data : "");
    return to;
}

bool bytes_contains(struct bytes whole, const char *part)
{
    return whole.length > 0 && memmem(whole.data, whole.length, part, strlen(part)) != NULL;
}

bool bytes_ends_with(struct bytes whole, struct bytes suffix)
{
    return suffix.length == 0 || (whole.length >= suffix.length &&
                                  memcmp(whole.data + whole.length - suffix.length, suffix.data, suffix.length) == 0);
}

static bool is_in(const char *set, uint8_t byte)
{
    while (*set != 0 && (uint8_t)*set != byte)
        set++;
    return *set != 0;
}

struct bytes bytes_trim_start(struct bytes text, const char *set)
{
    while (text.length > 0 && is_in(set, text.data[0]))
        text = bytes_of(text.data + 1, text.length - 1);
    return text;
}

struct bytes bytes_trim_end(struct bytes text, const char *set)
{
    while (text.length > 0 && is_in(set, text.data[text.length - 1]))
        text.length--;
    return text;
}

struct bytes bytes_trim(struct bytes text, const char *set)
{
    return bytes_trim_end(bytes_trim_start(text, set), set);
}

bool bytes_starts_with(struct bytes whole, struct bytes prefix)
{
    return whole.length >= prefix.length && (prefix.length == 0 || memcmp(whole.data, prefix.data, prefix.length) == 0);
}

#if defined(__x86_64__)
/* `to` and `length` are multiples of 64: whole cache lines, which then need not be read first. */
static void stream_lines(uint8_t *to, const uint8_t *from, size_t length)
{
    for (size_t i = 0; i < length; i += 64) {
        const __m128i *source = (const __m128i *)(const void *)(from + i);
        __m128i *line = (__m128i *)(void *)(to + i);
        const __m128i a = _mm_loadu_si128(source), b = _mm_loadu_si128(source + 1);
        const __m128i c = _mm_loadu_si128(source + 2), d = _mm_loadu_si128(source + 3);
        _mm_stream_si128(line, a);
        _mm_stream_si128(line + 1, b);
        _mm_stream_si128(line + 2, c);
        _mm_stream_si128(line + 3, d);
    }
}
#endif

void bytes_copy_past_cache(void *to, const void *from, size_t length)
{
    size_t lines = 0;
#if defined(__x86_64__)
    if ((uintptr_t)to % 64 == 0) {
        lines = length / 64 * 64;
        stream_lines(to, from, lines);
    }
#endif
    if (length > lines)
        memcpy((uint8_t *)to + lines, (const uint8_t *)from + lines, length - lines);
}

void bytes_copies_end(void)
{
#if defined(__x86_64__)
    _mm_sfence();
#endif
}

struct cursor cursor_of(struct bytes bytes)
{
    return (struct cursor){.data = bytes.data, .length = bytes.length};
}

size_t cursor_left(const struct cursor *cursor)
{
    CHECK(cursor->at <= cursor->length);
    return cursor->length - cursor->at;
}

/* The next `length` bytes, or NULL, and the cursor goes bad and stands at the end. */
static const uint8_t *advance(struct cursor *cursor, uint64_t length)
{
    if (cursor->bad || length > cursor_left(cursor)) {
        cursor->bad = true;
        cursor->at = cursor->length;
        return NULL;
    }
    const uint8_t *from = cursor->data + cursor->at;
    cursor->at += (size_t)length;
    return from;
}

uint8_t cursor_u8(struct cursor *cursor)
{
    const uint8_t *from = advance(cursor, 1);
    return from == NULL ? 0 : from[0];
}

uint16_t cursor_u16le(struct cursor *cursor)
{
    const uint8_t *from = advance(cursor, 2);
    return from == NULL ? 0 : load_u16le(from);
}

uint32_t cursor_u32le(struct cursor *cursor)
{
    const uint8_t *from = advance(cursor, 4);
    return from == NULL ? 0 : load_u32le(from);
}

uint64_t cursor_u64le(struct cursor *cursor)
{
    const uint8_t *from = advance(cursor, 8);
    return from == NULL ? 0 : load_u64le(from);
}

struct bytes cursor_take(struct cursor *cursor, uint64_t length)
{
    if (length == 0 && !cursor->bad)
        return (struct bytes){cursor->data, 0};
    const uint8_t *from = advance(cursor, length);
    return from == NULL ? (struct bytes){NULL, 0} : (struct bytes){from, (size_t)length};
}

void cursor_skip(struct cursor *cursor, uint64_t length)
{
    if (length > 0)
        (void)advance(cursor, length);
}
