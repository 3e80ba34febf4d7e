/* Promises of the retry budget: a tenth of the streams, a burst, and something by time. */
#include "sched/routing/retry.h"
#include "tests/unit/sched/support.h"

static size_t take_all(struct retry *retry, uint64_t now_us)
{
    size_t taken = 0;
    for (; retry_may(retry, now_us); taken++) {
        retry_spend(retry, now_us);
    }
    return taken;
}

static void one_in_ten_may(void **state)
{
    (void)state;
    struct retry retry = {0};
    size_t taken = 0;
    assert_int_equal(take_all(&retry, 1), RETRY_BURST);
    for (size_t i = 0; i < 10000; i++) {
        retry_count(&retry);
        taken += take_all(&retry, 1);
    }
    assert_in_range(taken, 999, 1000);
}

/* Streams of a lost replica don't ask. They leave nothing to others, and no debt. */
static void time_brings_some_back(void **state)
{
    (void)state;
    struct retry retry = {0};
    for (size_t i = 0; i < 10000; i++) {
        retry_spend(&retry, 1000000);
    }
    assert_int_equal(take_all(&retry, 1000000), 0);
    assert_int_equal(take_all(&retry, 2000000), RETRY_PER_S);
    assert_int_equal(take_all(&retry, 900000000), RETRY_BURST);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(one_in_ten_may),
        cmocka_unit_test(time_brings_some_back),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
