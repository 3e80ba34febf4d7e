/* The search for the highest rate, against a simulated server that carries 100 requests a second. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "bench/search.h"
#include "tests/unit/bench/queue.h"

static const struct queue server = {.ttft_ms = 20, .tpot_ms = 2, .slots = 4};
static struct search search;

static enum status begin(struct summary_target target, double rate_first, struct error *error)
{
    struct queue alone = server;
    alone.rate = 1;
    alone.for_s = 5;
    struct samples samples = queue_play(&alone);
    search = (struct search){.share = 0.99, .rate_first = rate_first};
    const enum status status = search_begin(&search, &target, &samples, error);
    samples_free(&samples);
    return status;
}

/* From step `worse_from` on, the server has half its slots. */
static struct search_range find(struct queue queue, struct summary_target target, double rate_first, size_t worse_from)
{
    struct search_step step;
    assert_int_equal(begin(target, rate_first, NULL), STATUS_OK);
    while (search_next(&search, &step)) {
        queue.rate = step.rate;
        queue.for_s = step.for_s;
        queue.slots = search.count < worse_from ? server.slots : server.slots / 2;
        struct samples samples = queue_play(&queue);
        summary_compute(&samples, &target, 0, &step.summary);
        samples_free(&samples);
        assert_true(step.phase == SEARCH_SCOUT || step.summary.sent >= 299);
        (void)search_record(&search, &step);
    }
    return search_range(&search);
}

static void the_capacity_is_found_from_below_and_from_above(void **state)
{
    static const double first_rates[] = {0, 1, 5000};
    (void)state;
    for (size_t i = 0; i < COUNT_OF(first_rates); i++) {
        const struct search_range range =
            find(server, (struct summary_target){.ttft_ms = 100}, first_rates[i], SIZE_MAX);
        assert_true(range.is_confirmed && range.passed == search.shown);
        assert_true(range.passed->rate <= 101 && range.failed->rate > 100 &&
                    range.failed->rate <= 1.05 * range.passed->rate);
        assert_string_equal(search_verdict(range.failed), "first token late");
    }
}

static void a_growing_queue_fails_a_step_whose_requests_are_all_in_time(void **state)
{
    (void)state;
    const struct search_range range = find(server, (struct summary_target){.tpot_ms = 50}, 0, SIZE_MAX);
    assert_true(range.is_confirmed && range.passed->rate >= 95 && range.passed->rate <= 103);
    assert_string_equal(search_verdict(range.failed), "queue grows");
}

static void a_result_that_is_not_confirmed_is_searched_again(void **state)
{
    const struct summary_target target = {.ttft_ms = 100};
    (void)state;
    (void)find(server, target, 0, SIZE_MAX);
    const struct search_range range = find(server, target, 0, search.count - 1);
    assert_true(range.is_confirmed && range.passed->rate >= 47 && range.passed->rate <= 51);
}

static void a_server_that_fails_at_any_rate_ends_the_search(void **state)
{
    struct queue failing = server;
    (void)state;
    failing.refusals = 0.6;
    assert_null(find(failing, (struct summary_target){.ttft_ms = 100}, 0, SIZE_MAX).passed);
    assert_in_range(search.count, 1, 8);
}

static void a_target_that_no_rate_can_meet_says_what_is_in_the_way(void **state)
{
    struct error error;
    (void)state;
    assert_int_equal(begin((struct summary_target){.ttft_ms = 10, .tpot_ms = 5}, 0, &error), STATUS_LIMIT);
    assert_non_null(strstr(error.text, "the first token takes 20 ms and --ttft is 10 ms"));
    assert_int_equal(begin((struct summary_target){.ttft_ms = 30, .tpot_ms = 1}, 0, &error), STATUS_LIMIT);
    assert_non_null(strstr(error.text, "each further token takes 2 ms and --tpot is 1 ms"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_capacity_is_found_from_below_and_from_above),
        cmocka_unit_test(a_growing_queue_fails_a_step_whose_requests_are_all_in_time),
        cmocka_unit_test(a_result_that_is_not_confirmed_is_searched_again),
        cmocka_unit_test(a_server_that_fails_at_any_rate_ends_the_search),
        cmocka_unit_test(a_target_that_no_rate_can_meet_says_what_is_in_the_way),
    };
    return cmocka_run_group_tests_name("bench.search", tests, NULL, NULL);
}
