/* Patterns beside PCRE2: random ones of what both read alike (texts have no line breaks, classes are of ASCII and a few
 * others), tried on random texts as a whole and as a search, by the pattern's own automaton and spelled as UTF-8. A
 * seed is a case. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include <cmocka.h>

#define PCRE2_CODE_UNIT_WIDTH 8
#include <pcre2.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/rng.h"
#include "grammar/syntax/regex.h"
#include "tests/support/seeds.h"

enum { CASES = 500, TEXTS = 24, PARTS_MAX = 4, DEPTH_MAX = 3 };

static const char *pick(struct rng *rng, const char *const *list, size_t count)
{
    return list[rng_below(rng, count)];
}

static void write_atom(struct buf *out, struct rng *rng)
{
    static const char *const atoms[] = {
        "a",
        "b",
        "c",
        "1",
        " ",
        "\xc3\xa9",
        "\xe4\xb8\xad",
        ".",
        "\\d",
        "\\w",
        "[ab]",
        "[^a]",
        "[a-c1]",
        "\\D",
        "\\W",
        "[^\\d\xc3\xa9]",
        "[\\w ]",
        "\\x61",
        "a",
        "b",
        "[\xc3\xa9-\xe4\xb8\xad]",
        "\\p{L}",
        "\\P{L}",
        "\\p{Nd}",
        "\\p{Zs}",
        "[^\\p{Ll}]",
        "[\\p{Lo}1]",
        "\\p{Script=Latin}",
        "\\P{scx=Han}",
    };
    buf_append_text(out, pick(rng, atoms, COUNT_OF(atoms)));
}

static void write_choice(struct buf *out, struct rng *rng, unsigned depth);

static void write_sequence(struct buf *out, struct rng *rng, unsigned depth)
{
    static const char *const repeats[] = {"*", "+", "?", "{2}", "{1,2}", "{0,3}", "{2,}", "*?", "+?", "{1,3}?"};
    size_t parts = rng_below(rng, PARTS_MAX + 1);
    for (size_t i = 0; i < parts; i++) {
        if (depth < DEPTH_MAX && rng_below(rng, 3) == 0) {
            buf_append_text(out, rng_below(rng, 2) ? "(?:" : "(");
            write_choice(out, rng, depth + 1);
            buf_append_text(out, ")");
        } else {
            write_atom(out, rng);
        }
        if (rng_below(rng, 3) == 0)
            buf_append_text(out, pick(rng, repeats, COUNT_OF(repeats)));
    }
}

static void write_choice(struct buf *out, struct rng *rng, unsigned depth)
{
    size_t ways = 1 + (rng_below(rng, 3) == 0 ? rng_below(rng, 3) : 0);
    for (size_t i = 0; i < ways; i++) {
        if (i > 0)
            buf_append_text(out, "|");
        if (depth == 0 && rng_below(rng, 6) == 0)
            buf_append_text(out, "^");
        write_sequence(out, rng, depth);
        if (depth == 0 && rng_below(rng, 6) == 0)
            buf_append_text(out, "$");
    }
}

static void write_text(struct buf *out, struct rng *rng)
{
    static const char *const pieces[] = {"a", "b", "c",       "1", " ", "ab", "\xc3\xa9", "\xe4\xb8\xad",
                                         "-", "A", "\xd9\xa3"};
    for (size_t left = rng_below(rng, 9); left > 0; left--)
        buf_append_text(out, pick(rng, pieces, COUNT_OF(pieces)));
}

static void check_case(uint64_t seed, size_t *matched)
{
    struct rng rng;
    rng_init(&rng, seed);
    struct buf pattern, text;
    buf_init(&pattern, 1 << 12);
    write_choice(&pattern, &rng, 0);
    int number;
    PCRE2_SIZE where;
    /* \w and \d are ASCII in both, \p is Unicode's, $ is the very end */
    pcre2_code *code = pcre2_compile((PCRE2_SPTR)buf_text(&pattern), PCRE2_ZERO_TERMINATED,
                                     PCRE2_UTF | PCRE2_DOLLAR_ENDONLY, &number, &where, NULL);
    if (code == NULL)
        fail_msg("seed %zu: PCRE2 refuses %s (%d)", (size_t)seed, buf_text(&pattern), number);
    pcre2_match_data *data = pcre2_match_data_create_from_pattern(code, NULL);
    for (int scope = 0; scope < 2; scope++) {
        struct builder *builder = builder_new();
        struct error error = {0};
        uint32_t node =
            regex_build(builder, buf_bytes(&pattern), scope == 0 ? REGEX_WHOLE : REGEX_SEARCH, BUILDER_UTF8);
        if (builder_status(builder, &error) != STATUS_OK)
            fail_msg("seed %zu: %s: %s", (size_t)seed, buf_text(&pattern), error.text);
        for (int i = 0; i < TEXTS; i++) {
            buf_init(&text, 1 << 10);
            write_text(&text, &rng);
            struct bytes bytes = buf_bytes(&text);
            int found = pcre2_match(code, (PCRE2_SPTR)buf_text(&text), bytes.length, 0,
                                    scope == 0 ? PCRE2_ANCHORED | PCRE2_ENDANCHORED : 0, data, NULL);
            bool ours = builder_matches(builder, node, bytes);
            if (found < PCRE2_ERROR_NOMATCH)
                fail_msg("seed %zu: PCRE2 gives up: %d", (size_t)seed, found);
            if (ours != (found >= 0))
                fail_msg("seed %zu: %s %s \"%s\": %d, PCRE2 %d", (size_t)seed, scope == 0 ? "whole" : "search",
                         buf_text(&pattern), buf_text(&text), ours, found >= 0);
            *matched += ours;
            buf_free(&text);
        }
        assert_int_equal(builder_status(builder, &error), STATUS_OK);
        builder_free(builder);
    }
    pcre2_match_data_free(data);
    pcre2_code_free(code);
    buf_free(&pattern);
}

static void test_as_pcre(void **state)
{
    (void)state;
    size_t matched = 0;
    FOR_EACH_SEED (seed, 0, CASES)
        check_case(seed, &matched);
    if (seeds_all())
        assert_in_range(matched, CASES * TEXTS / 5, CASES * TEXTS * 2); /* not all one answer */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_as_pcre),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
