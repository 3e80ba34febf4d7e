/* grammar/syntax/ebnf: a recursive-descent reader; a rule's name becomes a builder rule when it is first met. */
#include "grammar/syntax/ebnf.h"

#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/check.h"
#include "base/map.h"
#include "base/mem.h"
#include "grammar/automaton/node.h"

enum { LIST_MAX = 16384, CODE_LAST = 0x10ffff };

struct reader {
    struct builder *builder;
    struct bytes source;
    size_t at;
    struct map rules; /* name → rule number as a pointer */
    uint32_t first;
    unsigned groups;
};

/* Nodes that wait to become one; freed by list_done. */
struct list {
    uint32_t *nodes;
    size_t count, capacity;
};

static uint32_t read_alternatives(struct reader *reader);

static uint32_t fail(struct reader *reader, enum status status, const char *what)
{
    size_t line = 1, column = 1;
    for (size_t i = 0; i < reader->at && i < reader->source.length; i++) {
        column = reader->source.data[i] == '\n' ? 1 : column + 1;
        line += reader->source.data[i] == '\n';
    }
    return builder_fail(reader->builder, status, "grammar line %zu, column %zu: %s", line, column, what);
}

static bool failed(const struct reader *reader)
{
    return builder_status(reader->builder, NULL) != STATUS_OK;
}

static int peek(const struct reader *reader)
{
    return reader->at < reader->source.length ? reader->source.data[reader->at] : -1;
}

static bool looking_at(const struct reader *reader, const char *text)
{
    size_t length = strlen(text);
    return reader->source.length - reader->at >= length && memcmp(reader->source.data + reader->at, text, length) == 0;
}

static bool take(struct reader *reader, const char *text)
{
    if (!looking_at(reader, text))
        return false;
    reader->at += strlen(text);
    return true;
}

static void skip_blank(struct reader *reader)
{
    for (;;) {
        int c = peek(reader);
        if (c == ' ' || c == '\t' || c == '\n' || c == '\r') {
            reader->at++;
        } else if (c == '#' || looking_at(reader, "//")) {
            while (peek(reader) != '\n' && peek(reader) != -1)
                reader->at++;
        } else {
            return;
        }
    }
}

static void list_add(struct reader *reader, struct list *list, uint32_t node)
{
    if (list->count == LIST_MAX) {
        fail(reader, STATUS_LIMIT, "too many items in one sequence; split the rule");
        return;
    }
    ARRAY_RESERVE(list->nodes, list->capacity, list->count + 1);
    list->nodes[list->count++] = node;
}

/* ---- names ---- */

static bool is_name(int c)
{
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == '_' || c == '-';
}

static struct bytes read_name(struct reader *reader)
{
    size_t begin = reader->at;
    while (is_name(peek(reader)))
        reader->at++;
    return bytes_of(reader->source.data + begin, reader->at - begin);
}

/* Behind a name: does a definition follow? Takes its sign. */
static bool accept_defines(struct reader *reader)
{
    size_t before = reader->at;
    skip_blank(reader);
    if (take(reader, "::=") || take(reader, ":=") || take(reader, "="))
        return true;
    reader->at = before;
    return false;
}

static uint32_t rule_of(struct reader *reader, struct bytes name)
{
    uintptr_t rule = (uintptr_t)map_get(&reader->rules, name);
    if (rule == 0) {
        rule = builder_rule(reader->builder, name, false);
        if (rule != 0 && map_put(&reader->rules, name, (void *)rule) != STATUS_OK)
            return fail(reader, STATUS_LIMIT, "too many rules");
    }
    return (uint32_t)rule;
}

/* ---- characters ---- */

static uint32_t read_hex(struct reader *reader, unsigned digits)
{
    uint32_t code = 0;
    for (unsigned i = 0; i < digits; i++) {
        int value = bytes_hex_digit(peek(reader));
        if (value < 0)
            return fail(reader, STATUS_INVALID, "an escape needs more hexadecimal digits");
        code = code << 4 | (uint32_t)value;
        reader->at++;
    }
    if (code > CODE_LAST || (code >= 0xd800 && code <= 0xdfff))
        return fail(reader, STATUS_INVALID, "an escape is not a valid code point");
    return code;
}

static uint32_t read_escape(struct reader *reader)
{
    int c = peek(reader);
    reader->at++;
    switch (c) {
    case 'n':
        return '\n';
    case 'r':
        return '\r';
    case 't':
        return '\t';
    case 'x':
        return read_hex(reader, 2);
    case 'u':
        return read_hex(reader, 4);
    case 'U':
        return read_hex(reader, 8);
    default:
        if (c > ' ' && c < 0x7f && !is_name(c))
            return (uint32_t)c;
        reader->at--;
        return fail(reader, STATUS_INVALID,
                    "unknown escape; use \\n"
                    " \\r \\t \\xHH \\uHHHH \\UHHHHHHHH or a punctuation mark");
    }
}

/* One code point of the source, UTF-8. */
static uint32_t read_plain(struct reader *reader)
{
    uint32_t code = builder_decode(reader->source, &reader->at);
    return code != UINT32_MAX ? code : fail(reader, STATUS_INVALID, "not UTF-8");
}

static uint32_t read_code(struct reader *reader)
{
    return take(reader, "\\") ? read_escape(reader) : read_plain(reader);
}

static uint32_t read_text(struct reader *reader)
{
    int quote = peek(reader);
    reader->at++;
    struct list list = {0};
    while (peek(reader) != quote && !failed(reader)) {
        if (peek(reader) == -1 || peek(reader) == '\n') {
            fail(reader, STATUS_INVALID, "a string has no closing quote on its line");
            break;
        }
        if (peek(reader) == '\\') {
            uint32_t code = read_code(reader);
            struct code_range range = {code, code};
            list_add(reader, &list, builder_class(reader->builder, &range, 1, BUILDER_UTF8));
            continue;
        }
        size_t begin = reader->at;
        while (peek(reader) != quote && peek(reader) != '\\' && peek(reader) != '\n' && peek(reader) != -1)
            reader->at++;
        struct bytes run = bytes_of(reader->source.data + begin, reader->at - begin);
        list_add(reader, &list, builder_spelled(reader->builder, run, BUILDER_UTF8));
    }
    reader->at += !failed(reader); /* the closing quote */
    uint32_t node = failed(reader) ? 0 : builder_sequence(reader->builder, list.nodes, list.count);
    mem_free(list.nodes);
    return node;
}

static int by_first(const void *one, const void *other)
{
    const struct code_range *a = one, *b = other;
    return a->first < b->first ? -1 : a->first > b->first;
}

/* The ranges' complement; `out` has room for one more than there are. */
static size_t complement(struct code_range *ranges, size_t count, struct code_range *out)
{
    if (count > 1)
        qsort(ranges, count, sizeof *ranges, by_first);
    size_t made = 0;
    uint32_t next = 0;
    for (size_t i = 0; i < count; i++) {
        if (ranges[i].first > next)
            out[made++] = (struct code_range){next, ranges[i].first - 1};
        next = MAX_OF(next, ranges[i].last + 1);
    }
    if (next <= CODE_LAST)
        out[made++] = (struct code_range){next, CODE_LAST};
    return made;
}

static uint32_t read_class(struct reader *reader)
{
    reader->at++;
    bool negated = take(reader, "^");
    struct code_range *ranges = NULL;
    size_t count = 0, capacity = 0;
    while (peek(reader) != ']' && !failed(reader)) {
        if (peek(reader) == -1 || peek(reader) == '\n') {
            fail(reader, STATUS_INVALID, "a character class has no closing ]");
            break;
        }
        struct code_range range;
        range.first = range.last = read_code(reader);
        if (peek(reader) == '-' && !looking_at(reader, "-]")) {
            reader->at++;
            if (peek(reader) == -1)
                continue;
            range.last = read_code(reader);
        }
        if (range.last < range.first)
            fail(reader, STATUS_INVALID, "a range in a character class is reversed");
        ARRAY_RESERVE(ranges, capacity, count + 1);
        ranges[count++] = range;
    }
    reader->at += !failed(reader); /* the closing bracket */
    uint32_t node = 0;
    if (!failed(reader) && negated) {
        struct code_range *others = mem_new_array(struct code_range, count + 1);
        size_t made = complement(ranges, count, others);
        node = builder_class(reader->builder, others, made, BUILDER_UTF8);
        mem_free(others);
    } else if (!failed(reader)) {
        node = builder_class(reader->builder, ranges, count, BUILDER_UTF8);
    }
    mem_free(ranges);
    return node;
}

/* ---- parts ---- */

static uint32_t read_group(struct reader *reader)
{
    reader->at++;
    if (++reader->groups > EBNF_GROUPS_MAX)
        return fail(reader, STATUS_LIMIT, "groups are nested too deeply; turn them into rules");
    uint32_t node = read_alternatives(reader);
    skip_blank(reader);
    if (!failed(reader) && !take(reader, ")"))
        return fail(reader, STATUS_INVALID, "a group has no closing )");
    reader->groups--;
    return node;
}

static bool read_number(struct reader *reader, uint32_t *out)
{
    size_t begin = reader->at;
    uint64_t value = 0;
    while (peek(reader) >= '0' && peek(reader) <= '9') {
        value = MIN_OF(value * 10 + (uint64_t)(peek(reader) - '0'), (uint64_t)BUILDER_REPEAT_MAX + 1);
        reader->at++;
    }
    *out = (uint32_t)value;
    return reader->at > begin;
}

/* {n} {n,} {,m} {n,m} */
static uint32_t read_bounds(struct reader *reader, uint32_t node)
{
    uint32_t min = 0, max = BUILDER_UNBOUNDED;
    reader->at++;
    skip_blank(reader);
    bool has_min = read_number(reader, &min);
    skip_blank(reader);
    if (take(reader, ",")) {
        skip_blank(reader);
        if (!read_number(reader, &max)) {
            max = BUILDER_UNBOUNDED;
            if (!has_min)
                return fail(reader, STATUS_INVALID, "a repetition {…} needs a number");
        }
        skip_blank(reader);
    } else if (has_min) {
        max = min;
    } else {
        return fail(reader, STATUS_INVALID, "a repetition {…} needs a number");
    }
    if (!take(reader, "}"))
        return fail(reader, STATUS_INVALID, "a repetition {…} has no closing }");
    if (min > max)
        return fail(reader, STATUS_INVALID, "a repetition's minimum is greater than its maximum");
    return builder_repeat(reader->builder, node, min, max);
}

static uint32_t read_repeats(struct reader *reader, uint32_t node)
{
    while (!failed(reader)) {
        if (take(reader, "*"))
            node = builder_star(reader->builder, node);
        else if (take(reader, "+"))
            node = builder_plus(reader->builder, node);
        else if (take(reader, "?"))
            node = builder_optional(reader->builder, node);
        else if (peek(reader) == '{')
            node = read_bounds(reader, node);
        else
            break;
    }
    return failed(reader) ? 0 : node;
}

/* A part, or 0 with nothing taken where none begins: at |, ), ;, the end, or the next rule. */
static uint32_t read_part(struct reader *reader)
{
    static const struct code_range any = {0, CODE_LAST};
    skip_blank(reader);
    int c = peek(reader);
    if (c == '"' || c == '\'')
        return read_repeats(reader, read_text(reader));
    if (c == '[')
        return read_repeats(reader, read_class(reader));
    if (c == '(')
        return read_repeats(reader, read_group(reader));
    if (take(reader, "."))
        return read_repeats(reader, builder_class(reader->builder, &any, 1, BUILDER_UTF8));
    if (!is_name(c))
        return 0;
    size_t before = reader->at;
    struct bytes name = read_name(reader);
    if (accept_defines(reader)) {
        reader->at = before;
        return 0;
    }
    uint32_t rule = rule_of(reader, name);
    return read_repeats(reader, rule == 0 ? 0 : builder_call(reader->builder, rule));
}

static uint32_t read_alternatives(struct reader *reader)
{
    struct list choices = {0};
    do {
        struct list parts = {0};
        for (uint32_t part; !failed(reader) && (part = read_part(reader)) != 0;)
            list_add(reader, &parts, part);
        list_add(reader, &choices, failed(reader) ? 0 : builder_sequence(reader->builder, parts.nodes, parts.count));
        mem_free(parts.nodes);
        skip_blank(reader);
    } while (!failed(reader) && take(reader, "|"));
    uint32_t node = failed(reader) ? 0 : builder_choice(reader->builder, choices.nodes, choices.count);
    mem_free(choices.nodes);
    return node;
}

static void read_rules(struct reader *reader)
{
    skip_blank(reader);
    while (peek(reader) != -1 && !failed(reader)) {
        struct bytes name = read_name(reader);
        if (name.length == 0) {
            fail(reader, STATUS_INVALID, "expected a rule name");
            return;
        }
        if (!accept_defines(reader)) {
            fail(reader, STATUS_INVALID, "expected ::= after the rule name");
            return;
        }
        uint32_t rule = rule_of(reader, name);
        reader->first = reader->first == 0 ? rule : reader->first;
        uint32_t node = read_alternatives(reader);
        if (failed(reader))
            return;
        builder_define(reader->builder, rule, node);
        skip_blank(reader);
        take(reader, ";");
        skip_blank(reader);
    }
}

uint32_t ebnf_build(struct builder *builder, struct bytes source)
{
    struct reader reader = {.builder = builder, .source = source};
    map_init(&reader.rules, EBNF_RULES_MAX);
    builder_set_nesting(builder, EBNF_NESTING_MAX);
    read_rules(&reader);
    uint32_t root = (uint32_t)(uintptr_t)map_get(&reader.rules, BYTES_LITERAL("root"));
    if (root == 0)
        root = reader.first;
    if (root == 0 && !failed(&reader))
        builder_fail(builder, STATUS_INVALID, "the grammar has no rule");
    uint32_t node = failed(&reader) ? 0 : builder_call(builder, root);
    map_free(&reader.rules);
    return node;
}
