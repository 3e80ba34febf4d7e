/* Scripts beside PCRE2: for every script, which of all assigned code points are of it, by Script and by
 * Script_Extensions. PCRE2's Unicode may be older than ours. Its scx:Common and scx:Inherited take code points in that
 * have extensions of other scripts only, against UAX #24: they are taken out by what it says of the other scripts. */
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
#include "base/mem.h"
#include "grammar/syntax/script.h"
#include "grammar/syntax/script_table.h"

enum { CODE_LAST = 0x10ffff, RANGES_MAX = 1600 };

/* Code points that PCRE2 says to be of a script other than Common and Inherited, by scx. */
static bool scripted[CODE_LAST + 1];

static void put(struct buf *text, uint32_t code)
{
    uint8_t bytes[4];
    size_t length = code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;
    for (size_t i = length - 1; i > 0; i--, code >>= 6)
        bytes[i] = (uint8_t)(0x80 | (code & 0x3f));
    bytes[0] = (uint8_t)(length == 1 ? code : ((0xf00u >> length) & 0xff) | code);
    buf_append(text, bytes, length);
}

static pcre2_code *compiled(const char *pattern)
{
    int number;
    PCRE2_SIZE where;
    pcre2_code *code = pcre2_compile((PCRE2_SPTR)pattern, PCRE2_ZERO_TERMINATED, PCRE2_UTF | PCRE2_NO_UTF_CHECK,
                                     &number, &where, NULL);
    if (code != NULL)
        (void)pcre2_jit_compile(code, PCRE2_JIT_COMPLETE);
    return code;
}

/* The next run of matches from *at on; false: none. */
static bool next_run(pcre2_code *code, pcre2_match_data *data, struct bytes text, size_t *at, struct bytes *run)
{
    if (pcre2_match(code, text.data, text.length, *at, PCRE2_NO_UTF_CHECK, data, NULL) < 0)
        return false;
    const PCRE2_SIZE *ends = pcre2_get_ovector_pointer(data);
    *run = bytes_of(text.data + ends[0], ends[1] - ends[0]);
    *at = ends[1];
    return true;
}

static uint32_t code_of(const uint8_t *text)
{
    if (text[0] < 0x80)
        return text[0];
    size_t length = text[0] < 0xe0 ? 2 : text[0] < 0xf0 ? 3 : 4;
    uint32_t code = text[0] & (0x7fu >> length);
    for (size_t i = 1; i < length; i++)
        code = code << 6 | (text[i] & 0x3f);
    return code;
}

/* Everything that PCRE2 knows to be assigned. */
static void assigned(struct buf *out)
{
    struct buf all;
    buf_init(&all, 8 << 20);
    for (uint32_t code = 0; code <= CODE_LAST; code++)
        if (code < 0xd800 || code > 0xdfff)
            put(&all, code);
    pcre2_code *known = compiled("[^\\p{Cn}\\p{Co}]+");
    assert_non_null(known);
    pcre2_match_data *data = pcre2_match_data_create_from_pattern(known, NULL);
    struct bytes run;
    for (size_t at = 0; next_run(known, data, buf_bytes(&all), &at, &run);)
        buf_append_bytes(out, run);
    pcre2_match_data_free(data);
    pcre2_code_free(known);
    buf_free(&all);
}

/* Walks both answers over the text. */
static void compare(const char *name, bool extensions, pcre2_code *code, struct bytes text)
{
    static struct code_range ranges[RANGES_MAX];
    size_t count = script_code_ranges(bytes_of_text(name), extensions, ranges, RANGES_MAX);
    assert_in_range(count, 1, RANGES_MAX);
    for (size_t i = 0; i < count; i++) {
        assert_true(ranges[i].first <= ranges[i].last);
        assert_true(i == 0 || ranges[i - 1].last + 1 < ranges[i].first);
    }
    pcre2_match_data *data = pcre2_match_data_create_from_pattern(code, NULL);
    struct bytes run = bytes_of(text.data, 0);
    bool general = strcmp(name, "Common") == 0 || strcmp(name, "Inherited") == 0;
    size_t at = 0, range = 0;
    bool more = next_run(code, data, text, &at, &run);
    for (size_t i = 0; i < text.length; i++) {
        if ((text.data[i] & 0xc0) == 0x80)
            continue;
        uint32_t point = code_of(text.data + i);
        while (more && text.data + i >= run.data + run.length)
            more = next_run(code, data, text, &at, &run);
        while (range < count && ranges[range].last < point)
            range++;
        bool theirs = more && text.data + i >= run.data, ours = range < count && ranges[range].first <= point;
        if (extensions && general)
            theirs = theirs && !scripted[point];
        else if (extensions && theirs)
            scripted[point] = true;
        if (ours != theirs)
            fail_msg("%s%s: U+%04X: %d, PCRE2 %d", extensions ? "scx=" : "sc=", name, (unsigned)point, ours, theirs);
    }
    pcre2_match_data_free(data);
}

/* False: PCRE2 has never heard of the script. */
static bool as_pcre(const char *name, struct bytes text)
{
    for (int extensions = 0; extensions < 2; extensions++) {
        char pattern[80];
        snprintf(pattern, sizeof pattern, "\\p{%s:%s}+", extensions ? "scx" : "sc", name);
        pcre2_code *code = compiled(pattern);
        if (code == NULL)
            return false;
        compare(name, extensions, code, text);
        pcre2_code_free(code);
    }
    return true;
}

static void every_script_as_pcre(void **state)
{
    (void)state;
    static const char *const last[] = {"Unknown", "Common", "Inherited"};
    struct buf text;
    size_t newer = 0;
    buf_init(&text, 8 << 20);
    assigned(&text);
    for (size_t i = 0; i < script_names_count; i++) {
        const char *name = script_names[i].name;
        if (strcmp(name, "Common") != 0 && strcmp(name, "Inherited") != 0)
            newer += !as_pcre(name, buf_bytes(&text));
    }
    assert_in_range(newer, 0, 2); /* Kawi and Nag_Mundari are of Unicode 15 */
    for (size_t i = 0; i < COUNT_OF(last); i++)
        assert_true(as_pcre(last[i], buf_bytes(&text)));
    buf_free(&text);
}

static void every_name_of_a_script(void **state)
{
    (void)state;
    struct code_range by_name[RANGES_MAX], by_code[RANGES_MAX];
    for (size_t i = 0; i < script_names_count; i++) {
        size_t count = script_code_ranges(bytes_of_text(script_names[i].name), false, by_name, RANGES_MAX);
        assert_int_equal(script_code_ranges(bytes_of_text(script_names[i].code), false, by_code, RANGES_MAX), count);
        assert_memory_equal(by_name, by_code, count * sizeof by_name[0]);
    }
    assert_int_not_equal(script_code_ranges(BYTES_LITERAL("Qaai"), false, by_code, RANGES_MAX), 0); /* Inherited */
    assert_int_equal(script_code_ranges(BYTES_LITERAL("greek"), false, by_code, RANGES_MAX), 0);
    assert_int_equal(script_code_ranges(BYTES_LITERAL(""), true, by_code, RANGES_MAX), 0);
    /* What doesn't fit is counted. */
    size_t all = script_code_ranges(BYTES_LITERAL("Common"), true, by_code, RANGES_MAX);
    by_code[1] = (struct code_range){7, 7};
    assert_int_equal(script_code_ranges(BYTES_LITERAL("Common"), true, by_code, 1), all);
    assert_int_equal(by_code[1].first, 7);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_script_as_pcre),
        cmocka_unit_test(every_name_of_a_script),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
