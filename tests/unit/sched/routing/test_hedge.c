/* Promises of hedging: only streams that wait far too long are sent twice, and few of them. */
#include "sched/routing/hedge.h"
#include "tests/unit/sched/support.h"

static bool take(struct hedge *hedge, double busy)
{
    const bool may = hedge_may(hedge, busy);
    if (may) {
        hedge_spend(hedge);
    }
    return may;
}

static void a_stream_is_due_after_three_times_its_prediction(void **state)
{
    (void)state;
    assert_false(hedge_is_due(2.9, 1));
    assert_true(hedge_is_due(3, 1));
    assert_false(hedge_is_due(0.09, 0.001)); /* that is not a prediction, but noise */
    assert_true(hedge_is_due(0.1, 0.001));
}

static void one_in_twenty_may(void **state)
{
    (void)state;
    struct hedge hedge = {0};
    size_t taken = 0;
    for (size_t i = 0; i < 10000; i++) {
        hedge_count(&hedge);
        taken += take(&hedge, 0);
    }
    assert_in_range(taken, 499, 500);
}

static void a_quiet_time_saves_up_for_some(void **state)
{
    (void)state;
    struct hedge hedge = {0};
    size_t taken = 0;
    for (size_t i = 0; i < 10000; i++) {
        hedge_count(&hedge);
    }
    while (take(&hedge, 0)) {
        taken++;
    }
    assert_int_equal(taken, HEDGE_BURST);
}

static void nobody_may_where_there_is_no_time_to_spare(void **state)
{
    (void)state;
    struct hedge hedge = {.saved = 2};
    assert_false(take(&hedge, 0.81));
    assert_true(take(&hedge, 0.8));
    assert_true(take(&hedge, 0));
    assert_false(take(&hedge, 0));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stream_is_due_after_three_times_its_prediction),
        cmocka_unit_test(one_in_twenty_may),
        cmocka_unit_test(a_quiet_time_saves_up_for_some),
        cmocka_unit_test(nobody_may_where_there_is_no_time_to_spare),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
