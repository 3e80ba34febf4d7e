/* The regression gate: its false alarms and its power, on a simulated server that is 70 % busy. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "bench/compare.h"
#include "tests/unit/bench/queue.h"

static const struct queue usual = {
    .rate = 70, .for_s = 10, .arrivals_seed = 1, .ttft_ms = 20, .tpot_ms = 2, .slots = 4, .jitter = 0.8};

static struct compare_side side_of(struct queue queue, uint64_t jitter_seed)
{
    struct summary summary;
    queue.jitter_seed = jitter_seed;
    struct samples samples = queue_play(&queue);
    summary_compute(&samples, &(struct summary_target){0}, 0, &summary);
    samples_free(&samples);
    struct compare_side side = {.all = summary.all};
    memcpy(side.blocks, summary.blocks, sizeof(side.blocks));
    return side;
}

static struct comparison compare(struct compare_side before, struct compare_side after, double tolerance)
{
    struct comparison comparison;
    compare_sides(&before, &after, false, tolerance, &comparison);
    return comparison;
}

static enum compare_verdict verdict_of(struct comparison comparison, const char *key)
{
    for (size_t i = 0; i < comparison.count; i++) {
        if (strcmp(comparison.rows[i].key, key) == 0) {
            return comparison.rows[i].verdict;
        }
    }
    UNREACHABLE();
}

static void at_most_5_of_100_equal_runs_fail_even_without_a_tolerance(void **state)
{
    unsigned failed = 0;
    (void)state;
    for (uint64_t i = 0; i < 100; i++) {
        struct queue before = usual;
        struct queue after = usual;
        before.arrivals_seed = 2 * i + 1;
        after.arrivals_seed = before.arrivals_seed + i % 2;
        const struct comparison comparison = compare(side_of(before, 2 * i), side_of(after, 2 * i + 1), 0);
        assert_int_equal(comparison.is_paired, i % 2 == 0);
        failed += comparison.verdicts[COMPARE_WORSE] > 0;
    }
    assert_in_range(failed, 0, 5);
}

static void a_slower_server_fails_unless_that_is_tolerated(void **state)
{
    struct queue slower = usual;
    (void)state;
    slower.tpot_ms *= 1.3;
    for (uint64_t i = 0; i < 10; i++) {
        const struct compare_side before = side_of(usual, i);
        const struct compare_side after = side_of(slower, 100 + i);
        assert_int_equal(verdict_of(compare(before, after, 0.1), "tpot_ms.p90"), COMPARE_WORSE);
        assert_int_equal(verdict_of(compare(after, before, 0.1), "tpot_ms.p90"), COMPARE_BETTER);
        assert_int_equal(verdict_of(compare(before, after, 0.5), "tpot_ms.p90"), COMPARE_SAME);
    }
}

static void failures_are_a_regression_however_fast_the_rest_is(void **state)
{
    struct queue failing = usual;
    (void)state;
    failing.refusals = 0.05;
    assert_int_equal(verdict_of(compare(side_of(usual, 1), side_of(failing, 2), 0.1), "requests.failed_share"),
                     COMPARE_WORSE);
    failing.refusals = 1;
    assert_true(compare(side_of(usual, 1), side_of(failing, 2), 0.1).verdicts[COMPARE_WORSE] > 0);
}

static void too_few_requests_and_too_small_differences_are_not_judged(void **state)
{
    struct queue fast = {.rate = 10, .for_s = 10, .ttft_ms = 0.2, .tpot_ms = 1, .slots = 4};
    struct queue slow = fast;
    (void)state;
    slow.ttft_ms = 0.6;
    slow.tpot_ms = 2;
    const struct comparison comparison = compare(side_of(fast, 1), side_of(slow, 1), 0.1);
    assert_int_equal(verdict_of(comparison, "ttft_ms.p50"), COMPARE_SAME);
    assert_int_equal(verdict_of(comparison, "tpot_ms.p90"), COMPARE_WORSE);
    assert_int_equal(verdict_of(comparison, "tpot_ms.p99"), COMPARE_TOO_FEW);
}

static void searches_are_compared_by_their_ranges(void **state)
{
    const struct compare_side before = {.is_search = true, .rate_low = 100, .rate_high = 105};
    const struct {
        double low, high;
        enum compare_verdict verdict;
    } cases[] = {{98, 102, COMPARE_SAME},
                 {88, 92, COMPARE_UNCLEAR},
                 {80, 84, COMPARE_WORSE},
                 {NAN, 1, COMPARE_WORSE},
                 {200, NAN, COMPARE_BETTER}};
    (void)state;
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        const struct compare_side after = {.is_search = true, .rate_low = cases[i].low, .rate_high = cases[i].high};
        assert_int_equal(verdict_of(compare(before, after, 0.1), "find.rate"), cases[i].verdict);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(at_most_5_of_100_equal_runs_fail_even_without_a_tolerance),
        cmocka_unit_test(a_slower_server_fails_unless_that_is_tolerated),
        cmocka_unit_test(failures_are_a_regression_however_fast_the_rest_is),
        cmocka_unit_test(too_few_requests_and_too_small_differences_are_not_judged),
        cmocka_unit_test(searches_are_compared_by_their_ranges),
    };
    return cmocka_run_group_tests_name("bench.compare", tests, NULL, NULL);
}
