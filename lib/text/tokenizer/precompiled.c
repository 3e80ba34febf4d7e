/* precompiled: the walk. A node's word holds, from the top: leaf flag or value, offset (22 bits, and a shift flag),
 * has-leaf, label. */
#include "text/tokenizer/precompiled.h"

#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "base/utf8.h"
#include "text/unicode/unicode.h"

enum { CLUSTER_BYTES_MAX = 5 };

struct precompiled {
    struct bytes nodes;    /* 32-bit words */
    struct bytes replaced; /* zero-terminated texts */
    /* By a character's first byte: the map doesn't change it. Of ASCII (but CR, which may join what follows), and of
     * ideographs where nothing in the map begins like them. */
    bool stays[256];
};

static size_t search(const struct precompiled *map, struct bytes text, bool shortest, struct bytes *to);
static bool begins(const struct precompiled *map, uint8_t byte);

enum status precompiled_new(struct bytes map, struct precompiled **out, struct error *error)
{
    struct precompiled *made = mem_new(struct precompiled);
    if (map.length > 0) {
        struct cursor cursor = cursor_of(map);
        made->nodes = cursor_take(&cursor, cursor_u32le(&cursor));
        made->replaced = cursor_take(&cursor, cursor_left(&cursor));
        bool ended = made->replaced.length > 0 && made->replaced.data[made->replaced.length - 1] == 0;
        if (cursor.bad || made->nodes.length % 4 != 0 || made->nodes.length == 0 || !ended ||
            !utf8_valid(made->replaced)) {
            mem_free(made);
            return error_set(error, STATUS_INVALID, "normalizer Precompiled: the map is damaged");
        }
    }
    for (uint8_t c = 0; c < 0x80; c++) {
        struct bytes ignored;
        made->stays[c] = c != '\r' && search(made, bytes_of(&c, 1), true, &ignored) == 0;
    }
    for (uint8_t lead = 0xe4; lead <= 0xe9; lead++) /* U+4000 to U+9FFF */
        made->stays[lead] = !begins(made, lead);
    *out = made;
    return STATUS_OK;
}

void precompiled_free(struct precompiled *precompiled)
{
    mem_free(precompiled);
}

static bool node(const struct precompiled *map, size_t at, uint32_t *out)
{
    if (at >= map->nodes.length / 4)
        return false;
    *out = load_u32le(map->nodes.data + 4 * at);
    return true;
}

static size_t offset_of(uint32_t word)
{
    return (size_t)(word >> 10) << ((word & (1U << 9)) >> 6);
}

static bool text_at(const struct precompiled *map, uint32_t offset, struct bytes *to)
{
    if (offset >= map->replaced.length)
        return false;
    const uint8_t *start = map->replaced.data + offset;
    if ((*start & 0xc0) == 0x80) /* not where a text starts */
        return false;
    *to = bytes_of(start, strlen((const char *)start));
    return true;
}

/* Walks the trie along `text`; stops at the first match (shortest) or goes on to the longest. */
static size_t search(const struct precompiled *map, struct bytes text, bool shortest, struct bytes *to)
{
    uint32_t word = 0, leaf = 0;
    size_t at = 0, found = 0;
    if (!node(map, 0, &word))
        return 0;
    at = offset_of(word);
    for (size_t i = 0; i < text.length && text.data[i] != 0; i++) {
        at ^= text.data[i];
        if (!node(map, at, &word) || (word & 0x800000ffU) != text.data[i])
            break;
        at ^= offset_of(word);
        if ((word >> 8 & 1) != 0 && node(map, at, &leaf) && text_at(map, leaf & 0x7fffffffU, to)) {
            found = i + 1;
            if (shortest)
                break;
        }
    }
    return found;
}

/* Whether anything in the trie begins with the byte. */
static bool begins(const struct precompiled *map, uint8_t byte)
{
    uint32_t word = 0;
    return node(map, 0, &word) && node(map, offset_of(word) ^ byte, &word) && (word & 0x800000ffU) == byte;
}

size_t precompiled_longest(const struct precompiled *precompiled, struct bytes text, struct bytes *to)
{
    struct bytes ignored;
    size_t length = search(precompiled, text, false, &ignored);
    if (length > 0)
        *to = ignored;
    return length;
}

/* How many bytes in front are characters of their own that stay as they are. */
static size_t unchanged(const struct precompiled *map, struct bytes text)
{
    size_t length = 0, last = 0;
    while (length < text.length && map->stays[text.data[length]]) {
        last = length;
        length += text.data[length] < 0x80 ? 1 : 3;
    }
    return length < text.length && text.data[length] >= 0x80 ? last : length; /* a mark may follow the last one */
}

static void apply_character(const struct precompiled *map, struct bytes character, struct buf *out)
{
    struct bytes to;
    buf_append_bytes(out, search(map, character, true, &to) > 0 ? to : character);
}

void precompiled_apply(const struct precompiled *map, struct bytes text, struct buf *out)
{
    if (map->nodes.length == 0) {
        buf_append_bytes(out, text);
        return;
    }
    for (size_t at = 0; at < text.length;) {
        size_t plain = unchanged(map, bytes_of(text.data + at, text.length - at));
        buf_append(out, text.data + at, plain);
        at += plain;
        if (at == text.length)
            break;
        size_t length = unicode_cluster(bytes_of(text.data + at, text.length - at));
        struct bytes cluster = bytes_of(text.data + at, length), to;
        at += length;
        if (length <= CLUSTER_BYTES_MAX && search(map, cluster, true, &to) > 0) {
            buf_append_bytes(out, to);
            continue;
        }
        for (size_t i = 0; i < cluster.length;) {
            uint32_t ignored;
            int width = utf8_decode(bytes_of(cluster.data + i, cluster.length - i), &ignored);
            CHECK(width > 0);
            if ((size_t)width == length && length <= CLUSTER_BYTES_MAX) { /* it was looked for already */
                buf_append_bytes(out, cluster);
                break;
            }
            apply_character(map, bytes_of(cluster.data + i, (size_t)width), out);
            i += (size_t)width;
        }
    }
}
