/* Promises of the table of demand: an older report shortens nothing, and a full table forgets its oldest entry. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/array.h"
#include "sched/placement/demand.h"

static bool note(struct demands *demands, unsigned tenant, uint64_t left_ms)
{
    char name[16];
    snprintf(name, sizeof(name), "t%05u", tenant);
    return demands_note(demands, bytes_of_text(name), BYTES_LITERAL("m"), left_ms, 0, 0);
}

static void the_latest_demand_is_kept(void **state)
{
    (void)state;
    struct demands demands = {0};
    for (unsigned i = DEMANDS_MAX + 1; i-- > 1;) {
        assert_true(note(&demands, i, 100 + i));
    }
    assert_false(note(&demands, 2, 1));
    assert_false(note(&demands, 0, 1));
    assert_true(note(&demands, 9999, 500));
    assert_int_equal(demands.count, DEMANDS_MAX);
    assert_string_equal(demands.items[0].tenant, "t00002");
    assert_int_equal(demands.items[0].until_us, 102000);
    ARRAY_FREE(&demands);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(the_latest_demand_is_kept)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
