/* A router's bounds: open requests and their bytes. */
#include "sched/routing/admit.h"
#include "tests/unit/sched/support.h"

static void all_bounds_hold(void **state)
{
    (void)state;
    struct admit admit = {.max = {2, 100, 100}};
    struct admit_hold first = {.tenant = 1}, second = {.tenant = 2}, third = {.tenant = 3};
    admit_set(&admit, &first, (size_t[]){1, 60, 10});
    assert_int_equal(admit_lacks(&admit, &second, (size_t[]){1, 41, 0}), ADMIT_BODIES);
    assert_int_equal(admit_lacks(&admit, &second, (size_t[]){1, 40, 91}), ADMIT_MEMORY);
    assert_int_equal(admit_lacks(&admit, &second, (size_t[]){1, 40, 90}), ADMIT_POOLS);
    admit_set(&admit, &second, (size_t[]){1, 40, 0});
    assert_int_equal(admit_lacks(&admit, &third, (size_t[]){1, 0, 0}), ADMIT_PLACES);
    assert_int_equal(admit_lacks(&admit, &first, (size_t[]){1, 60, 100}), ADMIT_POOLS);
    admit_leave(&admit, &first);
    admit_leave(&admit, &first);
    admit_leave(&admit, &second);
    assert_int_equal(admit.used[ADMIT_PLACES] + admit.used[ADMIT_BODIES] + admit.tenants.count, 0);
    assert_int_equal(admit_lacks(&admit, &first, (size_t[]){1, SIZE_MAX, 0}), ADMIT_BODIES);
    admit_free(&admit);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(all_bounds_hold)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
