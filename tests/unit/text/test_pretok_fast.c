/* Promise: the scanners find exactly what the regex engine finds: in every character, and in random texts made to hit
 * each alternative (contractions, digits, white space, line ends, marks, cases) and every script. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/rng.h"
#include "base/utf8.h"
#include "text/tokenizer/pretok_fast.h"
#include "text/tokenizer/regex.h"

enum { ROUNDS = 8000, PIECES_MAX = 24 };

#define CASELESS       "(?i:'s|'t|'re|'ve|'m|'ll|'d)"
#define CASES          "'[sS]|'[tT]|'[rR][eE]|'[vV][eE]|'[mM]|'[lL][lL]|'[dD]"
#define LINES          "|\\s*[\\r\\n]+|\\s+(?!\\S)|\\s+"
#define GPT2           " ?\\p{L}+| ?\\p{N}+| ?[^\\s\\p{L}\\p{N}]+|\\s+(?!\\S)|\\s+"
#define CL100K(digits) "|[^\\r\\n\\p{L}\\p{N}]?\\p{L}+|" digits "| ?[^\\s\\p{L}\\p{N}]+[\\r\\n]*" LINES

static const char *const PATTERNS[] = {
    "'s|'t|'re|'ve|'m|'ll|'d|" GPT2,
    "'(?:[sdmt]|ll|ve|re)|" GPT2,
    CASELESS CL100K("\\p{N}"),
    CASELESS CL100K("\\p{N}{1,3}"),
    CASES CL100K("\\p{N}"),
    CASES CL100K("\\p{N}{1,3}"),
    "[^\\r\\n\\p{L}\\p{N}]?[\\p{Lu}\\p{Lt}\\p{Lm}\\p{Lo}\\p{M}]*[\\p{Ll}\\p{Lm}\\p{Lo}\\p{M}]+" CASELESS
    "?|[^\\r\\n\\p{L}\\p{N}]?[\\p{Lu}\\p{Lt}\\p{Lm}\\p{Lo}\\p{M}]+[\\p{Ll}\\p{Lm}\\p{Lo}\\p{M}]*" CASELESS
    "?|\\p{N}{1,3}| ?[^\\s\\p{L}\\p{N}]+[\\r\\n/]*" LINES,
    "\\p{N}",
    "\\p{N}{1,3}",
    "\\p{N}+",
};

struct pair {
    struct regex *fast, *plain;
    struct regex_scratch *scratch;
};

static struct pair pair_of(const char *pattern)
{
    struct pair pair;
    struct error error = {0};
    struct pretok_fast known;
    assert_true(pretok_fast_known(bytes_of_text(pattern), &known));
    assert_int_equal(regex_compile(bytes_of_text(pattern), &pair.fast, &error), STATUS_OK);
    assert_int_equal(regex_compile_plain(bytes_of_text(pattern), &pair.plain, &error), STATUS_OK);
    pair.scratch = regex_scratch_new();
    return pair;
}

static void pair_free(struct pair *pair)
{
    regex_free(pair->fast);
    regex_free(pair->plain);
    regex_scratch_free(pair->scratch);
}

/* Cut a few at a time, the pieces are the engine's matches and what lies between them. */
static void compare_pieces(struct pair *pair, struct bytes text)
{
    struct error error = {0};
    struct bytes pieces[3], rest = text;
    size_t from = 0;
    for (size_t count; (count = pretok_fast_cut(regex_scanner(pair->fast), &rest, pieces, COUNT_OF(pieces))) > 0;) {
        for (size_t i = 0; i < count; from += pieces[i++].length) {
            size_t begin, end;
            if (regex_find(pair->plain, pair->scratch, text, from, &begin, &end, &error) != STATUS_OK)
                begin = end = text.length;
            assert_ptr_equal(pieces[i].data, text.data + from);
            assert_int_equal(from + pieces[i].length, begin > from ? begin : end);
        }
    }
    assert_int_equal(from, text.length);
}

static void compare(struct pair *pair, const char *pattern, struct bytes text)
{
    struct error error = {0};
    size_t begin[2] = {0, 0}, end[2] = {0, 0};
    if (text.length > 0)
        compare_pieces(pair, text);
    for (size_t from = 0; from < text.length; from = end[0]) {
        enum status fast = regex_find(pair->fast, pair->scratch, text, from, &begin[0], &end[0], &error);
        enum status plain = regex_find(pair->plain, pair->scratch, text, from, &begin[1], &end[1], &error);
        if (fast != plain || (fast == STATUS_OK && (begin[0] != begin[1] || end[0] != end[1])))
            fail_msg("%s at %zu of \"%.*s\": %zu to %zu, the engine %zu to %zu", pattern, from, (int)text.length,
                     (const char *)text.data, begin[0], end[0], begin[1], end[1]);
        if (fast != STATUS_OK)
            return;
    }
}

static void add_point(struct buf *text, uint32_t point)
{
    uint8_t encoded[4];
    if (point < 0xd800 || point > 0xdfff)
        buf_append(text, encoded, utf8_encode(point, encoded));
}

/* Each code point between a letter and a digit, in runs short enough to tell which one differs. */
static void every_character(void **state)
{
    (void)state;
    for (size_t i = 0; i < COUNT_OF(PATTERNS); i++) {
        struct pair pair = pair_of(PATTERNS[i]);
        for (uint32_t first = 0; first < 0x110000; first += 512) {
            struct buf text;
            buf_init(&text, 1 << 16);
            for (uint32_t point = first; point < first + 512; point++) {
                buf_append_text(&text, "a");
                add_point(&text, point);
                buf_append_text(&text, "1 ");
            }
            compare(&pair, PATTERNS[i], buf_bytes(&text));
            buf_free(&text);
        }
        pair_free(&pair);
    }
}

static void add_piece(struct buf *text, struct rng *rng)
{
    static const char *const pieces[] = {" ",
                                         "  ",
                                         "\n",
                                         "\r\n",
                                         "\t",
                                         "\xc2\xa0",
                                         "\xe3\x80\x80",
                                         "'s",
                                         "'S",
                                         "'re",
                                         "'LL",
                                         "'\xc5\xbf",
                                         "'",
                                         "'v",
                                         "a",
                                         "Ab",
                                         "cD",
                                         "EF",
                                         "7",
                                         "42",
                                         "\xc2\xb2",
                                         "\xd9\xa3",
                                         "/",
                                         "//\n",
                                         "...",
                                         "\xcc\x81",
                                         "\xe4\xb8\xad",
                                         "\xe6\x96\x87",
                                         "\xc7\x85",
                                         "\xca\xb0",
                                         "\xf0\x9f\x98\x80",
                                         "\xe2\x80\x8d",
                                         "\xe1\xa0\x8e",
                                         "_",
                                         "\xe2\x85\xa7",
                                         "\xc2\x85",
                                         "\xe2\x80\xa8",
                                         "\xf0\x9d\x90\x80"};
    if (rng_below(rng, 8) == 0)
        add_point(text, (uint32_t)rng_below(rng, rng_below(rng, 2) == 0 ? 0x3000 : 0x110000));
    else
        buf_append_text(text, pieces[rng_below(rng, COUNT_OF(pieces))]);
}

static void random_texts(void **state)
{
    (void)state;
    for (size_t i = 0; i < COUNT_OF(PATTERNS); i++) {
        struct rng rng;
        rng_init(&rng, 17 + i);
        struct pair pair = pair_of(PATTERNS[i]);
        for (int round = 0; round < ROUNDS; round++) {
            struct buf text;
            buf_init(&text, 1 << 12);
            for (size_t n = rng_below(&rng, PIECES_MAX) + 1; n > 0; n--)
                add_piece(&text, &rng);
            compare(&pair, PATTERNS[i], buf_bytes(&text));
            buf_free(&text);
        }
        pair_free(&pair);
    }
}

static void others_are_not_known(void **state)
{
    (void)state;
    struct pretok_fast known;
    assert_false(pretok_fast_known(BYTES_LITERAL("\\p{N}{1,2}"), &known));
    assert_false(pretok_fast_known(BYTES_LITERAL(""), &known));
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(every_character), cmocka_unit_test(random_texts),
                                       cmocka_unit_test(others_are_not_known)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
