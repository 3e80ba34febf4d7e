/* The promise: what people see while they wait is round, and fits on a line. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/fill.h"
#include "cli/common/waiting.h"

static void test_numbers_are_round(void **state)
{
    (void)state;
    static const struct {
        size_t tokens;
        uint64_t seconds;
        const char *text;
    } waits[] = {
        {3, 0, "waiting …"},
        {3, 12, "waiting … 12 s"},
        {314, 0, "reading about 310 tokens …"},
        {996, 1, "reading about 1,000 tokens … 1 s"},
        {3187, 4, "reading about 3,200 tokens … 4 s"},
        {1049000, 100, "reading about 1.0 million tokens … 100 s"},
    };
    char text[WAITING_TEXT_BYTES];
    for (size_t i = 0; i < COUNT_OF(waits); i++) {
        waiting_text(waits[i].tokens, waits[i].seconds, text);
        assert_string_equal(text, waits[i].text);
    }
    waiting_text(SIZE_MAX, UINT32_MAX, text);
    assert_true(fill_width_of(text, strlen(text)) <= 60);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_numbers_are_round)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
