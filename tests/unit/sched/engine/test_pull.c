/* Promises of sched/engine/pull: the link's figures follow what it shows, and the faster way is taken. */
#include "tests/unit/sched/support.h"

#include "sched/engine/pull.h"

static void test_estimates_follow_what_is_seen(void **state)
{
    (void)state;
    struct pull_link link = pull_link_unknown();
    for (int i = 0; i < 40; i++)
        pull_link_observe(&link, 8 << 20, 0.001, (8 << 20) / 1e9);
    assert_true(link.latency_s > 0.00099 && link.latency_s < 0.0011);
    assert_true(link.bytes_per_s > 0.99e9 && link.bytes_per_s < 1.01e9);
    double rate = link.bytes_per_s;
    pull_link_observe(&link, 100, 0.001, 1); /* too small to say anything about the rate */
    assert_true(link.bytes_per_s == rate);
    assert_true(pull_seconds(&link, 1 << 30) > 1.07 && pull_seconds(&link, 1 << 30) < 1.09);
}

/* A link that is thought to be slow is not used, and so would stay so for ever. */
static void test_one_bad_moment_is_not_the_end(void **state)
{
    (void)state;
    struct pull_link link = {.latency_s = 0.001, .bytes_per_s = 1e9};
    pull_link_observe(&link, 1 << 20, 3, 3);
    assert_true(link.latency_s < 0.002 && link.bytes_per_s > 5e8);
    for (int i = 0; i < 30; i++)
        pull_link_observe(&link, 1 << 20, 3, 3);
    assert_true(link.latency_s > 2.9 && link.bytes_per_s < 4e5);
}

static void test_the_faster_way_is_taken(void **state)
{
    (void)state;
    const struct pull_link link = {.latency_s = 0.01, .bytes_per_s = 1e9};
    struct cost cost;
    cost_init(&cost, (struct cost_model){.base_s = 0.02, .token_s = 0.001, .kv_token_s = 0});
    const uint64_t per_token = 20000; /* bytes: 0.02 ms on the link */
    assert_true(pull_is_worth(&link, &cost, 0, 1024, 1024 * per_token, false));
    assert_true(pull_is_worth(&link, &cost, 0, 16, 16 * per_token, false)); /* a step of its own costs its base */
    assert_false(pull_is_worth(&link, &cost, 0, 8, 8 * per_token, true));   /* with others it does not */
    assert_false(pull_is_worth(&link, &cost, 0, 1024, 1024 * per_token * 60, false)); /* 1.2 s against 1.04 s */
}

/* An engine that makes 6 GB of keys and values a second. */
static void test_a_fast_engine_tries_a_link_and_pulls_for_those_who_wait(void **state)
{
    (void)state;
    const uint64_t tokens = 4096, bytes = tokens << 17;
    struct pull_link fast = pull_link_unknown(), slow = fast;
    struct cost cost;
    cost_init(&cost, (struct cost_model){.base_s = 0.005, .token_s = 2e-5});
    assert_true(pull_is_worth(&fast, &cost, 0, tokens, bytes, false));
    pull_link_observe(&fast, bytes, 0.02, (double)bytes / 20e9);
    pull_link_observe(&slow, bytes, 0.02, (double)bytes / 2.6e9);
    assert_true(pull_is_worth(&fast, &cost, 0, tokens, bytes, false));
    assert_false(pull_is_worth(&slow, &cost, 0, tokens, bytes, false));
    assert_true(pull_patience_s(&fast, bytes) > 10);
    assert_false(pull_frees_engine(&slow, &cost, 0, tokens, bytes, tokens));
    assert_true(pull_frees_engine(&slow, &cost, 0, tokens, bytes, 2 * tokens));
    assert_false(pull_frees_engine(&slow, &cost, 0, tokens, 2 * bytes, 100 * tokens));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_estimates_follow_what_is_seen),
        cmocka_unit_test(test_one_bad_moment_is_not_the_end),
        cmocka_unit_test(test_the_faster_way_is_taken),
        cmocka_unit_test(test_a_fast_engine_tries_a_link_and_pulls_for_those_who_wait),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
