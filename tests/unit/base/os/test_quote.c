/* Promises of quoted words: what is safe stays as it is, a shell reads back what went in, and no control character gets
 * to a terminal. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/os/quote.h"

static void test_words_are_quoted_as_far_as_needed(void **state)
{
    (void)state;
    static const struct {
        const char *word, *quoted;
    } cases[] = {
        {"/var/lib/shoal-1", "/var/lib/shoal-1"},
        {"", "''"},
        {"/a b", "'/a b'"},
        {"$(id)`id`\"", "'$(id)`id`\"'"},
        {"it's", "'it'\\''s'"},
        {"/größe", "'/größe'"},
        {"a\x1b[2J'\\", "$'a\\033[2J\\047\\134'"},
        {"\xc2\x9b", "$'\\302\\233'"}, /* CSI of the upper half */
        {"\xff", "$'\\377'"},          /* not UTF-8 */
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct buf out;
        buf_init(&out, 1024);
        quote_word(&out, cases[i].word);
        assert_string_equal(buf_text(&out), cases[i].quoted);
        buf_free(&out);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_words_are_quoted_as_far_as_needed)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
