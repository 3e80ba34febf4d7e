/* Promises of a rate: it is that of the last whole second, and zero a second after the last count. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/metrics/rate.h"

static void it_is_that_of_the_last_second(void **state)
{
    (void)state;
    struct rate rate = {0};
    double told = 0;
    for (uint64_t now_us = 5000000; now_us <= 6000000; now_us += 100000) {
        told = rate_per_s(&rate, now_us);
        rate.count += 5;
    }
    assert_true(told == 50);
    assert_true(rate_per_s(&rate, 6900000) == 50); /* this second is not over */
    assert_true(rate_per_s(&rate, 8000000) == 2.5);
    assert_true(rate_per_s(&rate, 9000000) == 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(it_is_that_of_the_last_second)};
    return cmocka_run_group_tests_name("base.rate", tests, NULL, NULL);
}
