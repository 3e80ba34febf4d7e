/* The order of the text threads' work: short jobs pass long ones, for a while; no tenant has every thread. */
#include "router/request/text_jobs.h"
#include "tests/unit/router/support.h"

enum { MIB = 1 << 20, SHORT = 20 << 10 };

static void short_jobs_pass_long_ones_for_a_while(void **state)
{
    (void)state;
    struct text_jobs jobs;
    struct text_job large = {.tenant = 1}, small = {.tenant = 2}, next = {.tenant = 2};
    text_jobs_init(&jobs, 1);
    text_jobs_add(&jobs, &large, 1000, 15 * MIB);
    text_jobs_add(&jobs, &small, 3000000, SHORT);
    assert_ptr_equal(text_jobs_take(&jobs), &small);
    text_jobs_done(&small);
    text_jobs_add(&jobs, &next, 4000000, SHORT); /* by now the long one has waited for its length */
    assert_ptr_equal(text_jobs_take(&jobs), &large);
    text_jobs_done(&large);
    assert_ptr_equal(text_jobs_take(&jobs), &next);
    text_jobs_done(&next);
    assert_null(text_jobs_take(&jobs));
}

/* With a steady stream of short jobs that fills the thread, the long one still gets its turn. */
static void nothing_waits_for_ever(void **state)
{
    (void)state;
    struct text_jobs jobs;
    struct text_job large = {.tenant = 1}, small[2] = {{.tenant = 2}, {.tenant = 3}};
    text_jobs_init(&jobs, 1);
    text_jobs_add(&jobs, &large, 0, 15 * MIB);
    uint64_t now_us = 0;
    for (struct text_job *job = NULL; job != &large; now_us += 10000) {
        assert_true(now_us < 5000000);
        text_jobs_add(&jobs, &small[now_us / 10000 % 2], now_us, SHORT);
        job = text_jobs_take(&jobs);
        text_jobs_done(job);
    }
    assert_true(now_us > 1000000);
}

static void one_tenant_never_has_all_threads(void **state)
{
    (void)state;
    struct text_jobs jobs;
    struct text_job greedy[5], other = {.tenant = 2};
    text_jobs_init(&jobs, 3);
    for (size_t i = 0; i < COUNT_OF(greedy); i++) {
        greedy[i] = (struct text_job){.tenant = 1};
        text_jobs_add(&jobs, &greedy[i], 0, 0);
    }
    assert_ptr_equal(text_jobs_take(&jobs), &greedy[0]);
    assert_ptr_equal(text_jobs_take(&jobs), &greedy[1]);
    assert_null(text_jobs_take(&jobs)); /* a thread stays free, */
    text_jobs_add(&jobs, &other, 9, 15 * MIB);
    assert_ptr_equal(text_jobs_take(&jobs), &other); /* for whoever else comes */
    text_jobs_done(&greedy[1]);
    assert_ptr_equal(text_jobs_take(&jobs), &greedy[2]);
}

static void what_nobody_waits_for_comes_last(void **state)
{
    (void)state;
    struct text_jobs jobs;
    struct text_job ahead = {.tenant = 1}, large = {.tenant = 2};
    text_jobs_init(&jobs, 1);
    text_jobs_add_idle(&jobs, &ahead);
    text_jobs_add(&jobs, &large, 1, 15 * MIB);
    assert_ptr_equal(text_jobs_take(&jobs), &large);
    text_jobs_done(&large);
    assert_ptr_equal(text_jobs_take(&jobs), &ahead);
}

/* Its memory waits for nothing but a look. */
static void jobs_of_clients_that_went_are_over_first(void **state)
{
    (void)state;
    struct text_jobs jobs;
    atomic_bool gone = false;
    struct text_job running = {.tenant = 1}, left = {.tenant = 1, .gone = &gone}, small = {.tenant = 2};
    text_jobs_init(&jobs, 2);
    text_jobs_add(&jobs, &running, 0, 0);
    assert_ptr_equal(text_jobs_take(&jobs), &running);
    text_jobs_add(&jobs, &small, 0, 0);
    text_jobs_add(&jobs, &left, 0, 15 * MIB);
    gone = true;
    assert_ptr_equal(text_jobs_take(&jobs), &left); /* though its tenant has its share already */
    assert_true(text_job_is_gone(&left));
}

static void a_free_thread_goes_to_the_tenant_that_has_the_fewest(void **state)
{
    (void)state;
    struct text_jobs jobs;
    struct text_job first = {.tenant = 1}, second = {.tenant = 1}, other = {.tenant = 2};
    text_jobs_init(&jobs, 4);
    text_jobs_add(&jobs, &first, 0, SHORT);
    text_jobs_add(&jobs, &second, 1, SHORT);
    text_jobs_add(&jobs, &other, 9000000, SHORT);
    assert_ptr_equal(text_jobs_take(&jobs), &first);
    assert_ptr_equal(text_jobs_take(&jobs), &other);
    assert_ptr_equal(text_jobs_take(&jobs), &second);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(short_jobs_pass_long_ones_for_a_while),
        cmocka_unit_test(nothing_waits_for_ever),
        cmocka_unit_test(one_tenant_never_has_all_threads),
        cmocka_unit_test(what_nobody_waits_for_comes_last),
        cmocka_unit_test(jobs_of_clients_that_went_are_over_first),
        cmocka_unit_test(a_free_thread_goes_to_the_tenant_that_has_the_fewest),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
