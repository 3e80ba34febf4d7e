/* When requests are due, in open and closed loops and in rounds. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "bench/schedule.h"
#include "tests/support/seeds.h"

static const struct workload_config even = {
    .rate = 10, .arrivals = WORKLOAD_EVEN, .prompt = {.a = 8, .b = 8}, .answer = {.a = 4, .b = 4}};

static size_t send_all(struct schedule *schedule, uint64_t now_us)
{
    size_t count = 0;
    for (; schedule_due_us(schedule, now_us) <= now_us; count++) {
        schedule_on_sent(schedule);
    }
    return count;
}

static void an_open_loop_waits_for_no_answer_and_rounds_lose_no_request(void **state)
{
    struct workload *workload = workload_new(&even);
    struct schedule schedule;
    (void)state;
    for (uint64_t from_us = 0; from_us < 3000000; from_us += 1000000) {
        schedule_init(&schedule, workload, &(struct workload_play){.for_s = 3}, 0, from_us, from_us + 1000000);
        assert_in_range(schedule_due_us(&schedule, 9000000), from_us, from_us + 99999); /* however late it is now */
        assert_int_equal(send_all(&schedule, 9000000), 10);
        schedule_free(&schedule);
    }
    workload_free(workload);
}

static void each_user_has_one_request_and_waits_after_a_failure(void **state)
{
    struct workload *workload = workload_new(&even);
    struct schedule schedule;
    (void)state;
    schedule_init(&schedule, workload, &(struct workload_play){.for_s = 1}, 30, 0, 1000000);
    assert_int_equal(send_all(&schedule, 5), 30); /* more than the workload has in that time */
    schedule_on_ended(&schedule, true, 100);
    schedule_on_ended(&schedule, false, 200);
    assert_int_equal(schedule_due_us(&schedule, 300), 200);
    assert_int_equal(send_all(&schedule, 300), 1);
    assert_int_equal(schedule_due_us(&schedule, 300), 100 + SCHEDULE_BACKOFF_US);
    assert_int_equal(send_all(&schedule, 500000), 1);
    schedule_on_ended(&schedule, false, 1000000);
    assert_true(schedule_due_us(&schedule, 1000000) == SCHEDULE_NEVER);
    schedule_free(&schedule);
    workload_free(workload);
}

static void a_step_has_exactly_its_rate(void **state)
{
    struct workload_config random = even;
    struct schedule schedule;
    (void)state;
    random.arrivals = WORKLOAD_POISSON;
    struct workload *workload = workload_new(&random);
    FOR_EACH_SEED (seed, 1, 5) {
        const struct workload_play play =
            schedule_exact(workload, (struct workload_play){.seed = seed, .rate = 30, .for_s = 10});
        schedule_init(&schedule, workload, &play, 0, 0, 10000000);
        assert_int_equal(send_all(&schedule, 10000000), 300);
        schedule_free(&schedule);
    }
    workload_free(workload);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(an_open_loop_waits_for_no_answer_and_rounds_lose_no_request),
        cmocka_unit_test(each_user_has_one_request_and_waits_after_a_failure),
        cmocka_unit_test(a_step_has_exactly_its_rate),
    };
    return cmocka_run_group_tests_name("bench.schedule", tests, NULL, NULL);
}
