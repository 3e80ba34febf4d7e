/* Promises of the answer's way to a terminal: lines break between words, whatever pieces the words come in; code stays as it
 * is; nothing commands the terminal. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <string.h>

#include "base/check.h"
#include "cli/common/wrap.h"

static void assert_wraps(size_t columns, const char *text, const char *expected)
{
    const size_t length = strlen(text);
    for (size_t piece = 1; piece <= length; piece++) { /* pieces end with a whole character, as deltas do */
        struct wrap wrap;
        struct buf out;
        wrap_init(&wrap, columns);
        buf_init(&out, 10000);
        for (size_t at = 0, end = 0; at < length; at = end) {
            for (end = MIN_OF(at + piece, length); end < length && ((uint8_t)text[end] & 0xC0) == 0x80;)
                end++;
            wrap_push(&wrap, bytes_of(text + at, end - at), &out);
        }
        wrap_finish(&wrap, &out);
        assert_string_equal(buf_text(&out), expected);
        buf_free(&out);
        wrap_free(&wrap);
    }
}

static void test_lines_break_between_words(void **state)
{
    (void)state;
    assert_wraps(10, "one two three four", "one two\nthree four");
    assert_wraps(10, "exactly 10 fit", "exactly 10\nfit");
    assert_wraps(10, "  - an item\n\nnext", "  - an\nitem\n\nnext");
    assert_wraps(10, "größer größer", "größer\ngrößer");
    assert_wraps(0, "one two three four", "one two three four");
}

static void test_what_has_no_blanks_is_left_to_the_terminal(void **state)
{
    (void)state;
    assert_wraps(10, "a http://example.org/path b c d", "a\nhttp://example.org/path b c d");
    assert_wraps(10, "世界世界世界世界 世界", "世界世界世界世界 世界");
}

static void test_code_stays_as_it_is(void **state)
{
    (void)state;
    assert_wraps(10, "```c\nint a = b + c;\n```\nand so it goes", "```c\nint a = b + c;\n```\nand so it\ngoes");
}

static void test_nothing_commands_the_terminal(void **state)
{
    (void)state;
    assert_wraps(0,
                 "\x1b[2J \xc2\x9b"
                 "1m \a x",
                 "?[2J ??1m ? x");
    struct buf out;
    buf_init(&out, 100);
    wrap_clean(BYTES_LITERAL("a\0b\r\nc\rd"), &out);
    assert_string_equal(buf_text(&out), "a?b\nc?d");
    buf_free(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_lines_break_between_words),
        cmocka_unit_test(test_what_has_no_blanks_is_left_to_the_terminal),
        cmocka_unit_test(test_code_stays_as_it_is),
        cmocka_unit_test(test_nothing_commands_the_terminal),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
