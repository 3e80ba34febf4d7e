/* Promises of a router's share: what is used is free again after a minute, and not before; more than the share can be
 * counted, and then nothing is free. */
#include "sched/quota/share.h"
#include "tests/unit/sched/support.h"

static void test_a_use_lasts_a_minute(void **state)
{
    (void)state;
    struct share share = {.held = 10};
    uint64_t now_us = 999999999999;
    share_pass(&share, now_us);
    share_use(&share, 7, now_us);
    assert_int_equal(share_free(&share), 3);
    share_pass(&share, now_us + 30000000);
    share_use(&share, 5, now_us + 30000000); /* without having been asked for */
    assert_int_equal(share_free(&share), 0);
    share_pass(&share, now_us + 60000000);
    assert_int_equal(share.used, 12);
    const uint64_t wait_us = share_until_us(&share, 2, now_us + 60000000);
    assert_in_range(wait_us, 1, SHARE_SLOT_US);
    assert_int_equal(share_until_us(&share, 13, now_us + 60000000), UINT64_MAX);
    share_pass(&share, now_us + 60000000 + wait_us - 1);
    assert_int_equal(share.used, 12);
    share_pass(&share, now_us + 60000000 + wait_us);
    assert_int_equal(share_free(&share), 5);
    share_pass(&share, now_us + 3600000000);
    assert_int_equal(share_free(&share), 10);
}

static void test_an_answer_lasts_until_it_is_over(void **state)
{
    (void)state;
    struct share share = {.held = 2};
    share_pass(&share, 1);
    share_take(&share, 2);
    share_pass(&share, 3600000000);
    assert_int_equal(share_free(&share), 0);
    share_return(&share, 1);
    assert_int_equal(share_free(&share), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_use_lasts_a_minute),
        cmocka_unit_test(test_an_answer_lasts_until_it_is_over),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
