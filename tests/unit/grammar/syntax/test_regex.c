/* grammar/syntax/regex: what a pattern means, by texts that match and texts that don't; and what is refused, by its name. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>

#include "base/buf.h"
#include "base/check.h"
#include "grammar/syntax/regex.h"

static bool matches(const char *pattern, const char *text, enum regex_scope scope)
{
    struct builder *builder = builder_new();
    struct error error = {0};
    const uint32_t node = regex_build(builder, bytes_of_text(pattern), scope, BUILDER_UTF8);
    const bool result = builder_matches(builder, node, bytes_of_text(text));
    if (builder_status(builder, &error) != STATUS_OK)
        fail_msg("%s: %s", pattern, error.text);
    builder_free(builder);
    return result;
}

static const struct {
    const char *pattern;
    const char *yes[6], *no[6]; /* of whole texts */
} wholes[] = {
    {"", {""}, {"a"}},
    {"abc", {"abc"}, {"", "ab", "abcd", "xabc"}},
    {"a|bc|", {"a", "bc", ""}, {"b", "abc"}},
    {"(a|b)*c+?d{2}", {"cdd", "abacccdd"}, {"cd", "abdd", "cddd"}},
    {"a{2,3}b{0}c{1,}", {"aac", "aaacc"}, {"ac", "aaaac", "aabc"}},
    {"[a-c\\d_-]+", {"a", "b-3_"}, {"d", "", "a "}},
    {"[^a-c]", {"d", "-", "\n", "\xe2\x82\xac", "\xf0\x9f\x90\x9f"}, {"a", "", "dd"}},
    {"[]", {NULL}, {"", "a"}},
    {".", {"a", "\xe4\xb8\xad", "\xc2\x85"}, {"\n", "\r", "\xe2\x80\xa8", "", "ab"}},
    {"\\w\\W\\s\\S\\D", {"a-\xc2\xa0xx", "_\xc3\xa9 .a"}, {"\xc3\xa9- xx", "a- \xe3\x80\x80x"}},
    {"\\x41\\u00e9\\u{1F41F}\\uD83D\\uDC1F\\cJ\\t", {"A\xc3\xa9\xf0\x9f\x90\x9f\xf0\x9f\x90\x9f\n\t"}, {"A"}},
    {"[\\b\\x00-\\x02\\]\\\\^]", {"\b", "\x01", "]", "\\", "^"}, {"b", "\x03"}},
    {"(?:x(?<name>y)?)z\\.\\/\\-", {"xz./-", "xyz./-"}, {"xyz"}},
    {"^a$|b", {"a", "b"}, {"ab"}},
    {"\\p{Lu}\\p{Lowercase_Letter}+", {"\xc3\x89t\xc3\xa9", "Ab"}, {"ab", "A", "A1"}},
    {"[\\p{L}\\p{gc=Nd}_]*\\P{L}", {"\xe4\xb8\xad\xd7\x90\xd9\xa3_-", "1"}, {"", "a", "-1-"}},
    {"[^\\p{L}\\P{ASCII}]", {"1", " "}, {"a", "\xc3\xa9", "\xe2\x82\xac"}},
    {"\\p{Script=Greek}+\\p{sc=Cyrl}", {"\xce\xb1\xce\xa9\xd0\x96"}, {"\xce\xb1", "a\xd0\x96", "\xd0\x96\xd0\x96"}},
    {"[^\\p{Script=Han}\\P{L}]", {"a", "\xce\xb1"}, {"\xe4\xb8\xad", "1"}},
    {"\\p{sc=Hira}\\P{scx=Hira}", {"\xe3\x81\x82\xe3\x82\xa2"}, {"\xe3\x81\x82\xe3\x83\xbc", "\xe3\x83\xbc."}},
    {"\\p{Sc}\\p{Any}", {"\xe2\x82\xacx", "$\n"}, {"xx"}},
    {"a^b|c$d|(^|x)y($|z)", {"y", "xy", "yz", "xyz"}, {"ab", "cd", "xx"}},
    {"(a^b)*c(d$e)?", {"c"}, {"abc", "cd"}},
};

static void whole_texts(void **state)
{
    (void)state;
    for (size_t i = 0; i < COUNT_OF(wholes); i++) {
        for (size_t j = 0; j < 6 && wholes[i].yes[j] != NULL; j++) {
            if (!matches(wholes[i].pattern, wholes[i].yes[j], REGEX_WHOLE))
                fail_msg("%s should match \"%s\"", wholes[i].pattern, wholes[i].yes[j]);
        }
        for (size_t j = 0; j < 6 && wholes[i].no[j] != NULL; j++) {
            if (matches(wholes[i].pattern, wholes[i].no[j], REGEX_WHOLE))
                fail_msg("%s should not match \"%s\"", wholes[i].pattern, wholes[i].no[j]);
        }
    }
}

static void searches(void **state)
{
    (void)state;
    assert_true(matches("b+", "abbc", REGEX_SEARCH) && !matches("b+", "ac", REGEX_SEARCH));
    assert_true(matches("^b", "bc", REGEX_SEARCH) && !matches("^b", "abc", REGEX_SEARCH));
    assert_true(matches("b$", "ab", REGEX_SEARCH) && !matches("b$", "abc", REGEX_SEARCH));
    assert_true(matches("^ab$", "ab", REGEX_SEARCH) && !matches("^ab$", "ab\n", REGEX_SEARCH));
    assert_true(matches("^a|b$", "ax", REGEX_SEARCH) && matches("^a|b$", "xb", REGEX_SEARCH));
    assert_false(matches("^a|b$", "xax", REGEX_SEARCH));
    assert_true(matches("(^a)?b", "xb", REGEX_SEARCH) && matches("(^a)?b", "ab", REGEX_SEARCH));
    assert_true(matches("^(|x)$", "", REGEX_SEARCH) && !matches("^(|x)$", "y", REGEX_SEARCH));
    assert_true(matches("", "anything\n", REGEX_SEARCH));
}

/* What a look-ahead excludes or demands reaches to the text's end. */
static void look_ahead(void **state)
{
    (void)state;
    static const struct {
        const char *pattern, *yes[6], *no[6];
        enum regex_scope scope;
    } cases[] = {
        /* as pydantic writes Decimal */
        {"^(?!^[-+.]*$)[+-]?0*\\d*\\.?\\d*$", {"1", "-0.5", "+.5", "12."}, {"", "+", ".", "-.", "1.2.3"}, REGEX_SEARCH},
        {"^[+-]?(?:\\d{0,2}|(?=[\\d.]{1,3}0*$)\\d{0,2}\\.\\d{0,2}0*$)",
         {"+12", "1.2", "1.200", "12."},
         {"x"},
         REGEX_WHOLE},
        {"^(?:(?!ab)[a-c]+|x(?!y(?=z)).*)$", {"ba", "a", "xy", "xyy"}, {"ab", "abc", "xyz", "xyzz"}, REGEX_SEARCH},
        {"^((?!ab)[a-c]+)", {"ba!", "a"}, {"ab", "abc!"}, REGEX_SEARCH},
        {"^(?=.*[A-Z])(?=.*\\d).{3,}$", {"aA1", "1xA"}, {"aa1", "AAA", "A1"}, REGEX_SEARCH},
        {"a(?=b)", {"ab", "xabx"}, {"a", "acb"}, REGEX_SEARCH},
        {"a(?!b)", {"a", "aba", "ac"}, {"ab", "b", "xab"}, REGEX_SEARCH},
        {"^(?!a)\\w|^ab$", {"b", "ab", "bc"}, {"a", "abc", ""}, REGEX_SEARCH},
        {"(?!^a$|.*x)[a-z]*", {"", "b", "aa"}, {"a", "ax"}, REGEX_WHOLE},
        {"a(?=b)b?c?", {"ab", "abc"}, {"a", "ac", "abcd"}, REGEX_WHOLE},
        {"ab(?=$)", {"ab"}, {"abc"}, REGEX_WHOLE},
        {"a(?!)b", {NULL}, {"ab", "a"}, REGEX_WHOLE},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        for (size_t j = 0; j < 6 && cases[i].yes[j] != NULL; j++)
            if (!matches(cases[i].pattern, cases[i].yes[j], cases[i].scope))
                fail_msg("%s should match \"%s\"", cases[i].pattern, cases[i].yes[j]);
        for (size_t j = 0; j < 6 && cases[i].no[j] != NULL; j++)
            if (matches(cases[i].pattern, cases[i].no[j], cases[i].scope))
                fail_msg("%s should not match \"%s\"", cases[i].pattern, cases[i].no[j]);
    }
}

/* `count` times `part`, with %d as the number of the time, between `open` and `close`. */
static void write_pattern(struct buf *out, const char *open, const char *part, int count, const char *close)
{
    buf_init(out, 64 << 10);
    buf_append_text(out, open);
    for (int i = 0; i < count; i++) {
        const char *number = strchr(part, '#');
        buf_printf(out, "%.*s", (int)(number == NULL ? strlen(part) : (size_t)(number - part)), part);
        if (number != NULL)
            buf_printf(out, "%d%s", i, number + 1);
    }
    buf_append_text(out, close);
    assert_false(out->overflow);
}

/* A pattern's length is bounded by its source's 64 KiB alone: parts don't nest for standing beside each other. */
static void long_patterns(void **state)
{
    (void)state;
    static const struct {
        const char *open, *part, *close, *yes, *no;
        int count;
    } cases[] = {
        {"", "word#|", "end", "word6999", "word7000", 7000}, {"^(?:", "a\\.[#]?|", "b)$", "a.1", "a1", 5000},
        {"", "^x#$|", "^y$", "x4999", "x5000", 5000},        {"x", "(?:a|b)?", "y", "xabbay", "xacy", 6000},
        {"(?:", "a?b?", "c?)*d", "bbaacabd", "ad ", 3000},   {"^[a-z]{2}", "\\d?", "$", "ab0123", "ab01x", 9000},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct buf pattern;
        write_pattern(&pattern, cases[i].open, cases[i].part, cases[i].count, cases[i].close);
        assert_true(matches(buf_text(&pattern), cases[i].yes, REGEX_WHOLE));
        assert_false(matches(buf_text(&pattern), cases[i].no, REGEX_WHOLE));
        buf_free(&pattern);
    }
    struct buf text;
    write_pattern(&text, "", "lorem ipsum ", 5000, "");
    assert_true(matches(buf_text(&text), buf_text(&text), REGEX_WHOLE));
    assert_false(matches(buf_text(&text), "lorem ipsum ", REGEX_WHOLE));
    buf_free(&text);
}

/* Inside a JSON string, quotes, backslashes and controls are spelled as escapes. */
static void in_json_strings(void **state)
{
    (void)state;
    struct builder *builder = builder_new();
    const uint32_t node = regex_build(builder, bytes_of_text("^[\"\\\\\\n\\x01a]{2}$"), REGEX_SEARCH, BUILDER_JSON);
    assert_true(builder_matches(builder, node, bytes_of_text("\\\"\\\\")));
    assert_true(builder_matches(builder, node, bytes_of_text("\\n\\u0001")));
    assert_true(builder_matches(builder, node, bytes_of_text("aa")));
    assert_false(builder_matches(builder, node, bytes_of_text("\"a")));
    assert_false(builder_matches(builder, node, bytes_of_text("\\/a")));
    builder_free(builder);
}

static void refusals_name_what_and_where(void **state)
{
    (void)state;
    static const struct {
        const char *pattern, *says;
        enum status status;
    } bad[] = {
        {"(a(?=b))*", "look-ahead inside a group", STATUS_UNSUPPORTED},
        {"a(?!^b)", "look-ahead with ^", STATUS_UNSUPPORTED},
        {"(?!a", "not closed", STATUS_INVALID},
        {"^(?!a)*", "is special", STATUS_INVALID},
        {"(?<!a)b", "look-behind", STATUS_UNSUPPORTED},
        {"(a)\\1", "back-reference", STATUS_UNSUPPORTED},
        {"\\k<x>", "back-reference", STATUS_UNSUPPORTED},
        {"\\ba", "word boundary (\\b)", STATUS_UNSUPPORTED},
        {"\\B", "word boundary (\\B)", STATUS_UNSUPPORTED},
        {"\\p{Script=Klingon}", "\\p{Script=Klingon}", STATUS_UNSUPPORTED},
        {"\\p{sc=greek}", "\\p{sc=greek}", STATUS_UNSUPPORTED},
        {"\\p{Greek}", "\\p{Greek}", STATUS_UNSUPPORTED}, /* nor in ECMA-262 */
        {"\\p{Script=\xce\xb1}", "\\p{Script=\xe2\x80\xa6}", STATUS_UNSUPPORTED},
        {"\\p{Alphabetic}", "\\p{L}", STATUS_UNSUPPORTED},
        {"\\pL", "lacks its name", STATUS_INVALID},
        {"\\p{L", "lacks its name", STATUS_INVALID},
        {"[\\p{Lu}-z]", "end of a range", STATUS_INVALID},
        {"(?i)a", "group of this kind", STATUS_UNSUPPORTED},
        {"(^a)*", "anchor inside a repetition", STATUS_UNSUPPORTED},
        {"(a", "group is not closed", STATUS_INVALID},
        {"a)", "was not opened", STATUS_INVALID},
        {"[a", "class is not closed", STATUS_INVALID},
        {"[b-a]", "ends are swapped", STATUS_INVALID},
        {"[\\d-z]", "set as the end of a range", STATUS_INVALID},
        {"*a", "is special", STATUS_INVALID},
        {"a**", "is special", STATUS_INVALID},
        {"^*", "nothing to repeat", STATUS_INVALID},
        {"a{2", "repetition is not", STATUS_INVALID},
        {"a{3,2}", "repetition is not", STATUS_INVALID},
        {"a{1000001}", "above 1,000,000", STATUS_LIMIT},
        {"\\", "lone backslash", STATUS_INVALID},
        {"\\q", "escape is unknown", STATUS_INVALID},
        {"\\u12", "hexadecimal", STATUS_INVALID},
        {"\\ud800", "surrogate", STATUS_INVALID},
        {"\\u{110000}", "not a valid code point", STATUS_INVALID},
        {"a\xff", "not valid UTF-8", STATUS_INVALID},
    };
    for (size_t i = 0; i < COUNT_OF(bad); i++) {
        struct builder *builder = builder_new();
        struct error error = {0};
        assert_int_equal(regex_build(builder, bytes_of_text(bad[i].pattern), REGEX_SEARCH, BUILDER_UTF8), 0);
        const enum status status = builder_status(builder, &error);
        if (status != bad[i].status || strstr(error.text, bad[i].says) == NULL)
            fail_msg("%s: %s: %s", bad[i].pattern, status_name(status), error.text);
        builder_free(builder);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(whole_texts),     cmocka_unit_test(searches),
        cmocka_unit_test(look_ahead),      cmocka_unit_test(long_patterns),
        cmocka_unit_test(in_json_strings), cmocka_unit_test(refusals_name_what_and_where),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
