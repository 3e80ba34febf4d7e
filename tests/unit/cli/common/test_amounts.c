/* Promises of cli/common/amounts: numbers of tokens are read exactly, or refused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/check.h"
#include "cli/common/amounts.h"

static void test_tokens(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        uint64_t tokens;
    } good[] = {{"0", 0},
                {"5000", 5000},
                {"200k", 200000},
                {"20M", 20000000},
                {"1.5B", 1500000000},
                {"0.001k", 1},
                {"1000000B", 1000000000000000}};
    static const char *const bad[] = {"",
                                      "k",
                                      "-1",
                                      "1m",
                                      "1.k",
                                      "1.5",
                                      "1.0005k",
                                      "1 M",
                                      "20 000",
                                      "20,000",
                                      "1000001B",
                                      "1000000.1B",
                                      "99999999999999999999999999"};
    for (size_t i = 0; i < COUNT_OF(good); i++) {
        uint64_t tokens = 1;
        assert_true(amounts_read_tokens(good[i].text, &tokens));
        assert_int_equal(tokens, good[i].tokens);
    }
    for (size_t i = 0; i < COUNT_OF(bad); i++) {
        uint64_t tokens = 7;
        assert_false(amounts_read_tokens(bad[i], &tokens));
        assert_int_equal(tokens, 7);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_tokens)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
