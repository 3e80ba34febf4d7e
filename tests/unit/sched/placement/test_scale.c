/* Promises of the scaling policy, on samples made by hand. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <string.h>

#include <cmocka.h>

#include "sched/placement/scale.h"

static struct scale scale;
static struct scale_config config;

static int begin(void **state)
{
    (void)state;
    scale_init(&scale, 0);
    config = (struct scale_config){.window_s = 300, .start_s = 10};
    return 0;
}

static void observe(int seconds, struct scale_sample sample)
{
    sample.seconds = 1;
    for (int i = 0; i < seconds; i++) {
        scale_observe(&scale, &config, &sample);
    }
}

static uint32_t size_from(uint32_t replicas)
{
    return scale_size(&scale, &config, SCALE_PREFILL, replicas);
}

static void assert_explains(const char *part)
{
    char text[SCALE_REASON_BYTES];
    scale_explain(&scale, SCALE_PREFILL, text);
    if (strstr(text, part) == NULL) {
        fail_msg("%s is not in: %s", part, text);
    }
}

static void it_grows_at_once_and_shrinks_after_the_window(void **state)
{
    (void)state;
    observe(60, (struct scale_sample){.requests = 10, .prefill_s = 4, .decode_s = 2});
    assert_int_equal(size_from(1), 8);
    assert_explains("the load peaks at 5.99 replicas, plus 25% headroom");
    observe(300, (struct scale_sample){.requests = 10, .prefill_s = 1});
    assert_int_equal(size_from(8), 8);
    observe(120, (struct scale_sample){.requests = 10, .prefill_s = 1});
    assert_int_equal(size_from(8), 2);
    observe(600, (struct scale_sample){0});
    assert_int_equal(size_from(2), 0);
    assert_explains("there is no load");
}

static void a_need_just_below_a_whole_number_does_not_shrink(void **state)
{
    (void)state;
    observe(400, (struct scale_sample){.prefill_s = 3.9 / SCALE_HEADROOM});
    assert_int_equal(size_from(4), 4);
    assert_int_equal(size_from(5), 5);
    assert_int_equal(size_from(6), 4);
}

static void nothing_shrinks_before_a_whole_window_without_a_gap(void **state)
{
    (void)state;
    observe(299, (struct scale_sample){0});
    assert_int_equal(size_from(5), 5);
    observe(1, (struct scale_sample){.is_partial = true});
    observe(299, (struct scale_sample){0});
    assert_int_equal(size_from(5), 5);
    observe(1, (struct scale_sample){0});
    assert_int_equal(size_from(5), 0);
    observe(60, (struct scale_sample){.prefill_s = 6, .is_partial = true});
    assert_int_equal(size_from(5), 8);
}

static void queued_and_refused_requests_are_work(void **state)
{
    (void)state;
    observe(60, (struct scale_sample){.requests = 30, .refused = 20, .prefill_s = 1, .is_capped = true});
    assert_int_equal(size_from(1), 4);
    scale_init(&scale, 0);
    observe(1, (struct scale_sample){.requests = 30, .waiting = 30, .queued_s = 30});
    assert_int_equal(size_from(1), 5); /* 1.25 × a tenth of it, and a thirtieth */
    assert_explains("30.0 s of prompts are queued");
}

static void streams_keep_a_fifth_of_memory_and_slots_free(void **state)
{
    (void)state;
    observe(400, (struct scale_sample){.requests = 1, .serving = {4}, .streams = 40, .kv = 3.1, .decode_s = 0.1});
    assert_int_equal(size_from(4), 4);
    observe(60, (struct scale_sample){.requests = 1, .serving = {4}, .streams = 40, .kv = 3.6, .decode_s = 0.1});
    assert_int_equal(size_from(4), 5);
    assert_explains("KV memory");
    scale_init(&scale, 0);
    observe(60, (struct scale_sample){.serving = {1}, .streams = 4, .slots = 1, .waiting = 8, .decode_s = 0.01});
    assert_int_equal(size_from(1), 4); /* for 12 streams of which a replica has 4 */
    assert_explains("batch slots");
}

static void roles_are_sized_apart(void **state)
{
    (void)state;
    config.has_roles = true;
    observe(100, (struct scale_sample){.prefill_s = 5, .decode_s = 1, .serving = {7, 3}, .streams = 9, .kv = 3});
    assert_int_equal(scale_size(&scale, &config, SCALE_PREFILL, 1), 7);
    assert_int_equal(scale_size(&scale, &config, SCALE_DECODE, 1), 4);
}

static void headroom_follows_the_late_requests_within_its_bounds(void **state)
{
    (void)state;
    observe(3600, (struct scale_sample){.requests = 200});
    assert_float_equal(scale.headroom, 1.2, 0.001);
    observe(3600, (struct scale_sample){.requests = 200, .late = 2});
    assert_float_equal(scale.headroom, 1.25, 0.001);
    observe(600, (struct scale_sample){.requests = 200, .late = 200, .is_capped = true});
    assert_float_equal(scale.headroom, 1.25, 0.001);
    observe(600, (struct scale_sample){.requests = 200, .late = 200});
    assert_float_equal(scale.headroom, 1.6, 0.001);
    observe(6000, (struct scale_sample){.requests = 200, .late = 200});
    assert_float_equal(scale.headroom, 3, 0.001);
}

/* Its step-time model says that it is a quarter full, but its queue never ends. */
static void replicas_that_do_less_than_they_promise_get_help(void **state)
{
    (void)state;
    struct scale_sample sample = {.requests = 10, .prefill_s = 0.25, .waiting = 30, .queued_s = 0.7, .serving = {1}};
    observe(60, sample);
    assert_int_equal(size_from(1), 1); /* nobody is late */
    sample.late = 10;
    observe(3, sample);
    assert_int_equal(size_from(1), 2);
    assert_explains("every replica had a queue");
    sample.serving[SCALE_PREFILL] = 2;
    observe(9, sample);
    assert_int_equal(size_from(2), 2); /* the new one may yet clear the queue */
    sample.serving[SCALE_PREFILL] = 1;
    observe(120, sample);
    observe(60, (struct scale_sample){.requests = 40, .prefill_s = 1, .serving = {4}});
    assert_in_range(size_from(1), 4, 5); /* for four times the load */
    observe(7200, (struct scale_sample){.requests = 10, .prefill_s = 0.25, .serving = {2}});
    assert_int_equal(size_from(2), 1);
}

static void held_conversations_are_demand(void **state)
{
    (void)state;
    struct scale_sample sample = {.requests = 5, .prefill_s = 1.2, .serving = {3}, .waiting = 20};
    observe(60, sample);
    assert_int_equal(size_from(3), 3);
    sample.held = 20;
    observe(3, sample);
    assert_int_equal(size_from(3), 4);
}

static void warm_conversations_keep_their_replicas(void **state)
{
    (void)begin(state);
    observe(600, (struct scale_sample){.requests = 4, .prefill_s = 0.4, .serving = {4}, .kv = 0.7, .warm = 2.6});
    assert_int_equal(size_from(4), 4);
    assert_explains("conversations need the KV caches of 3.25 replicas");
    observe(60, (struct scale_sample){.requests = 4, .prefill_s = 0.4, .serving = {4}, .kv = 0.7, .warm = 3.5});
    assert_int_equal(size_from(4), 4);
    observe(60, (struct scale_sample){.requests = 4, .prefill_s = 0.4, .serving = {4}, .kv = 0.7, .warm = 4.2});
    assert_int_equal(size_from(4), 6);
}

static void held_conversations_do_not_make_replicas_seem_slow(void **state)
{
    (void)begin(state);
    observe(
        120,
        (struct scale_sample){
            .requests = 2, .prefill_s = 0.3, .serving = {2}, .warm = 1.6, .waiting = 10, .held = 10, .queued_s = 10});
    assert_int_equal(size_from(2), 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(warm_conversations_keep_their_replicas),
        cmocka_unit_test(held_conversations_do_not_make_replicas_seem_slow),
        cmocka_unit_test_setup(it_grows_at_once_and_shrinks_after_the_window, begin),
        cmocka_unit_test_setup(a_need_just_below_a_whole_number_does_not_shrink, begin),
        cmocka_unit_test_setup(nothing_shrinks_before_a_whole_window_without_a_gap, begin),
        cmocka_unit_test_setup(queued_and_refused_requests_are_work, begin),
        cmocka_unit_test_setup(streams_keep_a_fifth_of_memory_and_slots_free, begin),
        cmocka_unit_test_setup(held_conversations_are_demand, begin),
        cmocka_unit_test_setup(roles_are_sized_apart, begin),
        cmocka_unit_test_setup(headroom_follows_the_late_requests_within_its_bounds, begin),
        cmocka_unit_test_setup(replicas_that_do_less_than_they_promise_get_help, begin),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
