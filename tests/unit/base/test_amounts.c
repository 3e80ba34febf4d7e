/* Promises of numbers as people read them. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/amounts.h"

static void sizes_are_rounded_and_counts_grouped(void **state)
{
    (void)state;
    char text[AMOUNTS_COUNT_BYTES];
    assert_string_equal(amounts_bytes(98362432, text), "98 MB");
    assert_string_equal(amounts_memory(98362432, text), "94 MiB");
    assert_string_equal(amounts_memory((1 << 30) - 1, text), "1.0 GiB");
    assert_string_equal(amounts_duration(1800000, text), "30m");
    assert_string_equal(amounts_duration(1500, text), "1500ms");
    assert_string_equal(amounts_bytes(999500, text), "1.0 MB");
    assert_string_equal(amounts_count(131072, text), "131,072");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(sizes_are_rounded_and_counts_grouped),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
