/* vocab_text: a walk over the outer two objects, and two readers of lists.
 *
 * Every function moves `at` forward over what it has read and returns false at the first byte that is not as it should
 * be; the caller then gives up the list, never the document. */
#include "model/vocabulary/vocab_text.h"

#include <string.h>

#include "base/array.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "base/utf8.h"

enum { ID_DIGITS_MAX = 7 };

struct walk {
    const uint8_t *data;
    size_t length, at;
    struct arena *arena;
};

static void skip_space(struct walk *walk)
{
    while (walk->at < walk->length && (walk->data[walk->at] == ' ' || walk->data[walk->at] == '\n' ||
                                       walk->data[walk->at] == '\r' || walk->data[walk->at] == '\t'))
        walk->at++;
}

static bool take(struct walk *walk, uint8_t wanted)
{
    skip_space(walk);
    if (walk->at == walk->length || walk->data[walk->at] != wanted)
        return false;
    walk->at++;
    return true;
}

static bool next_is(struct walk *walk, uint8_t wanted)
{
    skip_space(walk);
    return walk->at < walk->length && walk->data[walk->at] == wanted;
}

/* ---- strings ------------------------------------------------------------------------------------------------ */

/* Steps to the closing quote of a string whose first byte is at `at`. */
static bool skip_to_quote(struct walk *walk, bool *escaped)
{
    *escaped = false;
    while (walk->at < walk->length) {
        uint8_t c = walk->data[walk->at];
        if (c == '"')
            return true;
        size_t step = 1;
        if (c == '\\') {
            *escaped = true;
            step = 2;
        } else if (c >= 0x80) {
            step = utf8_character_bytes(bytes_of(walk->data + walk->at, walk->length - walk->at));
        }
        if (c < 0x20 || step == 0)
            return false;
        walk->at += step;
    }
    return false;
}

static bool hex4(struct bytes text, size_t at, uint32_t *out)
{
    *out = 0;
    if (text.length - at < 4)
        return false;
    for (size_t i = at; i < at + 4; i++) {
        int digit = bytes_hex_digit(text.data[i]);
        if (digit < 0)
            return false;
        *out = *out << 4 | (uint32_t)digit;
    }
    return true;
}

/* The character of \uXXXX, or of two of them, whose first digit is at *at. */
static bool take_hex_escape(struct bytes raw, size_t *at, uint32_t *point)
{
    uint32_t low;
    if (!hex4(raw, *at, point) || (*point >= 0xdc00 && *point <= 0xdfff))
        return false;
    *at += 4;
    if (*point < 0xd800 || *point > 0xdbff)
        return true;
    if (raw.length - *at < 6 || raw.data[*at] != '\\' || raw.data[*at + 1] != 'u' || !hex4(raw, *at + 2, &low) ||
        low < 0xdc00 || low > 0xdfff)
        return false;
    *at += 6;
    *point = 0x10000 + ((*point - 0xd800) << 10) + (low - 0xdc00);
    return true;
}

static bool unescape(struct bytes raw, struct arena *arena, struct bytes *out)
{
    static const char escapes[] = "\"\"\\\\//b\bf\fn\nr\rt\t";
    uint8_t *copy = arena_alloc(arena, raw.length);
    size_t length = 0;
    for (size_t at = 0; copy != NULL && at < raw.length;) {
        if (raw.data[at] != '\\') {
            copy[length++] = raw.data[at++];
            continue;
        }
        uint8_t letter = raw.data[at + 1]; /* skip_to_quote has seen that something follows */
        at += 2;
        if (letter == 'u') {
            uint32_t point;
            if (!take_hex_escape(raw, &at, &point))
                return false;
            length += utf8_encode(point, copy + length);
            continue;
        }
        size_t i = 0;
        while (i + 1 < sizeof escapes - 1 && (uint8_t)escapes[i] != letter)
            i += 2;
        if (i + 1 >= sizeof escapes - 1)
            return false;
        copy[length++] = (uint8_t)escapes[i + 1];
    }
    *out = bytes_of(copy, length);
    return copy != NULL;
}

static bool take_string(struct walk *walk, struct bytes *out)
{
    bool escaped;
    if (!take(walk, '"'))
        return false;
    size_t begin = walk->at;
    if (!skip_to_quote(walk, &escaped))
        return false;
    struct bytes raw = bytes_of(walk->data + begin, walk->at - begin);
    walk->at++;
    *out = raw;
    return !escaped || unescape(raw, walk->arena, out);
}

/* ---- the lists ---------------------------------------------------------------------------------------------- */

static bool take_id(struct walk *walk, uint32_t *out)
{
    skip_space(walk);
    size_t begin = walk->at;
    *out = 0;
    while (walk->at < walk->length && walk->data[walk->at] >= '0' && walk->data[walk->at] <= '9' &&
           walk->at - begin <= ID_DIGITS_MAX)
        *out = *out * 10 + (walk->data[walk->at++] - (uint32_t)'0');
    size_t digits = walk->at - begin;
    return digits > 0 && digits <= ID_DIGITS_MAX && (digits == 1 || walk->data[begin] != '0') &&
           (next_is(walk, ',') || next_is(walk, '}'));
}

static bool read_vocab(struct walk *walk, struct vocab_text *out)
{
    size_t capacity = 0;
    if (!take(walk, '{'))
        return false;
    if (take(walk, '}'))
        return true;
    do {
        ARRAY_RESERVE(out->vocab, capacity, out->vocab_count + 1);
        struct vocab_text_entry *entry = &out->vocab[out->vocab_count++];
        if (!take_string(walk, &entry->piece) || !take(walk, ':') || !take_id(walk, &entry->id))
            return false;
    } while (take(walk, ','));
    return take(walk, '}');
}

/* "left right", or ["left", "right"] since tokenizers 0.20. */
static bool take_merge(struct walk *walk, struct vocab_text_merge *merge)
{
    if (take(walk, '['))
        return take_string(walk, &merge->left) && take(walk, ',') && take_string(walk, &merge->right) &&
               take(walk, ']');
    struct bytes text;
    if (!take_string(walk, &text))
        return false;
    const uint8_t *space = text.length == 0 ? NULL : memchr(text.data, ' ', text.length);
    if (space == NULL)
        return false;
    merge->left = bytes_of(text.data, (size_t)(space - text.data));
    merge->right = bytes_of(space + 1, text.length - merge->left.length - 1);
    return memchr(merge->right.data, ' ', merge->right.length) == NULL;
}

static bool read_merges(struct walk *walk, struct vocab_text *out)
{
    size_t capacity = 0;
    if (!take(walk, '['))
        return false;
    if (take(walk, ']'))
        return true;
    do {
        ARRAY_RESERVE(out->merges, capacity, out->merges_count + 1);
        if (!take_merge(walk, &out->merges[out->merges_count++]))
            return false;
    } while (take(walk, ','));
    return take(walk, ']');
}

/* ---- the walk ----------------------------------------------------------------------------------------------- */

/* Steps over any value. What is inside is base/json's to judge; here it only has to be found again. */
static bool skip_value(struct walk *walk)
{
    size_t depth = 0;
    skip_space(walk);
    while (walk->at < walk->length) {
        uint8_t c = walk->data[walk->at];
        bool escaped;
        if (depth == 0 && (c == ',' || c == '}' || c == ']'))
            return true;
        walk->at++;
        if (c == '"' && (!skip_to_quote(walk, &escaped) || walk->at++ == walk->length))
            return false;
        if ((c == '[' || c == '{') && ++depth > JSON_DEPTH_MAX)
            return false;
        if (c == ']' || c == '}')
            depth--;
    }
    return false;
}

/* Where the two lists are in the text: [begin, end), empty where there is none. */
struct places {
    size_t begin[2], end[2];
    size_t count;
};

/* Takes the list out of the document if it is as expected, and steps over it otherwise. */
static bool visit_list(struct walk *walk, bool is_vocab, struct vocab_text *out, struct places *places)
{
    skip_space(walk);
    size_t begin = walk->at;
    bool *has = is_vocab ? &out->has_vocab : &out->has_merges;
    if (!*has && (is_vocab ? read_vocab(walk, out) : read_merges(walk, out))) {
        *has = true;
        places->begin[places->count] = begin;
        places->end[places->count++] = walk->at;
        return true;
    }
    if (!*has && is_vocab)
        out->vocab_count = 0;
    if (!*has && !is_vocab)
        out->merges_count = 0;
    walk->at = begin;
    return skip_value(walk);
}

static bool visit_model(struct walk *walk, struct vocab_text *out, struct places *places)
{
    struct bytes key;
    if (!next_is(walk, '{'))
        return skip_value(walk);
    if (!take(walk, '{') || take(walk, '}'))
        return true;
    do {
        if (!take_string(walk, &key) || !take(walk, ':'))
            return false;
        bool is_vocab = bytes_equal(key, BYTES_LITERAL("vocab"));
        bool listed = is_vocab || bytes_equal(key, BYTES_LITERAL("merges"));
        if (!(listed ? visit_list(walk, is_vocab, out, places) : skip_value(walk)))
            return false;
    } while (take(walk, ','));
    return take(walk, '}');
}

static bool visit_root(struct walk *walk, struct vocab_text *out, struct places *places)
{
    struct bytes key;
    bool seen = false;
    if (!take(walk, '{'))
        return false;
    do {
        if (!take_string(walk, &key) || !take(walk, ':'))
            return false;
        bool is_model = !seen && bytes_equal(key, BYTES_LITERAL("model"));
        seen = seen || is_model;
        if (!(is_model ? visit_model(walk, out, places) : skip_value(walk)))
            return false;
    } while (take(walk, ','));
    return take(walk, '}');
}

bool vocab_text_split(struct bytes text, struct arena *arena, struct vocab_text *out, struct buf *rest)
{
    struct walk walk = {.data = text.data, .length = text.length, .arena = arena};
    struct places places = {0};
    *out = (struct vocab_text){0};
    if (!visit_root(&walk, out, &places))
        places.count = 0;
    size_t copied = 0;
    for (size_t i = 0; i < places.count; i++) {
        buf_append(rest, text.data + copied, places.begin[i] - copied);
        buf_append_text(rest, text.data[places.begin[i]] == '{' ? "{}" : "[]");
        copied = places.end[i];
    }
    if (places.count > 0 && !rest->overflow) {
        buf_append(rest, text.data + copied, text.length - copied);
        return !rest->overflow;
    }
    vocab_text_free(out);
    return false;
}

void vocab_text_free(struct vocab_text *lists)
{
    mem_free(lists->vocab);
    mem_free(lists->merges);
    *lists = (struct vocab_text){0};
}
