/* grammar/syntax/pattern: classes and escapes as sets of code points, and those as nodes. See pattern.h. */
#include "grammar/syntax/pattern.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "grammar/automaton/node.h"
#include "grammar/syntax/property.h"

enum { RANGES_MAX = 1600, CODE_LAST = 0x10ffff };

struct ranges {
    struct code_range list[RANGES_MAX];
    size_t count;
};

static const struct code_range DIGIT[] = {{'0', '9'}};
static const struct code_range WORD[] = {{'0', '9'}, {'A', 'Z'}, {'_', '_'}, {'a', 'z'}};
static const struct code_range SPACE[] = {{'\t', '\r'},     {' ', ' '},       {0xa0, 0xa0},     {0x1680, 0x1680},
                                          {0x2000, 0x200a}, {0x2028, 0x2029}, {0x202f, 0x202f}, {0x205f, 0x205f},
                                          {0x3000, 0x3000}, {0xfeff, 0xfeff}};
static const struct code_range DOT[] = {{0, '\n' - 1}, {'\n' + 1, '\r' - 1}, {'\r' + 1, 0x2027}, {0x202a, CODE_LAST}};

void pattern_refuse(struct pattern *pattern, enum status status, const char *what)
{
    if (!pattern->failed)
        (void)builder_fail(pattern->builder, status, "the pattern's %s at byte %zu", what, pattern->at);
    pattern->failed = true;
}

bool pattern_at_end(const struct pattern *pattern)
{
    return pattern->failed || pattern->at >= pattern->source.length;
}

int pattern_peek(const struct pattern *pattern)
{
    return pattern_at_end(pattern) ? -1 : pattern->source.data[pattern->at];
}

bool pattern_take(struct pattern *pattern, const char *text)
{
    const size_t length = strlen(text);
    if (pattern_at_end(pattern) || pattern->source.length - pattern->at < length ||
        memcmp(pattern->source.data + pattern->at, text, length) != 0)
        return false;
    pattern->at += length;
    return true;
}

/* The code point at `at`; fails on broken UTF-8. */
static uint32_t take_code(struct pattern *pattern)
{
    const uint32_t code = builder_decode(pattern->source, &pattern->at);
    if (code == UINT32_MAX) {
        pattern_refuse(pattern, STATUS_INVALID, "text is not valid UTF-8");
        return 0;
    }
    return code;
}

/* ── sets of code points ─────────────────────────────────────────────────────────────────────────────────────── */

static void add_range(struct pattern *pattern, struct ranges *ranges, uint32_t first, uint32_t last)
{
    if (ranges->count == RANGES_MAX)
        pattern_refuse(pattern, STATUS_LIMIT, "class has too many ranges");
    else
        ranges->list[ranges->count++] = (struct code_range){first, last};
}

static int by_first(const void *a, const void *b)
{
    const struct code_range *x = a, *y = b;
    return (x->first > y->first) - (x->first < y->first);
}

/* Everything that is not in them. */
static void complement(struct pattern *pattern, struct ranges *ranges)
{
    struct ranges *rest = malloc(sizeof(*rest));
    CHECK(rest != NULL);
    rest->count = 0;
    qsort(ranges->list, ranges->count, sizeof(ranges->list[0]), by_first);
    uint32_t next = 0;
    for (size_t i = 0; i < ranges->count; i++) {
        if (ranges->list[i].first > next)
            add_range(pattern, rest, next, ranges->list[i].first - 1);
        next = MAX_OF(next, ranges->list[i].last + 1);
    }
    if (next <= CODE_LAST)
        add_range(pattern, rest, next, CODE_LAST);
    *ranges = *rest;
    free(rest);
}

static void add_set(struct pattern *pattern, struct ranges *ranges, const struct code_range *set, size_t count,
                    bool negated)
{
    uint32_t next = 0;
    for (size_t i = 0; i < count; i++) {
        if (!negated)
            add_range(pattern, ranges, set[i].first, set[i].last);
        else if (set[i].first > next)
            add_range(pattern, ranges, next, set[i].first - 1);
        next = set[i].last + 1;
    }
    if (negated)
        add_range(pattern, ranges, next, CODE_LAST);
}

/* ── escapes ─────────────────────────────────────────────────────────────────────────────────────────────────── */

static uint32_t take_hex(struct pattern *pattern, unsigned digits)
{
    uint32_t value = 0;
    for (unsigned i = 0; i < digits; i++) {
        const int digit = bytes_hex_digit(pattern_peek(pattern));
        if (digit < 0) {
            pattern_refuse(pattern, STATUS_INVALID, "escape lacks hexadecimal digits");
            return 0;
        }
        value = value << 4 | (uint32_t)digit;
        pattern->at++;
    }
    return value;
}

/* Behind \u: four digits, two such for a pair of surrogates, or braces. */
static uint32_t take_unicode(struct pattern *pattern)
{
    uint32_t code = 0;
    if (pattern_take(pattern, "{")) {
        while (!pattern_at_end(pattern) && pattern_peek(pattern) != '}' && code <= CODE_LAST)
            code = code << 4 | take_hex(pattern, 1);
        if (!pattern_take(pattern, "}") || code > CODE_LAST)
            pattern_refuse(pattern, STATUS_INVALID, "escape \\u{…} is not a valid code point");
    } else {
        code = take_hex(pattern, 4);
        if (code >= 0xd800 && code < 0xdc00 && pattern_take(pattern, "\\u")) {
            const uint32_t low = take_hex(pattern, 4);
            code = low >= 0xdc00 && low < 0xe000 ? 0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00) : 0xd800;
        }
    }
    if (code >= 0xd800 && code < 0xe000)
        pattern_refuse(pattern, STATUS_INVALID, "escape is half of a surrogate pair");
    return pattern->failed ? 0 : code;
}

static void refuse_property(struct pattern *pattern, struct bytes name)
{
    char what[200];
    size_t shown = 0;
    while (shown < name.length && shown < 60 && name.data[shown] > ' ' && name.data[shown] < 0x7f)
        shown++;
    snprintf(what, sizeof what,
             "Unicode property \\p{%.*s%s} is not known; use a general category or a script, such as \\p{L} or "
             "\\p{Script=Greek}",
             (int)shown, (const char *)name.data, shown < name.length ? "…" : "");
    pattern_refuse(pattern, STATUS_UNSUPPORTED, what);
}

/* Behind \p or \P. */
static void take_property(struct pattern *pattern, struct ranges *ranges, bool negated)
{
    const size_t begin = pattern->at + 1;
    const bool opened = pattern_take(pattern, "{");
    while (opened && !pattern_at_end(pattern) && pattern_peek(pattern) != '}')
        pattern->at++;
    const struct bytes name = bytes_of(pattern->source.data + begin, opened ? pattern->at - begin : 0);
    if (!opened || !pattern_take(pattern, "}")) {
        pattern_refuse(pattern, STATUS_INVALID, "Unicode property (\\p) lacks its name in braces");
        return;
    }
    struct code_range *set = mem_new_array(struct code_range, RANGES_MAX);
    const size_t count = property_ranges(name, set, RANGES_MAX);
    if (count == 0)
        refuse_property(pattern, name);
    else if (count > RANGES_MAX)
        pattern_refuse(pattern, STATUS_LIMIT, "class has too many ranges");
    else
        add_set(pattern, ranges, set, count, negated);
    mem_free(set);
}

/* Behind the backslash. True: `ranges` got a set; false: *code is one code point. */
static bool take_escape(struct pattern *pattern, bool in_class, struct ranges *ranges, uint32_t *code)
{
    const int byte = pattern_peek(pattern);
    *code = 0;
    if (byte < 0) {
        pattern_refuse(pattern, STATUS_INVALID, "end is a lone backslash");
        return false;
    }
    if (byte >= 0x80) {
        pattern_refuse(pattern, STATUS_INVALID, "escape is unknown");
        return false;
    }
    pattern->at++;
    static const char letters[] = "tnvfr", controls[] = "\t\n\v\f\r";
    const char *letter_at = strchr(letters, byte);
    if (letter_at != NULL && byte != 0) {
        *code = (uint8_t)controls[letter_at - letters];
        return false;
    }
    switch (byte) {
    case 'd':
    case 'D':
        add_set(pattern, ranges, DIGIT, COUNT_OF(DIGIT), byte == 'D');
        return true;
    case 'w':
    case 'W':
        add_set(pattern, ranges, WORD, COUNT_OF(WORD), byte == 'W');
        return true;
    case 's':
    case 'S':
        add_set(pattern, ranges, SPACE, COUNT_OF(SPACE), byte == 'S');
        return true;
    case '0':
        if (pattern_peek(pattern) >= '0' && pattern_peek(pattern) <= '9')
            pattern_refuse(pattern, STATUS_INVALID, "escape is octal, which is not supported");
        return false;
    case 'x':
        *code = take_hex(pattern, 2);
        return false;
    case 'u':
        *code = take_unicode(pattern);
        return false;
    case 'c': {
        const int letter = pattern_peek(pattern) | 0x20;
        if (letter < 'a' || letter > 'z')
            pattern_refuse(pattern, STATUS_INVALID, "escape \\c lacks its letter");
        *code = (uint32_t)letter & 31;
        pattern->at += !pattern->failed;
        return false;
    }
    case 'p':
    case 'P':
        take_property(pattern, ranges, byte == 'P');
        return true;
    case 'b':
        if (in_class)
            *code = '\b';
        else
            pattern_refuse(pattern, STATUS_UNSUPPORTED, "word boundary (\\b) is not supported");
        return false;
    case 'B':
        pattern_refuse(pattern, STATUS_UNSUPPORTED, "word boundary (\\B) is not supported");
        return false;
    default:
        break;
    }
    if ((byte >= '1' && byte <= '9') || byte == 'k')
        pattern_refuse(pattern, STATUS_UNSUPPORTED, "back-reference is not supported");
    else if ((byte >= 'a' && byte <= 'z') || (byte >= 'A' && byte <= 'Z'))
        pattern_refuse(pattern, STATUS_INVALID, "escape is unknown");
    *code = (uint32_t)byte;
    return false;
}

/* ── characters ──────────────────────────────────────────────────────────────────────────────────────────────── */

static uint32_t class_node(struct pattern *pattern, const struct ranges *ranges)
{
    return pattern->failed ? 0 : builder_class(pattern->builder, ranges->list, ranges->count, pattern->spelling);
}

/* Behind "[". */
static uint32_t take_class(struct pattern *pattern)
{
    struct ranges *ranges = malloc(sizeof(*ranges));
    CHECK(ranges != NULL);
    ranges->count = 0;
    const bool negated = pattern_take(pattern, "^");
    while (!pattern_at_end(pattern) && pattern_peek(pattern) != ']') {
        uint32_t first, last;
        const bool is_set = pattern_take(pattern, "\\") ? take_escape(pattern, true, ranges, &first)
                                                        : (first = take_code(pattern), false);
        const bool is_range = pattern_peek(pattern) == '-' && pattern->at + 1 < pattern->source.length &&
                              pattern->source.data[pattern->at + 1] != ']';
        if (is_set && is_range)
            pattern_refuse(pattern, STATUS_INVALID, "class has a set as the end of a range");
        if (is_set || pattern->failed)
            continue;
        last = first;
        if (is_range) {
            pattern->at++;
            if (pattern_take(pattern, "\\") ? take_escape(pattern, true, ranges, &last)
                                            : (last = take_code(pattern), false))
                pattern_refuse(pattern, STATUS_INVALID, "class has a set as the end of a range");
            if (last < first)
                pattern_refuse(pattern, STATUS_INVALID, "class has a range whose ends are swapped");
        }
        add_range(pattern, ranges, first, last);
    }
    if (!pattern_take(pattern, "]"))
        pattern_refuse(pattern, STATUS_INVALID, "class is not closed");
    if (negated && !pattern->failed)
        complement(pattern, ranges);
    const uint32_t node = class_node(pattern, ranges);
    free(ranges);
    return node;
}

uint32_t pattern_character(struct pattern *pattern)
{
    struct ranges ranges; /* large: not zeroed for every character */
    uint32_t code;
    ranges.count = 0;
    if (pattern_take(pattern, "["))
        return take_class(pattern);
    if (pattern_take(pattern, "."))
        return builder_class(pattern->builder, DOT, COUNT_OF(DOT), pattern->spelling);
    if (pattern_take(pattern, "\\")) {
        if (take_escape(pattern, false, &ranges, &code))
            return class_node(pattern, &ranges);
    } else if (strchr("*+?{}]", pattern_peek(pattern)) != NULL) {
        pattern_refuse(pattern, STATUS_INVALID, "character is special here; escape it with a backslash");
    } else {
        code = take_code(pattern);
    }
    if (pattern->failed)
        return 0;
    add_range(pattern, &ranges, code, code);
    return class_node(pattern, &ranges);
}
