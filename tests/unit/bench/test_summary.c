/* The statistics of a run, against servers whose true times and rates are known. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "bench/summary.h"
#include "tests/support/seeds.h"
#include "tests/unit/bench/queue.h"

static const struct queue steady = {.rate = 100, .for_s = 10, .ttft_ms = 100, .tpot_ms = 90, .slots = 256};

static struct summary summarize(struct samples samples, struct summary_target target, double warmup_s)
{
    struct summary summary;
    summary_compute(&samples, &target, warmup_s, &summary);
    samples_free(&samples);
    return summary;
}

static void rates_leave_out_the_ramp_and_the_tail(void **state)
{
    (void)state;
    const struct summary summary = summarize(queue_play(&steady), (struct summary_target){0}, 0);
    assert_true(summary.sent == 1000 && summary.ok == 1000 && !summary.is_short && !summary.is_growing);
    assert_near(summary.all.times[SUMMARY_TTFT].at[SUMMARY_P99], 100, 0.01);
    assert_near(summary.all.times[SUMMARY_TPOT].at[SUMMARY_P50], 90, 0.01); /* by tokens, not by its two events */
    assert_near(summary.all.times[SUMMARY_LATENCY].mean, 1000, 0.01);
    assert_near(summary.all.requests_per_s, 100, 0.2);
    assert_near(summary.all.prompt_tokens_per_s, 10000, 20);
    assert_near(summary.all.answer_tokens_per_s, 1100, 2);
    assert_near(summary.all.open, 100, 0.2);
}

static void a_burst_has_the_rates_of_its_whole_length(void **state)
{
    struct queue burst = steady;
    (void)state;
    burst.for_s = 0.01;
    burst.rate = 1000;
    const struct summary summary = summarize(queue_play(&burst), (struct summary_target){0}, 0);
    assert_true(summary.is_short);
    assert_near(summary.all.requests_per_s, 10, 0.1);
}

static void a_few_requests_all_count_in_the_rates(void **state)
{
    struct queue few = steady;
    (void)state;
    few.rate = 0.1;
    const struct summary summary = summarize(queue_play(&few), (struct summary_target){0}, 0);
    assert_true(summary.sent == 1 && summary.is_short);
    assert_near(summary.all.requests_per_s, 0.1, 0.001);
    assert_near(summary.all.prompt_tokens_per_s, 10, 0.1);
}

static void a_stall_shows_in_the_p99_unless_it_is_in_the_warmup(void **state)
{
    struct queue stalling = steady;
    (void)state;
    stalling.stall_from_s = 1;
    stalling.stall_s = 2;
    stalling.tpot_ms = 1;
    const struct summary summary = summarize(queue_play(&stalling), (struct summary_target){.ttft_ms = 200}, 0);
    assert_near(summary.all.times[SUMMARY_TTFT].at[SUMMARY_P50], 100, 0.01);
    assert_near(summary.all.times[SUMMARY_TTFT].at[SUMMARY_P99], 2000, 15);
    assert_near(summary.in_time, 0.81, 0.005);
    assert_true(summary.in_time_low < 0.65); /* one event, not 190 independent ones, which would give 0.79 */
    const struct summary warm = summarize(queue_play(&stalling), (struct summary_target){.ttft_ms = 200}, 4);
    assert_true(warm.sent == 1000 && warm.all.sent == 600 && warm.in_time == 1);
}

static void a_late_client_counts_and_is_named(void **state)
{
    struct samples samples = queue_play(&steady);
    (void)state;
    for (size_t i = 0; i < 11; i++) {
        samples.list[i].sent_us += 6000;
    }
    const struct summary summary = summarize(samples, (struct summary_target){0}, 0);
    assert_true(summary.is_client_limited);
    assert_near(summary.all.times[SUMMARY_TTFT].at[SUMMARY_P50], 100, 0.01);
    assert_false(summarize(queue_play(&steady), (struct summary_target){0}, 0).is_client_limited);
}

static void refusals_are_misses_and_have_no_times(void **state)
{
    struct samples samples = queue_play(&steady);
    (void)state;
    for (size_t i = 0; i < samples.count; i += 4) {
        samples.list[i] = (struct sample){.due_us = samples.list[i].due_us, .end = SAMPLE_REFUSED};
        samples.list[i].sent_us = samples.list[i].end_us = samples.list[i].due_us;
    }
    const struct summary summary = summarize(samples, (struct summary_target){.ttft_ms = 200}, 0);
    assert_true(summary.failed == 250 && summary.ends[SAMPLE_REFUSED] == 250 && summary.in_time == 0.75);
    assert_near(summary.all.times[SUMMARY_LATENCY].mean, 1000, 0.01);
    assert_near(summary.all.requests_per_s, 75, 0.2);
}

static void a_cancelled_request_is_a_miss_only_if_it_was_late(void **state)
{
    struct samples samples = {.span_us = 1000000};
    (void)state;
    *samples_add(&samples) = (struct sample){.end_us = 1000000, .end = SAMPLE_CANCELLED};
    *samples_add(&samples) = (struct sample){.due_us = 900000, .end_us = 1000000, .end = SAMPLE_CANCELLED};
    const struct summary summary = summarize(samples, (struct summary_target){.ttft_ms = 500}, 0);
    assert_true(summary.failed == 0 && summary.all.judged == 1 && summary.all.late_ttft == 1);
}

static void it_takes_299_requests_to_show_99_percent(void **state)
{
    struct queue queue = steady;
    (void)state;
    assert_int_equal(interval_requests_for(0.99), 299);
    queue.for_s = 2.99;
    assert_true(summarize(queue_play(&queue), (struct summary_target){0}, 0).in_time_low >= 0.99);
    queue.for_s = 2.98;
    assert_true(summarize(queue_play(&queue), (struct summary_target){0}, 0).in_time_low < 0.99);
}

static void overload_is_told_from_a_busy_server(void **state)
{
    struct queue queue = {
        .for_s = 10, .ttft_ms = 20, .tpot_ms = 2, .slots = 4, .jitter = 0.5}; /* carries 100 a second */
    unsigned growing[2] = {0};
    (void)state;
    FOR_EACH_SEED (seed, 1, 40) {
        queue.arrivals_seed = queue.jitter_seed = seed;
        queue.rate = seed % 2 == 0 ? 80 : 125;
        growing[seed % 2] += summarize(queue_play(&queue), (struct summary_target){0}, 0).is_growing;
    }
    assert_int_equal(growing[0], 0);
    assert_true(!seeds_all() || growing[1] == 20);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(rates_leave_out_the_ramp_and_the_tail),
        cmocka_unit_test(a_burst_has_the_rates_of_its_whole_length),
        cmocka_unit_test(a_few_requests_all_count_in_the_rates),
        cmocka_unit_test(a_stall_shows_in_the_p99_unless_it_is_in_the_warmup),
        cmocka_unit_test(a_late_client_counts_and_is_named),
        cmocka_unit_test(refusals_are_misses_and_have_no_times),
        cmocka_unit_test(a_cancelled_request_is_a_miss_only_if_it_was_late),
        cmocka_unit_test(it_takes_299_requests_to_show_99_percent),
        cmocka_unit_test(overload_is_told_from_a_busy_server),
    };
    return cmocka_run_group_tests_name("bench.summary", tests, NULL, NULL);
}
