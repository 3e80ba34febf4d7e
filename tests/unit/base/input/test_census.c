/* Values are counted wherever a parser would find them, and nowhere in strings. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/input/census.h"

static void expect(struct bytes text, size_t values, size_t items)
{
    struct census census = {0};
    census_add(&census, text);
    assert_int_equal(census.values, values);
    assert_int_equal(census.items, items);
}

static void strings_hide_brackets_and_escapes_hide_quotes(void **state)
{
    (void)state;
    expect(BYTES_LITERAL("{\"a\":[1,2,{}]}"), 4, 2);
    expect(BYTES_LITERAL("[\"{,\\\"[\",\"\\\\\",[]]"), 4, 2);
    expect(BYTES_LITERAL("[\""), 2, 0);
    expect(BYTES_LITERAL("[\0\"\0\\\0\"\0\"\0,\0[\0]\0]\0"), 5, 1); /* UTF-16 */
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(strings_hide_brackets_and_escapes_hide_quotes),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
