/* grammar/schema/schema_number: which numbers a schema allows, and their digits as nodes.
 *
 * Whoever checks a document reads decimals as doubles, so a bound on decimals is moved to the first decimal of 17
 * places whose double keeps it; integers are compared as they are. A range of numbers is spelled digit by digit: at
 * each place the digits so far either equal those of a bound (tight) or lie inside (free); only the two tight ways are
 * unrolled. */
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "grammar/schema/schema_parts.h"

enum {
    FRACTION_MAX = 17,
    DIGITS_MAX = 18, /* of an integer without bounds */
    PLACES_MAX = 19 + FRACTION_MAX,
    MULTIPLE_MAX = 2000,
    LISTED_MAX = 256 /* multiples that are listed one by one */
};

#define UNIT          ((decimal)100000000000000000LL) /* 1 */
#define INTEGER_LIMIT INT64_C(999999999999999999)
#define DECIMAL_LIMIT ((decimal)1000000000000000000LL * UNIT - 1)

/* ---- bounds */

static double value_of(decimal number)
{
    char text[64];
    bool negative = number < 0;
    decimal positive = negative ? -number : number;
    snprintf(text, sizeof text, "%s%llu.%017llu", negative ? "-" : "", (unsigned long long)(positive / UNIT),
             (unsigned long long)(positive % UNIT));
    return strtod(text, NULL);
}

static decimal decimal_of(double value)
{
    char text[64];
    snprintf(text, sizeof text, "%.17f", fabs(value));
    decimal number = 0;
    for (const char *at = text; *at != 0; at++)
        if (*at != '.')
            number = number * 10 + (*at - '0');
    return value < 0 ? -number : number;
}

/* The smallest decimal that, read as a double, is at least (or above) `bound`. */
static decimal smallest(double bound, bool exclusive)
{
    decimal low = decimal_of(bound), high = low, step = 1;
#define KEEPS(number) (exclusive ? value_of(number) > bound : value_of(number) >= bound)
    if (!exclusive && fabs(bound) >= 0x1p53)
        return low;
    while (KEEPS(low)) {
        low -= step;
        step *= 2;
    }
    for (step = 1; !KEEPS(high); step *= 2)
        high += step;
    while (high - low > 1) {
        decimal middle = low + (high - low) / 2;
        if (KEEPS(middle))
            high = middle;
        else
            low = middle;
    }
#undef KEEPS
    return high;
}

static void integer_bound(struct schema_range *range, const struct json *value, bool lower, bool exclusive)
{
    int64_t bound;
    bool exact = json_kind(value) == JSON_INTEGER;
    double real = json_number(value, 0);
    if (!exact && fabs(real) >= 9.2e18) { /* no integer comes near it: nothing is said, or everything excluded */
        range->never = range->never || (real > 0) == lower;
        return;
    }
    if (exact) {
        bound = json_integer(value, 0);
    } else {
        bound = (int64_t)(lower ? ceil(real) : floor(real));
        exclusive = exclusive && (double)bound == real;
    }
    if (exclusive && bound == (lower ? INT64_MAX : INT64_MIN)) {
        range->never = true;
        return;
    }
    bound += exclusive ? (lower ? 1 : -1) : 0;
    if (lower) {
        range->integer_min = range->has_integer_min ? MAX_OF(range->integer_min, bound) : bound;
        range->has_integer_min = true;
    } else {
        range->integer_max = range->has_integer_max ? MIN_OF(range->integer_max, bound) : bound;
        range->has_integer_max = true;
    }
}

static void decimal_bound(struct schema_range *range, double value, bool lower, bool exclusive)
{
    if (fabs(value) >= 9.3e18) {
        range->never = range->never || (value > 0) == lower;
        return;
    }
    decimal bound = lower ? smallest(value, exclusive) : -smallest(-value, exclusive);
    if (lower) {
        range->min = range->has_min ? MAX_OF(range->min, bound) : bound;
        range->has_min = true;
    } else {
        range->max = range->has_max ? MIN_OF(range->max, bound) : bound;
        range->has_max = true;
    }
}

static int64_t common_multiple(int64_t a, int64_t b)
{
    int64_t x = a, y = b;
    while (y != 0) {
        int64_t rest = x % y;
        x = y;
        y = rest;
    }
    return a / x > INTEGER_LIMIT / b ? INTEGER_LIMIT : a / x * b;
}

bool schema_range_add(struct schema *schema, uint32_t node, struct schema_range *range)
{
    static const struct {
        const char *name;
        bool lower, exclusive;
    } bounds[] = {{"minimum", true, false},
                  {"exclusiveMinimum", true, true},
                  {"maximum", false, false},
                  {"exclusiveMaximum", false, true}};
    for (size_t i = 0; i < COUNT_OF(bounds); i++) {
        const struct json *value = schema_get(schema, node, bounds[i].name);
        if (value == NULL)
            continue;
        integer_bound(range, value, bounds[i].lower, bounds[i].exclusive);
        decimal_bound(range, json_number(value, 0), bounds[i].lower, bounds[i].exclusive);
    }
    const struct json *multiple = schema_get(schema, node, "multipleOf");
    if (multiple == NULL)
        return true;
    double real = json_number(multiple, 0);
    if (!(real > 0))
        return schema_fail(schema, node, "multipleOf", STATUS_INVALID, "must be above 0");
    if (real != floor(real) || real > 1e15)
        return schema_pass_over(schema, node, "multipleOf", "can only be enforced for integers");
    range->multiple_node = node;
    range->multiple = range->multiple == 0 ? (int64_t)real : common_multiple(range->multiple, (int64_t)real);
    return true;
}

/* Bounds that are missing become those of what is spelled at all. */
static void whole_range(const struct schema_range *range, int64_t *min, int64_t *max)
{
    *min = range->has_integer_min ? range->integer_min
                                  : MIN_OF(-INTEGER_LIMIT, range->has_integer_max ? range->integer_max : 0);
    *max = range->has_integer_max ? range->integer_max
                                  : MAX_OF(INTEGER_LIMIT, range->has_integer_min ? range->integer_min : 0);
    *min = MAX_OF(*min, -INT64_MAX);
}

static int64_t divide_up(int64_t value, int64_t by)
{
    return value / by + (value % by > 0);
}

static int64_t divide_down(int64_t value, int64_t by)
{
    return value / by - (value % by < 0);
}

bool schema_range_empty(const struct schema_range *range, bool integers_only)
{
    int64_t min, max;
    whole_range(range, &min, &max);
    if (range->never)
        return true;
    if (integers_only || range->multiple != 0) {
        int64_t by = MAX_OF(range->multiple, (int64_t)1);
        return min > max || divide_up(min, by) > divide_down(max, by);
    }
    return (range->has_min ? range->min : -DECIMAL_LIMIT) > (range->has_max ? range->max : DECIMAL_LIMIT);
}

bool schema_range_has(const struct schema_range *range, const struct json *value)
{
    double real = json_number(value, 0);
    bool whole = real == floor(real) && fabs(real) < 9e18;
    if (range->never || (range->multiple != 0 && (!whole || json_integer(value, (int64_t)real) % range->multiple != 0)))
        return false;
    if (json_kind(value) == JSON_INTEGER) {
        int64_t integer = json_integer(value, 0);
        return (!range->has_integer_min || integer >= range->integer_min) &&
               (!range->has_integer_max || integer <= range->integer_max);
    }
    /* The decimals that read as this double are all in, or all out. */
    return (!range->has_min || real >= value_of(range->min)) && (!range->has_max || real <= value_of(range->max));
}

/* ---- digits */

static uint32_t digits(struct schema *schema, unsigned low, unsigned high)
{
    struct byte_set set = {{0}};
    if (low > high)
        return builder_never(schema->builder);
    byte_set_add(&set, '0' + low, '0' + high);
    return builder_byte_set(schema->builder, set.bits);
}

/* Numbers of `whole` digits before the point and up to `fraction` behind it, between two of the same shape. */
struct span {
    struct schema *schema;
    uint8_t low[PLACES_MAX], high[PLACES_MAX]; /* digits, padded with zeros behind */
    unsigned whole, places;
    uint32_t made[PLACES_MAX + 1][2][2];
};

/* Place `at` of the digits and all behind it, `low`/`high`: the digits before equal those of the bound. */
static uint32_t rest_of(struct span *span, unsigned at, bool low, bool high);

static uint32_t next_digit(struct span *span, unsigned at, bool low, bool high)
{
    struct builder *builder = span->schema->builder;
    unsigned from = low ? span->low[at] : 0, to = high ? span->high[at] : 9;
    if (at == 0 && span->whole > 1)
        from = MAX_OF(from, 1u); /* no leading zero */
    uint32_t ways[3], count = 0;
    if (low && high && from == to)
        return builder_pair(builder, digits(span->schema, from, to), rest_of(span, at + 1, true, true));
    if (low) {
        ways[count++] = builder_pair(builder, digits(span->schema, from, from), rest_of(span, at + 1, true, false));
        from++;
    }
    if (high) {
        ways[count++] = builder_pair(builder, digits(span->schema, to, to), rest_of(span, at + 1, false, true));
        if (to == 0)
            return builder_choice(builder, ways, count);
        to--;
    }
    if (from <= to)
        ways[count++] = builder_pair(builder, digits(span->schema, from, to), rest_of(span, at + 1, false, false));
    return builder_choice(builder, ways, count);
}

/* Free from here on. */
static uint32_t free_digits(struct span *span, unsigned at)
{
    struct builder *builder = span->schema->builder;
    uint32_t any = digits(span->schema, 0, 9);
    if (at >= span->whole) {
        unsigned left = span->places - at;
        if (at > span->whole)
            return builder_repeat(builder, any, 0, left);
        if (left == 0)
            return builder_empty(builder);
        uint32_t fraction = builder_pair(builder, builder_text(builder, "."), builder_repeat(builder, any, 1, left));
        return builder_optional(builder, fraction);
    }
    return builder_pair(builder, builder_repeat(builder, any, span->whole - at, span->whole - at),
                        free_digits(span, span->whole));
}

static bool zeros_from(const uint8_t *number, unsigned at, unsigned places)
{
    while (at < places && number[at] == 0)
        at++;
    return at == places;
}

static uint32_t rest_of(struct span *span, unsigned at, bool low, bool high)
{
    struct builder *builder = span->schema->builder;
    uint32_t *made = &span->made[at][low][high];
    if (*made != 0)
        return *made;
    if (at == span->places) {
        *made = builder_empty(builder);
    } else if (!low && !high) {
        *made = free_digits(span, at);
    } else if (at < span->whole) {
        *made = next_digit(span, at, low, high);
    } else {
        /* The number may end here if the bound's digits behind are zeros, or the number isn't tight below. */
        uint32_t more = next_digit(span, at, low, high);
        if (at == span->whole)
            more = builder_pair(builder, builder_text(builder, "."), more);
        *made = !low || zeros_from(span->low, at, span->places) ? builder_optional(builder, more) : more;
    }
    return *made;
}

static unsigned whole_digits(decimal number, decimal unit)
{
    unsigned count = 1;
    for (decimal whole = number / unit; whole >= 10; whole /= 10)
        count++;
    return count;
}

static void split(decimal number, unsigned places, uint8_t *out)
{
    for (unsigned at = places; at-- > 0; number /= 10)
        out[at] = (uint8_t)(number % 10);
}

/* All numbers of `first` to `last` digits before the point. */
static uint32_t of_lengths(struct schema *schema, unsigned first, unsigned last, unsigned fraction)
{
    struct builder *builder = schema->builder;
    struct span tail = {.schema = schema, .places = fraction};
    uint32_t any = digits(schema, 0, 9), ways[2], count = 0;
    if (first == 1)
        ways[count++] = any;
    if (last > 1)
        ways[count++] =
            builder_pair(builder, digits(schema, 1, 9), builder_repeat(builder, any, MAX_OF(first, 2u) - 1, last - 1));
    return builder_pair(builder, builder_choice(builder, ways, count), free_digits(&tail, 0));
}

/* Numbers ≥ 0 between min and max, in units of 1 (fraction 0) or 1e-17. Lengths that are in as a whole are put
 * together. */
static uint32_t positive(struct schema *schema, decimal min, decimal max, unsigned fraction)
{
    if (min > max)
        return builder_never(schema->builder);
    decimal unit = fraction == 0 ? 1 : UNIT, power = unit;
    unsigned first = whole_digits(min, unit), last = whole_digits(max, unit), whole_first = 0, whole_last = 0;
    uint32_t ways[3], count = 0;
    for (unsigned i = 1; i <= last; i++, power *= 10) {
        decimal low = i == 1 ? 0 : power, high = power * 10 - 1;
        if (i < first)
            continue;
        if (min <= low && max >= high) {
            whole_first = whole_first == 0 ? i : whole_first;
            whole_last = i;
            continue;
        }
        struct span span = {.schema = schema, .whole = i, .places = i + fraction};
        split(MAX_OF(min, low), span.places, span.low);
        split(MIN_OF(max, high), span.places, span.high);
        ways[count++] = rest_of(&span, 0, true, true);
    }
    if (whole_first != 0)
        ways[count++] = of_lengths(schema, whole_first, whole_last, fraction);
    return builder_choice(schema->builder, ways, count);
}

/* Both signs; −0 in none of its spellings. */
static uint32_t between(struct schema *schema, decimal min, decimal max, unsigned fraction)
{
    struct builder *builder = schema->builder;
    uint32_t ways[2], count = 0;
    if (max >= 0)
        ways[count++] = positive(schema, MAX_OF(min, (decimal)0), max, fraction);
    if (min < 0)
        ways[count++] =
            builder_pair(builder, builder_text(builder, "-"), positive(schema, max < 0 ? -max : 1, -min, fraction));
    return builder_choice(builder, ways, count);
}

/* ---- multiples */

/* Integers divisible by `by`, of any length: the state is the remainder so far. */
static uint32_t multiples(struct schema *schema, uint32_t by)
{
    struct builder *builder = schema->builder;
    enum { START, MINUS, ZERO, FIRST };
    uint32_t states = FIRST + by;
    struct automaton *automaton = arena_alloc(&builder->arena, sizeof *automaton);
    uint32_t *first = arena_alloc_array(&builder->arena, states + 1, sizeof *first);
    struct automaton_edge *edges = arena_alloc_array(&builder->arena, 10 * (size_t)states + 11, sizeof *edges);
    uint8_t *accepts = arena_alloc(&builder->arena, states);
    if (automaton == NULL || first == NULL || edges == NULL || accepts == NULL)
        return builder_fail(builder, STATUS_LIMIT, "no memory for multiples of %u", by);
    uint32_t count = 0;
    for (uint32_t state = 0; state < states; state++) {
        first[state] = count;
        if (state == START) {
            edges[count++] = (struct automaton_edge){'-', '-', MINUS};
            edges[count++] = (struct automaton_edge){'0', '0', ZERO};
        }
        for (uint32_t digit = state < ZERO ? 1 : 0; state != ZERO && digit <= 9; digit++) {
            uint32_t before = state < FIRST ? 0 : state - FIRST;
            uint32_t to = FIRST + (before * 10 + digit) % by;
            edges[count++] = (struct automaton_edge){(uint8_t)('0' + digit), (uint8_t)('0' + digit), to};
        }
        accepts[state] = state == ZERO || state == FIRST;
    }
    first[states] = count;
    *automaton = (struct automaton){.states = states, .first_edge = first, .edges = edges, .accepts = accepts};
    return builder_automaton(builder, automaton);
}

static uint32_t listed(struct schema *schema, int64_t first, int64_t last, int64_t by)
{
    uint32_t ways[LISTED_MAX], count = 0;
    uint64_t more = (uint64_t)last - (uint64_t)first; /* last may be the largest integer there is */
    for (uint64_t i = 0; i <= more; i++) {
        char text[24];
        snprintf(text, sizeof text, "%lld", (long long)((first + (int64_t)i) * by));
        ways[count++] = builder_text(schema->builder, text);
    }
    return builder_choice(schema->builder, ways, count);
}

static uint32_t whole_numbers(struct schema *schema, const struct schema_range *range)
{
    int64_t min, max;
    whole_range(range, &min, &max);
    int64_t by = MAX_OF(range->multiple, (int64_t)1);
    int64_t first = divide_up(min, by), last = divide_down(max, by);
    if (range->never || min > max || first > last)
        return builder_never(schema->builder);
    if ((decimal)last - first < (by == 1 ? 16 : LISTED_MAX))
        return listed(schema, first, last, by);
    uint32_t numbers = between(schema, min, max, 0);
    if (by == 1)
        return numbers;
    if (by > MULTIPLE_MAX && !schema->strict) {
        builder_loosen(schema->builder, schema->nodes[range->multiple_node].pointer, "multipleOf");
        return numbers;
    }
    if (by > MULTIPLE_MAX)
        return builder_fail(schema->builder, STATUS_LIMIT,
                            "\"multipleOf\" above %d needs bounds with at most %d multiples between them", MULTIPLE_MAX,
                            LISTED_MAX);
    return builder_intersect(schema->builder, multiples(schema, (uint32_t)by), numbers);
}

/* ---- all numbers */

/* d(.d+)?e±n: what has no place in the plain spelling. */
static uint32_t scientific(struct schema *schema)
{
    struct builder *builder = schema->builder;
    uint32_t any = digits(schema, 0, 9), one = digits(schema, 1, 9);
    uint32_t fraction =
        builder_pair(builder, builder_text(builder, "."), builder_repeat(builder, any, 1, FRACTION_MAX));
    uint32_t exponents[] = {
        builder_repeat(builder, any, 1, 2),
        builder_pair(builder, digits(schema, 1, 2), builder_repeat(builder, any, 2, 2)),
        builder_text(builder, "300"),
    };
    uint32_t sign = builder_either(builder, builder_text(builder, "+"), builder_text(builder, "-"));
    uint32_t parts[] = {builder_optional(builder, builder_text(builder, "-")),
                        one,
                        builder_optional(builder, fraction),
                        builder_text(builder, "e"),
                        builder_optional(builder, sign),
                        builder_choice(builder, exponents, COUNT_OF(exponents))};
    return builder_sequence(builder, parts, COUNT_OF(parts));
}

uint32_t schema_number(struct schema *schema, const struct schema_range *range, bool integers_only)
{
    if (schema_range_empty(range, integers_only))
        return builder_never(schema->builder);
    if (integers_only || range->multiple != 0)
        return whole_numbers(schema, range);
    uint32_t plain =
        between(schema, range->has_min ? range->min : MIN_OF(-DECIMAL_LIMIT, range->has_max ? range->max : 0),
                range->has_max ? range->max : MAX_OF(DECIMAL_LIMIT, range->has_min ? range->min : 0), FRACTION_MAX);
    if (range->has_min || range->has_max)
        return plain;
    return builder_either(schema->builder, plain, scientific(schema));
}
