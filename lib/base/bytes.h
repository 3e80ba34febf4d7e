/* bytes: a borrowed (pointer, length) view, and little-endian loads and stores that never read past it.
 *
 * The view owns nothing: its memory belongs to whoever made it and must outlive it. `struct cursor` walks a view;
 * a read past its end sets `bad` once and returns zeros from then on, so a parser may check once at the end of a
 * record and still never touch a byte outside. */
#ifndef SHOAL_BASE_BYTES_H
#define SHOAL_BASE_BYTES_H

#include <endian.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

struct bytes {
    const uint8_t *data;
    size_t length;
};

#define BYTES_LITERAL(text) ((struct bytes){(const uint8_t *)(text), sizeof(text) - 1})

static inline struct bytes bytes_of(const void *data, size_t length)
{
    return (struct bytes){(const uint8_t *)data, length};
}

/* Without the terminating zero. */
static inline struct bytes bytes_of_text(const char *text)
{
    return (struct bytes){(const uint8_t *)text, strlen(text)};
}

static inline bool bytes_equal(struct bytes a, struct bytes b)
{
    return a.length == b.length && (a.length == 0 || memcmp(a.data, b.data, a.length) == 0);
}

static inline bool bytes_is(struct bytes bytes, const char *text)
{
    return bytes_equal(bytes, bytes_of_text(text));
}

/* As a C string, cut off where `to` is full; returns `to`. */
const char *bytes_to_text(char *to, size_t to_size, struct bytes text);
bool bytes_contains(struct bytes whole, const char *part);
int bytes_compare(struct bytes a, struct bytes b); /* lexicographic by unsigned byte, shorter first */
bool bytes_starts_with(struct bytes whole, struct bytes prefix);
bool bytes_ends_with(struct bytes whole, struct bytes suffix);

#define BYTES_BLANKS " \t\n\r" /* JSON's white space */

static inline bool bytes_is_blank(int byte)
{
    return byte == ' ' || byte == '\t' || byte == '\n' || byte == '\r';
}

/* Without the bytes of `set`, such as BYTES_BLANKS, at both ends or at one. */
struct bytes bytes_trim(struct bytes text, const char *set);
struct bytes bytes_trim_start(struct bytes text, const char *set);
struct bytes bytes_trim_end(struct bytes text, const char *set);

/* The value of a hexadecimal digit in either case; -1 for anything else. */
static inline int bytes_hex_digit(int byte)
{
    const int lower = byte | 0x20;
    return byte >= '0' && byte <= '9' ? byte - '0' : lower >= 'a' && lower <= 'f' ? lower - 'a' + 10 : -1;
}

/* memcpy for much that is not read here soon: past the caches, where the CPU can. Fast to multiples of 64. For other
 * threads the copies are in order with what is written behind bytes_copies_end, which waits for them all. */
void bytes_copy_past_cache(void *to, const void *from, size_t length);
void bytes_copies_end(void);

struct cursor {
    const uint8_t *data;
    size_t length;
    size_t at;
    bool bad;
};

struct cursor cursor_of(struct bytes bytes);
size_t cursor_left(const struct cursor *cursor);
uint8_t cursor_u8(struct cursor *cursor);
uint16_t cursor_u16le(struct cursor *cursor);
uint32_t cursor_u32le(struct cursor *cursor);
uint64_t cursor_u64le(struct cursor *cursor);
struct bytes cursor_take(struct cursor *cursor, uint64_t length); /* a view into the source; empty and bad when short */
void cursor_skip(struct cursor *cursor, uint64_t length);

static inline void store_u16le(uint8_t *to, uint16_t value)
{
    const uint16_t stored = htole16(value);
    memcpy(to, &stored, sizeof(stored));
}

static inline void store_u32le(uint8_t *to, uint32_t value)
{
    const uint32_t stored = htole32(value);
    memcpy(to, &stored, sizeof(stored));
}

static inline void store_u64le(uint8_t *to, uint64_t value)
{
    const uint64_t stored = htole64(value);
    memcpy(to, &stored, sizeof(stored));
}

static inline uint16_t load_u16le(const uint8_t *from)
{
    uint16_t stored;
    memcpy(&stored, from, sizeof(stored));
    return le16toh(stored);
}

static inline uint32_t load_u32le(const uint8_t *from)
{
    uint32_t stored;
    memcpy(&stored, from, sizeof(stored));
    return le32toh(stored);
}

static inline uint64_t load_u64le(const uint8_t *from)
{
    uint64_t stored;
    memcpy(&stored, from, sizeof(stored));
    return le64toh(stored);
}

#endif
