/* What a replica has to compute, as a router adds it up: nothing twice, and nothing missing between two reports. */
#include "sched/routing/route_load.h"
#include "tests/unit/sched/support.h"

static void report(struct route_load *load, uint64_t queued_tokens, uint64_t streams, uint64_t submits_end)
{
    route_load_reported(
        load, &(struct route_report){.queued_tokens = queued_tokens, .streams = streams, .submits_end = submits_end});
}

static void what_a_report_lacks_is_added_until_it_has_it(void **state)
{
    (void)state;
    struct route_load load = {0};
    report(&load, 500, 2, 1); /* others' */
    route_load_sent(&load, 1, 1000);
    route_load_sent(&load, 2, 300);
    assert_int_equal(route_load_queued(&load), 1800);
    assert_int_equal(route_load_streams(&load), 4);
    report(&load, 1400, 3, 2); /* it has the first, 100 tokens of which are computed; the second crossed it */
    assert_int_equal(route_load_queued(&load), 1700);
    assert_int_equal(route_load_streams(&load), 4);
    report(&load, 900, 4, 3);
    assert_int_equal(route_load_queued(&load), 900);
    assert_int_equal(route_load_streams(&load), 4);
}

static void what_is_computed_counts_no_longer(void **state)
{
    (void)state;
    struct route_load load = {0};
    report(&load, 0, 0, 1);
    route_load_sent(&load, 1, 1000);
    route_load_sent(&load, 2, 300);
    route_load_done(&load, 1, 1000);
    assert_int_equal(route_load_queued(&load), 300);
    report(&load, 250, 1, 3);
    route_load_done(&load, 2, 300); /* the next report says it */
    assert_int_equal(route_load_queued(&load), 250);
}

static void a_burst_is_bounded_and_loses_no_token(void **state)
{
    (void)state;
    struct route_load load = {0};
    report(&load, 0, 0, 1);
    uint64_t sum = 0;
    for (uint64_t i = 1; i <= 10 * (uint64_t)ROUTE_SENT_MAX; i++) {
        route_load_sent(&load, i, i);
        sum += i;
    }
    assert_int_equal(load.sent_count, ROUTE_SENT_MAX);
    assert_int_equal(route_load_longer(&load, 1000), 0); /* or a burst would go to the replica whose report is latest */
    assert_int_equal(route_load_queued(&load), sum);
    for (uint64_t i = 1; i <= 10 * (uint64_t)ROUTE_SENT_MAX; i++) {
        route_load_done(&load, i, i);
        sum -= i;
        assert_int_equal(route_load_queued(&load), sum);
    }
    assert_int_equal(load.sent_count, 0);
}

static void longer_prompts_are_told_apart(void **state)
{
    (void)state;
    struct route_load load = {0};
    struct route_report report = {.queued_tokens = 5100, .submits_end = 1};
    report.queued_by_size[batch_size_of(100)] = 100;
    report.queued_by_size[batch_size_of(5000)] = 5000;
    route_load_reported(&load, &report);
    route_load_sent(&load, 1, 9000);
    assert_int_equal(route_load_longer(&load, 90), 14000);
    assert_int_equal(route_load_longer(&load, 6000), 9000);
    assert_int_equal(route_load_longer(&load, 40), 14100);
    assert_int_equal(route_load_longer(&load, 100000), 0);
}

static void later_prompts_are_like_the_last_ones(void **state)
{
    (void)state;
    struct route_load load = {0};
    assert_true(route_load_overtaking(&load, 0) == 0);
    for (uint64_t submit = 1; submit <= 300; submit++) {
        route_load_sent(&load, submit, submit % 2 == 0 ? 1000 : 3000);
    }
    assert_true(route_load_overtaking(&load, 1000) == 0 && route_load_overtaking(&load, 2000) == 0);
    assert_float_equal(route_load_overtaking(&load, 3000), 0.25, 0.02);
    assert_true(route_load_overtaking(&load, 9000) > 0.85);
    for (uint64_t submit = 301; submit <= 600; submit++) {
        route_load_sent(&load, submit, 3000);
    }
    assert_true(route_load_overtaking(&load, 3000) < 0.01);
}

static void a_report_in_the_middle_of_a_burst_counts_no_prompt_twice(void **state)
{
    (void)state;
    struct route_load burst = {0};
    for (uint64_t submit = 1; submit <= 300; submit++) {
        route_load_sent(&burst, submit, 60);
    }
    for (uint64_t counted = 0; counted <= 300; counted += 50) {
        route_load_reported(&burst, &(struct route_report){.queued_tokens = 60 * counted, .submits_end = counted + 1});
        assert_int_equal(route_load_queued(&burst), 18000);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_report_in_the_middle_of_a_burst_counts_no_prompt_twice),
        cmocka_unit_test(what_a_report_lacks_is_added_until_it_has_it),
        cmocka_unit_test(what_is_computed_counts_no_longer),
        cmocka_unit_test(longer_prompts_are_told_apart),
        cmocka_unit_test(a_burst_is_bounded_and_loses_no_token),
        cmocka_unit_test(later_prompts_are_like_the_last_ones),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
