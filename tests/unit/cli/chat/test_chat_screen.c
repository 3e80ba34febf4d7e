/* Promises of the line below an answer: it says what is known, and no rate that means nothing. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "cli/chat/chat_screen.h"

static void assert_footer(struct chat_answer answer, int64_t context_tokens, const char *expected)
{
    struct buf out;
    buf_init(&out, 1000);
    chat_screen_footer(&answer, context_tokens, &out);
    assert_string_equal(buf_text(&out), expected);
    buf_free(&out);
}

static void test_the_footer_says_what_is_known(void **state)
{
    (void)state;
    struct chat_answer answer = {.tokens = 210, .context_tokens = 240, .pieces = 200, .last_us = 5100000};
    assert_footer(answer, 8192, "210 tokens · 41 tok/s · context 3 %");
    assert_footer(answer, 0, "210 tokens · 41 tok/s");
    assert_footer(answer, 200, "210 tokens · 41 tok/s · context 100 %");
    answer.last_us = 100000000;
    assert_footer(answer, 0, "210 tokens · 2.1 tok/s");
    answer.last_us = 10;
    assert_footer(answer, 0, "210 tokens");
    answer.context_tokens = 0;
    assert_footer(answer, 8192, "about 200 tokens");
    assert_footer((struct chat_answer){.tokens = 1, .context_tokens = 1}, 8192, "1 token · context 1 %");
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_the_footer_says_what_is_known)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
