/* grammar/automaton/class: code points as bytes: sets of them become small UTF-8 automata, texts become literals.
 *
 * A range of code points is cut where the encoding's length changes, then into pieces whose bytes vary independently
 * (the classic construction: cut at the boundaries of the lower bytes until each piece is a product of byte ranges). */
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/utf8.h"
#include "grammar/automaton/dense.h"
#include "grammar/automaton/node.h"

enum { COMPACT_MIN = 4 /* pieces */, CLASSES_KEPT_MAX = 64 };
enum { CODE_MAX = 0x10ffff, SURROGATE_FIRST = 0xd800, SURROGATE_LAST = 0xdfff };

/* Alternatives that wait to become one choice. */
struct pieces {
    struct builder *builder;
    uint32_t *nodes;
    size_t count, capacity;
    struct byte_set single; /* all one-byte spellings together */
};

static void piece_add(struct pieces *pieces, uint32_t node)
{
    if (node == 0)
        return;
    if (pieces->count == pieces->capacity) {
        size_t capacity = MAX_OF(pieces->capacity * 2, (size_t)16);
        uint32_t *larger = arena_alloc_array(&pieces->builder->arena, capacity, sizeof *larger);
        if (larger == NULL) {
            builder_fail(pieces->builder, STATUS_LIMIT, "the grammar needs more than %d MiB; make it smaller",
                         BUILDER_BYTES_MAX >> 20);
            return;
        }
        if (pieces->count > 0)
            memcpy(larger, pieces->nodes, pieces->count * sizeof *larger);
        pieces->nodes = larger;
        pieces->capacity = capacity;
    }
    pieces->nodes[pieces->count++] = node;
}

static uint32_t byte_range(struct builder *builder, unsigned low, unsigned high)
{
    struct byte_set set = {0};
    byte_set_add(&set, low, high);
    return builder_byte_set(builder, set.bits);
}

static bool is_scalar(uint32_t code)
{
    return code <= CODE_MAX && (code < SURROGATE_FIRST || code > SURROGATE_LAST);
}

/* first…last have the same length and differ in independent bytes only. */
static void add_product(struct pieces *pieces, uint32_t first, uint32_t last)
{
    uint8_t low[4], high[4];
    uint32_t nodes[4];
    unsigned length = (unsigned)utf8_encode(first, low);
    utf8_encode(last, high);
    for (unsigned i = 0; i < length; i++)
        nodes[i] = byte_range(pieces->builder, low[i], high[i]);
    piece_add(pieces, builder_sequence(pieces->builder, nodes, length));
}

/* Codes of one encoded length. Where the lower 6·k bits don't run through, the ragged ends are cut off. */
static void add_range(struct pieces *pieces, uint32_t first, uint32_t last)
{
    for (unsigned k = 1; k < 4; k++) {
        uint32_t low_bits = (UINT32_C(1) << 6 * k) - 1;
        if ((first & ~low_bits) == (last & ~low_bits))
            continue;
        if ((first & low_bits) != 0) {
            add_range(pieces, first, first | low_bits);
            add_range(pieces, (first | low_bits) + 1, last);
            return;
        }
        if ((last & low_bits) != low_bits) {
            add_range(pieces, first, (last & ~low_bits) - 1);
            add_range(pieces, last & ~low_bits, last);
            return;
        }
    }
    add_product(pieces, first, last);
}

static void add_codes(struct pieces *pieces, uint32_t first, uint32_t last)
{
    static const uint32_t length_last[] = {0x7f, 0x7ff, 0xffff, CODE_MAX};
    for (unsigned i = 0; i < COUNT_OF(length_last) && first <= last; i++) {
        uint32_t end = MIN_OF(last, length_last[i]);
        if (first > end)
            continue;
        if (i == 0)
            byte_set_add(&pieces->single, first, MIN_OF(end, length_last[0])); /* gcc -O3 doesn't see that it is */
        else
            add_range(pieces, first, end);
        first = end + 1;
    }
}

/* The spelling inside a JSON string of a code point that can't stand for itself there; 0: it can. */
static unsigned json_escape(uint32_t code, char out[7])
{
    static const char hex[] = "0123456789abcdef";
    static const char short_forms[] = "\b\f\n\r\t\"\\", letters[] = "bfnrt\"\\";
    if (code >= 0x20 && code != '"' && code != '\\')
        return 0;
    out[0] = '\\';
    const char *found = code == 0 ? NULL : strchr(short_forms, (int)code);
    if (found != NULL) {
        out[1] = letters[found - short_forms];
        return 2;
    }
    memcpy(out + 1, "u00", 3);
    out[4] = hex[code >> 4 & 15];
    out[5] = hex[code & 15];
    return 6;
}

static void add_spelled(struct pieces *pieces, uint32_t first, uint32_t last, enum builder_spelling spelling)
{
    while (spelling == BUILDER_JSON && first <= last && first <= '\\') {
        char escaped[7];
        unsigned length = json_escape(first, escaped);
        if (length > 0)
            piece_add(pieces, builder_bytes(pieces->builder, bytes_of(escaped, length)));
        else
            byte_set_add(&pieces->single, first, first);
        first++;
    }
    if (first > last)
        return;
    if (first < SURROGATE_FIRST)
        add_codes(pieces, first, MIN_OF(last, (uint32_t)SURROGATE_FIRST - 1));
    if (last > SURROGATE_LAST)
        add_codes(pieces, MAX_OF(first, (uint32_t)SURROGATE_LAST + 1), MIN_OF(last, (uint32_t)CODE_MAX));
}

static int by_first(const void *one, const void *other)
{
    const struct code_range *a = one, *b = other;
    return a->first < b->first ? -1 : a->first > b->first;
}

static uint32_t find_class(const struct builder *builder, const struct code_range *sorted, size_t count,
                           enum builder_spelling spelling)
{
    for (uint32_t i = 0; i < builder->classes_count; i++) {
        const struct made_class *made = &builder->classes[i];
        if (made->count == count && made->spelling == spelling &&
            memcmp(made->ranges, sorted, count * sizeof *sorted) == 0)
            return made->node;
    }
    return 0;
}

static void keep_class(struct builder *builder, struct made_class made)
{
    if (builder->classes_count >= CLASSES_KEPT_MAX || made.node == 0)
        return;
    if (builder_grow(builder, (void **)&builder->classes, &builder->classes_capacity, builder->classes_count, 1,
                     sizeof made))
        builder->classes[builder->classes_count++] = made;
}

uint32_t builder_class(struct builder *builder, const struct code_range *ranges, size_t count,
                       enum builder_spelling spelling)
{
    if (builder_failed(builder))
        return 0;
    if (count == 1 && ranges->first == ranges->last && is_scalar(ranges->first)) {
        uint8_t text[4];
        return builder_spelled(builder, bytes_of(text, utf8_encode(ranges->first, text)), spelling);
    }
    struct code_range *sorted = arena_dup(&builder->arena, ranges, count * sizeof *sorted);
    if (sorted == NULL)
        return builder_fail(builder, STATUS_LIMIT, "the grammar needs more than %d MiB; make it smaller",
                            BUILDER_BYTES_MAX >> 20);
    qsort(sorted, count, sizeof *sorted, by_first);
    uint32_t made = find_class(builder, sorted, count, spelling);
    if (made != 0)
        return made;
    struct pieces pieces = {.builder = builder};
    for (size_t i = 0; i < count;) {
        struct code_range merged = sorted[i++];
        merged.last = MIN_OF(merged.last, (uint32_t)CODE_MAX);
        while (i < count && sorted[i].first <= merged.last + 1) {
            merged.last = MAX_OF(merged.last, sorted[i].last);
            i++;
        }
        add_spelled(&pieces, merged.first, MIN_OF(merged.last, (uint32_t)CODE_MAX), spelling);
    }
    const uint64_t *bits = pieces.single.bits;
    if ((bits[0] | bits[1] | bits[2] | bits[3]) != 0)
        piece_add(&pieces, builder_byte_set(builder, bits));
    if (builder_failed(builder))
        return 0;
    uint32_t choice = builder_choice(builder, pieces.nodes, pieces.count);
    if (pieces.count >= COMPACT_MIN)
        choice = dense_compact(builder, choice);
    keep_class(builder, (struct made_class){sorted, count, spelling, choice});
    return choice;
}

uint32_t builder_decode(struct bytes text, size_t *at)
{
    uint32_t code;
    const int length = utf8_decode(bytes_of(text.data + *at, text.length - *at), &code);
    if (length <= 0)
        return UINT32_MAX;
    *at += (size_t)length;
    return code;
}

uint32_t builder_spelled(struct builder *builder, struct bytes text, enum builder_spelling spelling)
{
    if (builder_failed(builder))
        return 0;
    if (text.length > BUILDER_BYTES_MAX / 16)
        return builder_fail(builder, STATUS_LIMIT, "a string in the grammar is too long");
    uint8_t *out = arena_alloc(&builder->arena, text.length * 6);
    if (out == NULL)
        return builder_fail(builder, STATUS_LIMIT, "the grammar needs more than %d MiB; make it smaller",
                            BUILDER_BYTES_MAX >> 20);
    size_t length = 0;
    for (size_t at = 0; at < text.length;) {
        size_t before = at;
        uint32_t code = builder_decode(text, &at);
        if (code == UINT32_MAX)
            return builder_fail(builder, STATUS_INVALID, "a string in the grammar is not valid UTF-8");
        char escaped[7];
        unsigned escape = spelling == BUILDER_JSON ? json_escape(code, escaped) : 0;
        if (escape > 0)
            memcpy(out + length, escaped, escape);
        else
            memcpy(out + length, text.data + before, at - before);
        length += escape > 0 ? escape : at - before;
    }
    return builder_bytes(builder, bytes_of(out, length));
}
