/* grammar/syntax/regex: a recursive descent over the pattern that builds nodes as it goes. See regex.h.
 *
 * Anchors match no byte but say where a match may lie. So a piece of the pattern is up to four languages, by whether it
 * asserts the text's begin before its own first byte, and the text's end behind its last:
 *
 *   XY with ^ in Y: X must have matched the empty string; with $ in X: Y must
 *   search:  text = any* piece any*, but nothing before a piece that asserts the begin, nothing behind one that asserts
 *            the end
 *
 * Only an anchor under a repetition that is more than `?` is refused.
 *
 * A look-ahead sees the text up to its end. Where all that is left of its alternative reaches to there, too, its language
 * is intersected with that, or subtracted from it. */
#include "grammar/syntax/regex.h"

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"
#include "grammar/syntax/pattern.h"

enum { GROUPS_MAX = 60, LOOKS_MAX = 60, CODE_LAST = 0x10ffff };

/* Languages by (asserts begin, asserts end); 0: none. */
struct piece {
    uint32_t node[2][2];
};

/* Pieces that wait to be joined: those of the innermost sequence or choice stand last. */
struct pieces {
    struct piece *list;
    size_t count, capacity;
};

/* What stands in the text behind the sequence or choice that is being parsed. */
enum tail {
    TAIL_INNER,    /* more of the pattern */
    TAIL_ANYTHING, /* what the pattern doesn't look at */
    TAIL_NOTHING
};

struct parser {
    struct pattern pattern;
    struct pieces pieces;
    unsigned depth, looks;
    enum tail tail;
};

static struct piece parse_choice(struct parser *parser);

static struct piece refuse(struct parser *parser, enum status status, const char *what)
{
    pattern_refuse(&parser->pattern, status, what);
    return (struct piece){0};
}

static struct piece plain(uint32_t node)
{
    return (struct piece){.node = {{node, 0}, {0, 0}}};
}

static bool has_anchors(const struct piece *piece)
{
    return piece->node[0][1] != 0 || piece->node[1][0] != 0 || piece->node[1][1] != 0;
}

/* No text matches it. */
static bool is_none(const struct piece *piece)
{
    return piece->node[0][0] == 0 && !has_anchors(piece);
}

static void add_language(struct parser *parser, uint32_t *to, uint32_t node)
{
    *to = *to == 0 ? node : node == 0 ? *to : builder_either(parser->pattern.builder, *to, node);
}

/* What is left of a language when it must have matched nothing: the empty string or none. */
static uint32_t only_empty(struct parser *parser, uint32_t node)
{
    return node != 0 && builder_matches_empty(parser->pattern.builder, node) ? builder_empty(parser->pattern.builder)
                                                                             : 0;
}

static struct piece sequence(struct parser *parser, const struct piece *x, const struct piece *y)
{
    struct piece result = {0};
    for (unsigned way = 0; way < 16; way++) {
        const unsigned bx = way & 1, ex = way >> 1 & 1, by = way >> 2 & 1, ey = way >> 3 & 1;
        uint32_t left = x->node[bx][ex], right = y->node[by][ey];
        if (left == 0 || right == 0)
            continue;
        const uint32_t first = by ? only_empty(parser, left) : left, second = ex ? only_empty(parser, right) : right;
        if (first != 0 && second != 0)
            add_language(parser, &result.node[bx | by][ex | ey], builder_pair(parser->pattern.builder, first, second));
    }
    return result;
}

/* Where the group closes whose inside begins at `at`, or the pattern's end. */
static size_t group_end(const struct parser *parser, size_t at)
{
    const struct bytes source = parser->pattern.source;
    bool in_class = false;
    for (size_t depth = 0; at < source.length; at++) {
        const uint8_t byte = source.data[at];
        if (byte == '\\')
            at++;
        else if (byte == '[' || byte == ']')
            in_class = byte == '[';
        else if (byte == '(' && !in_class)
            depth++;
        else if (byte == ')' && !in_class && depth-- == 0)
            return at;
    }
    return source.length;
}

/* The tail of a group whose inside begins here. */
static enum tail tail_of_group(const struct parser *parser)
{
    const struct bytes source = parser->pattern.source;
    if (parser->tail == TAIL_INNER)
        return TAIL_INNER;
    size_t next = group_end(parser, parser->pattern.at) + 1;
    const bool ends = next < source.length && source.data[next] == '$';
    next += ends;
    if (next < source.length && source.data[next] != '|' && source.data[next] != ')')
        return TAIL_INNER;
    return ends ? TAIL_NOTHING : parser->tail;
}

/* Behind "(". */
static struct piece parse_group(struct parser *parser)
{
    if (pattern_take(&parser->pattern, "?=") || pattern_take(&parser->pattern, "?!"))
        return refuse(parser, STATUS_UNSUPPORTED,
                      "look-ahead inside a group is only supported at the end of the pattern");
    if (pattern_take(&parser->pattern, "?<=") || pattern_take(&parser->pattern, "?<!"))
        return refuse(parser, STATUS_UNSUPPORTED, "look-behind is not supported");
    if (pattern_take(&parser->pattern, "?<")) {
        while (!pattern_at_end(&parser->pattern) && pattern_peek(&parser->pattern) != '>')
            parser->pattern.at++;
        if (!pattern_take(&parser->pattern, ">"))
            return refuse(parser, STATUS_INVALID, "group's name is not closed");
    } else if (!pattern_take(&parser->pattern, "?:") && pattern_peek(&parser->pattern) == '?') {
        return refuse(parser, STATUS_UNSUPPORTED, "group of this kind is not supported");
    }
    if (++parser->depth > GROUPS_MAX)
        return refuse(parser, STATUS_LIMIT, "groups are nested too deeply");
    const enum tail tail = parser->tail;
    parser->tail = tail_of_group(parser);
    const struct piece piece = parse_choice(parser);
    parser->tail = tail;
    parser->depth--;
    if (!pattern_take(&parser->pattern, ")"))
        return refuse(parser, STATUS_INVALID, "group is not closed");
    return piece;
}

static struct piece parse_atom(struct parser *parser, bool *is_anchor)
{
    const bool begin = pattern_take(&parser->pattern, "^"), end = !begin && pattern_take(&parser->pattern, "$");
    struct piece anchor = {0};
    *is_anchor = begin || end;
    if (*is_anchor) {
        anchor.node[begin][end] = builder_empty(parser->pattern.builder);
        return anchor;
    }
    return pattern_take(&parser->pattern, "(") ? parse_group(parser) : plain(pattern_character(&parser->pattern));
}

/* A number of a repetition; false: there is none. */
static bool take_number(struct parser *parser, uint32_t *out)
{
    uint64_t value = 0;
    const size_t begin = parser->pattern.at;
    while (pattern_peek(&parser->pattern) >= '0' && pattern_peek(&parser->pattern) <= '9') {
        value = MIN_OF(value * 10 + (uint64_t)(pattern_peek(&parser->pattern) - '0'), (uint64_t)UINT32_MAX);
        parser->pattern.at++;
    }
    if (value > BUILDER_REPEAT_MAX)
        (void)refuse(parser, STATUS_LIMIT, "repetition has a bound above 1,000,000");
    *out = (uint32_t)MIN_OF(value, (uint64_t)BUILDER_REPEAT_MAX);
    return parser->pattern.at > begin;
}

/* True: there is one, in *min and *max. */
static bool take_repetition(struct parser *parser, uint32_t *min, uint32_t *max)
{
    *min = 0;
    *max = BUILDER_UNBOUNDED;
    if (pattern_take(&parser->pattern, "*") || pattern_take(&parser->pattern, "+") ||
        pattern_take(&parser->pattern, "?")) {
        const uint8_t mark = parser->pattern.source.data[parser->pattern.at - 1];
        *min = mark == '+';
        *max = mark == '?' ? 1 : BUILDER_UNBOUNDED;
    } else if (pattern_take(&parser->pattern, "{")) {
        bool sound = take_number(parser, min);
        if (pattern_take(&parser->pattern, ",")) {
            uint32_t bound;
            *max = take_number(parser, &bound) ? bound : BUILDER_UNBOUNDED;
        } else {
            *max = *min;
        }
        sound = pattern_take(&parser->pattern, "}") && sound;
        if (!sound || *max < *min)
            (void)refuse(parser, STATUS_INVALID, "repetition is not {n}, {n,} or {n,m}");
    } else {
        return false;
    }
    (void)pattern_take(&parser->pattern, "?"); /* lazy: the same language */
    return true;
}

static struct piece repeated(struct parser *parser, const struct piece *piece, uint32_t min, uint32_t max)
{
    struct piece result = *piece;
    if (is_none(piece)) /* an anchor in it that can't hold */
        return min == 0 ? plain(builder_empty(parser->pattern.builder)) : *piece;
    if (!has_anchors(piece))
        return plain(builder_repeat(parser->pattern.builder, piece->node[0][0], min, max));
    if (min == 0 && max == 1)
        add_language(parser, &result.node[0][0], builder_empty(parser->pattern.builder));
    else if (min != 1 || max != 1)
        return refuse(parser, STATUS_UNSUPPORTED, "anchor inside a repetition is not supported");
    return result;
}

static void keep_piece(struct parser *parser, struct piece piece)
{
    struct pieces *pieces = &parser->pieces;
    ARRAY_RESERVE(pieces->list, pieces->capacity, pieces->count + 1);
    pieces->list[pieces->count++] = piece;
}

/* The pieces from `first` on, one behind the other. What stands between anchors is one node, however long it is. */
static struct piece take_sequence(struct parser *parser, size_t first)
{
    struct pieces *pieces = &parser->pieces;
    struct piece result = plain(builder_empty(parser->pattern.builder));
    uint32_t *run = mem_new_array(uint32_t, pieces->count - first);
    for (size_t at = first; at < pieces->count;) {
        size_t count = 0;
        for (; at < pieces->count && !is_none(&pieces->list[at]) && !has_anchors(&pieces->list[at]); at++)
            run[count++] = pieces->list[at].node[0][0];
        const struct piece next =
            count > 0 ? plain(builder_sequence(parser->pattern.builder, run, count)) : pieces->list[at++];
        result = sequence(parser, &result, &next);
    }
    mem_free(run);
    pieces->count = first;
    return result;
}

/* Any of the pieces from `first` on. */
static struct piece take_choice(struct parser *parser, size_t first)
{
    struct pieces *pieces = &parser->pieces;
    struct piece result = {0};
    uint32_t *ways = mem_new_array(uint32_t, pieces->count - first);
    for (unsigned way = 0; way < 4; way++) {
        size_t count = 0;
        for (size_t i = first; i < pieces->count; i++)
            if (pieces->list[i].node[way & 1][way >> 1] != 0)
                ways[count++] = pieces->list[i].node[way & 1][way >> 1];
        if (count > 0)
            result.node[way & 1][way >> 1] = builder_choice(parser->pattern.builder, ways, count);
    }
    mem_free(ways);
    pieces->count = first;
    return result;
}

static uint32_t anything(struct parser *parser)
{
    const struct code_range all = {0, CODE_LAST};
    return builder_star(parser->pattern.builder,
                        builder_class(parser->pattern.builder, &all, 1, parser->pattern.spelling));
}

/* A piece's texts with all that may follow them; 0: none. */
static uint32_t to_the_end(struct parser *parser, const struct piece *piece, bool begin, enum tail tail)
{
    uint32_t node = piece->node[begin][0];
    if (node != 0 && tail == TAIL_ANYTHING)
        node = builder_pair(parser->pattern.builder, node, anything(parser));
    add_language(parser, &node, piece->node[begin][1]);
    return node;
}

/* `begins`: the text begins here. */
static struct piece parse_sequence(struct parser *parser, bool begins);

/* Behind "(?=" or "(?!": the rest of the alternative, as far as the look-ahead allows it. */
static struct piece parse_look_ahead(struct parser *parser, bool negated, bool begins)
{
    if (++parser->looks > LOOKS_MAX)
        return refuse(parser, STATUS_LIMIT, "look-aheads exceed the limit");
    const enum tail tail = parser->tail;
    parser->tail = TAIL_ANYTHING;
    parser->depth++;
    const struct piece seen = parse_choice(parser);
    parser->depth--;
    parser->tail = tail;
    if (!pattern_take(&parser->pattern, ")"))
        return refuse(parser, STATUS_INVALID, "group is not closed");
    const struct piece rest = parse_sequence(parser, begins);
    uint32_t wanted = to_the_end(parser, &seen, false, TAIL_ANYTHING);
    const uint32_t at_begin = to_the_end(parser, &seen, true, TAIL_ANYTHING);
    if (at_begin != 0 && !begins)
        return refuse(parser, STATUS_UNSUPPORTED, "look-ahead with ^ is only supported at the start of the text");
    add_language(parser, &wanted, at_begin);
    struct piece result = {0};
    for (unsigned begin = 0; begin < 2; begin++) {
        const uint32_t node = to_the_end(parser, &rest, begin, tail);
        if (node != 0 && wanted != 0)
            result.node[begin][1] = negated ? builder_subtract(parser->pattern.builder, node, wanted)
                                            : builder_intersect(parser->pattern.builder, node, wanted);
        else if (negated)
            result.node[begin][1] = node;
    }
    return result;
}

static struct piece parse_sequence(struct parser *parser, bool begins)
{
    const size_t first = parser->pieces.count;
    while (!pattern_at_end(&parser->pattern) && pattern_peek(&parser->pattern) != '|' &&
           pattern_peek(&parser->pattern) != ')') {
        bool is_anchor;
        uint32_t min, max;
        const bool negated = parser->tail != TAIL_INNER && pattern_take(&parser->pattern, "(?!");
        if (negated || (parser->tail != TAIL_INNER && pattern_take(&parser->pattern, "(?="))) {
            keep_piece(parser, parse_look_ahead(parser, negated, begins));
            break;
        }
        struct piece piece = parse_atom(parser, &is_anchor);
        if (parser->pattern.failed)
            return piece;
        if (take_repetition(parser, &min, &max)) {
            if (is_anchor)
                return refuse(parser, STATUS_INVALID, "repetition has nothing to repeat");
            piece = repeated(parser, &piece, min, max);
        }
        begins = is_anchor && piece.node[true][false] != 0;
        keep_piece(parser, piece);
    }
    return parser->pattern.failed ? (struct piece){0} : take_sequence(parser, first);
}

static struct piece parse_choice(struct parser *parser)
{
    const size_t first = parser->pieces.count;
    do
        keep_piece(parser, parse_sequence(parser, parser->depth == 0 && parser->tail == TAIL_NOTHING));
    while (pattern_take(&parser->pattern, "|"));
    return parser->pattern.failed ? (struct piece){0} : take_choice(parser, first);
}

uint32_t regex_build(struct builder *builder, struct bytes pattern, enum regex_scope scope,
                     enum builder_spelling spelling)
{
    struct parser parser = {.pattern = {.builder = builder, .source = pattern, .spelling = spelling}};
    parser.tail = scope == REGEX_WHOLE ? TAIL_NOTHING : TAIL_ANYTHING;
    const struct piece piece = parse_choice(&parser);
    if (!parser.pattern.failed && parser.pattern.at < pattern.length)
        (void)refuse(&parser, STATUS_INVALID, "parenthesis is closed but was not opened");
    mem_free(parser.pieces.list);
    uint32_t result = 0;
    for (unsigned way = 0; way < 4 && !parser.pattern.failed; way++) {
        const unsigned begin = way & 1, end = way >> 1;
        uint32_t node = piece.node[begin][end];
        if (node == 0)
            continue;
        if (scope == REGEX_SEARCH && !begin)
            node = builder_pair(builder, anything(&parser), node);
        if (scope == REGEX_SEARCH && !end)
            node = builder_pair(builder, node, anything(&parser));
        add_language(&parser, &result, node);
    }
    if (parser.pattern.failed)
        return 0;
    return result != 0 ? result : builder_never(builder);
}
