/* Promises of base/utc: points in time are RFC 3339 in UTC, however late they are. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/utc.h"

static void test_points(void **state)
{
    (void)state;
    char text[UTC_BYTES];
    assert_string_equal(utc_text(1767225599, text), "2025-12-31T23:59:59Z");
    assert_string_equal(utc_text(UINT64_MAX / 2, text), "9999-12-31T23:59:59Z");
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_points)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
