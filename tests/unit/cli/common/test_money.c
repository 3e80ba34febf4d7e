/* Promises of operate/money: prices are read and amounts written exactly, and what is not a price is refused by name. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "operate/money.h"

static void test_prices(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        uint64_t amount;
    } good[] = {{"0", 0},
                {"0.15", 1500000000},
                {"0.0001", 1000000},
                {"007.5", 75000000000},
                {"1000000", 10000000000000000},
                {"1000000.0000", 10000000000000000}};
    static const struct {
        const char *text, *why;
    } bad[] = {{"", "digits with"},
               {"-1", "0 or more"},
               {"-0", "0 or more"},
               {"+1", "digits with"},
               {"0,15", "digits with"},
               {"1.", "digits with"},
               {".", "digits with"},
               {"1.2.3", "digits with"},
               {"1e3", "digits with"},
               {" 1", "digits with"},
               {"1 ", "digits with"},
               {"$1", "digits with"},
               {"0.00001", "four decimals"},
               {"0.10000", "four decimals"},
               {"1000000.0001", "at most 1000000"},
               {"1000001", "at most 1000000"},
               {"99999999999999999999999999", "at most 1000000"}};
    for (size_t i = 0; i < COUNT_OF(good); i++) {
        uint64_t amount = 1;
        assert_int_equal(money_read("--input", good[i].text, &amount, NULL), STATUS_OK);
        assert_int_equal(amount, good[i].amount);
        assert_int_equal(amount % MONEY_PRICED_TOKENS, 0);
    }
    for (size_t i = 0; i < COUNT_OF(bad); i++) {
        uint64_t amount = 1;
        struct error error = {0};
        assert_int_equal(money_read("--input", bad[i].text, &amount, &error), STATUS_INVALID);
        assert_int_equal(amount, 1);
        assert_non_null(strstr(error.text, bad[i].why));
        assert_memory_equal(error.text, "--input ", 8);
    }
}

static void test_limits(void **state)
{
    (void)state;
    uint64_t amount = 1;
    struct error error = {0};
    assert_int_equal(money_read_amount("--month", "1000000000", &amount, NULL), STATUS_OK);
    assert_int_equal(amount, 10000000000000000000u);
    assert_int_equal(money_read_amount("--accept", "0.0000000001", &amount, NULL), STATUS_OK);
    assert_int_equal(amount, 1);
    assert_int_equal(money_read_amount("--month", "1000000000.1", &amount, &error), STATUS_INVALID);
    assert_string_equal(error.text, "--month must be an amount such as 500: at most 1000000000, not 1000000000.1");
    assert_int_equal(money_read_amount("--month", "99999999999999999999", &amount, &error), STATUS_INVALID);
    assert_int_equal(money_read_amount("--month", "0.00000000001", &amount, &error), STATUS_INVALID);
    assert_int_equal(amount, 1);
}

static void test_amounts(void **state)
{
    (void)state;
    char text[MONEY_BYTES];
    assert_string_equal(money_write(0, 0, text), "0.00");
    assert_string_equal(money_write(1, 0, text), "0.0000000001");
    assert_string_equal(money_write(1500000000, 0, text), "0.15");
    assert_string_equal(money_write(1500000000, 4, text), "0.1500");
    assert_string_equal(money_write(1234500000, 2, text), "0.12345"); /* rather longer than wrong */
    assert_string_equal(money_write(UINT64_MAX, 99, text), "1844674407.3709551615");
    assert_int_equal(money_decimals(100000000), 2);
    assert_int_equal(money_decimals(1230000), 6);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_prices), cmocka_unit_test(test_limits),
                                       cmocka_unit_test(test_amounts)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
