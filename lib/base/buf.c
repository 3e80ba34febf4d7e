/* buf: growth by doubling up to the maximum.
 *
 * The hidden terminating zero is why capacity is always at least length + 1. */
#include "base/buf.h"

#include <string.h>

#include "base/check.h"
#include "base/format.h"
#include "base/mem.h"

/* Enough for the head of an answer or a chunk of a stream, which would otherwise be moved three times. */
enum { CAPACITY_FIRST = 512 };

void buf_init(struct buf *buf, size_t max)
{
    CHECK(max < SIZE_MAX / 2);
    *buf = (struct buf){.max = max};
}

void buf_free(struct buf *buf)
{
    mem_free(buf->data);
    *buf = (struct buf){.max = buf->max};
}

void buf_clear(struct buf *buf)
{
    buf->length = 0;
    buf->overflow = false;
    if (buf->data != NULL)
        buf->data[0] = 0;
}

uint8_t *buf_reserve(struct buf *buf, size_t length)
{
    if (buf->overflow || length > buf->max - buf->length) {
        buf->overflow = true;
        return NULL;
    }
    size_t needed = buf->length + length + 1;
    if (needed > buf->capacity) {
        size_t capacity = MAX_OF(buf->capacity * 2, (size_t)CAPACITY_FIRST);
        capacity = MAX_OF(MIN_OF(capacity, buf->max + 1), needed);
        buf->data = mem_realloc_array(buf->data, capacity, 1);
        buf->capacity = capacity;
    }
    /* Zeros at both ends: nothing filled yet, and everything filled, are C strings. */
    buf->data[buf->length] = 0;
    buf->data[buf->length + length] = 0;
    return buf->data + buf->length;
}

void buf_append(struct buf *buf, const void *data, size_t length)
{
    /* The capacity is never more than the maximum and its zero. */
    const bool fits = length < buf->capacity - buf->length && !buf->overflow;
    if (length == 0 || (!fits && buf_reserve(buf, length) == NULL))
        return;
    uint8_t *to = buf->data + buf->length;
    buf->length += length;
    to[length] = 0;
    memcpy(to, data, length);
}

void buf_append_bytes(struct buf *buf, struct bytes bytes)
{
    buf_append(buf, bytes.data, bytes.length);
}

void buf_append_text(struct buf *buf, const char *text)
{
    buf_append(buf, text, strlen(text));
}

void buf_append_u32le(struct buf *buf, uint32_t value)
{
    buf_append(buf, &(uint32_t){htole32(value)}, sizeof(value));
}

void buf_append_u64le(struct buf *buf, uint64_t value)
{
    buf_append(buf, &(uint64_t){htole64(value)}, sizeof(value));
}

void buf_append_u8(struct buf *buf, uint8_t value)
{
    buf_append(buf, &value, 1);
}

void buf_printf(struct buf *buf, const char *format, ...)
{
    va_list args;
    va_start(args, format);
    buf_vprintf(buf, format, args);
    va_end(args);
}

/* Into the room there is; formatted once more only if that was too little. */
void buf_vprintf(struct buf *buf, const char *format, va_list args)
{
    const size_t room = buf->overflow || buf->data == NULL ? 0 : buf->capacity - buf->length;
    va_list again;
    va_copy(again, args);
    const int length = format_into_v(room > 0 ? (char *)buf->data + buf->length : NULL, room, format, args);
    CHECK(length >= 0);
    const bool fits = (size_t)length < room && (size_t)length <= buf->max - buf->length;
    uint8_t *to = fits ? NULL : buf_reserve(buf, (size_t)length);
    if (to != NULL) {
        format_into_v((char *)to, (size_t)length + 1, format, again);
    }
    if (fits || to != NULL) {
        buf->length += (size_t)length;
    } else if (room > 0) {
        buf->data[buf->length] = 0; /* nothing of it stays */
    }
    va_end(again);
}

void buf_consume(struct buf *buf, size_t length)
{
    CHECK(length <= buf->length);
    if (length == 0)
        return;
    memmove(buf->data, buf->data + length, buf->length - length);
    buf->length -= length;
    buf->data[buf->length] = 0;
}

struct bytes buf_bytes(const struct buf *buf)
{
    return (struct bytes){buf->data, buf->length};
}

const char *buf_text(const struct buf *buf)
{
    return buf->data == NULL ? "" : (const char *)buf->data;
}
