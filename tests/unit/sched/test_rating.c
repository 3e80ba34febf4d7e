/* Promises of a rating: it finds each price from a bad prior, follows a change of speed within seconds, and no one sample moves it far. */
#include "sched/rating.h"
#include "tests/support/seeds.h"
#include "tests/unit/sched/support.h"

static const struct rating truth = {.prices_s = {0.01, 60e-6, 4e-9, 100e-6, 40e-9}};
static struct rating rating;
static struct rng rng;

/* Steps that take up to 30 % more or less than they should. The load changes every second. */
static void work_for(double seconds, double prefill_slowness, double decode_slowness)
{
    uint64_t streams = 0, position = 0;
    double change_s = seconds;
    while (seconds > 0) {
        if (seconds <= change_s) {
            streams = 1 + rng_below(&rng, 32);
            position = rng_below(&rng, 8000);
            change_s--;
        }
        struct rating_work work = {.of[RATING_STEPS] = 1}, prompt = {{0}};
        rating_count(&work, RATING_DECODE_TOKENS, 2000, streams);
        rating_count(&prompt, RATING_PREFILL_TOKENS, position, rng_below(&rng, 4) == 0 ? 500 : 0);
        const double step_s =
            (decode_slowness * rating_predict(&truth, &work) + prefill_slowness * rating_predict(&truth, &prompt)) *
            (0.7 + 0.6 * rng_unit(&rng));
        rating_add(&work, &prompt);
        rating_observe(&rating, &work, step_s);
        seconds -= step_s;
    }
}

static void begin(uint64_t seed, double wrong)
{
    rng_init(&rng, seed);
    rating_init(&rating,
                (struct cost_model){.base_s = 0.03 * wrong, .token_s = 1e-4 * wrong, .kv_token_s = 1e-8 * wrong});
    work_for(60, 1, 1);
}

static void assert_rated(struct cost_model rated, double prefill_slowness, double decode_slowness)
{
    const struct cost_model prefill = rating_model(&truth, prefill_slowness),
                            decode = rating_model(&truth, decode_slowness);
    assert_in_range(100 * cost_prefill_s(&rated, 4000, 500) / cost_prefill_s(&prefill, 4000, 500), 67, 150);
    assert_in_range(100 * (rated.base_s + cost_decode_s(&rated, 16, 32000)) /
                        (decode.base_s + cost_decode_s(&decode, 16, 32000)),
                    67, 150);
}

static void it_follows_a_change_within_ten_seconds_in_both_directions(void **state)
{
    (void)state;
    static const double changes[][2] = {{10, 10}, {2, 2}, {10, 1}, {3, 10}};
    FOR_EACH_SEED (seed, 1, 80) {
        const double *change = changes[seed % COUNT_OF(changes)];
        begin(seed, seed % 3 == 0 ? 100 : 0.01);
        assert_rated(rating_model(&rating, 1), 1, 1);
        work_for(10, change[0], change[1]);
        assert_rated(rating_model(&rating, 1), change[0], change[1]);
        work_for(10, 1, 1);
        assert_rated(rating_model(&rating, 1), 1, 1);
    }
}

static void neither_a_burst_nor_a_pause_dominates(void **state)
{
    (void)state;
    static const double seconds[] = {1e-6, 100};
    for (size_t i = 0; i < COUNT_OF(seconds); i++) {
        struct rating_work work = {.of[RATING_STEPS] = 1};
        rating_count(&work, RATING_PREFILL_TOKENS, 0, 30000);
        begin(1, 1);
        rating_observe(&rating, &work, seconds[i]);
        assert_rated(rating_model(&rating, 1), 1, 1);
    }
}

static void a_replica_that_was_slow_for_a_while_claims_its_usual_speed_after_a_rest(void **state)
{
    (void)state;
    begin(1, 1);
    work_for(200, 1, 1);
    work_for(15, 20, 20);
    assert_rated(rating_model(&rating, 1), 20, 20);
    assert_rated(rating_rested(&rating), 1, 1);
}

static void nonsense_leaves_no_trace(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 40) {
        begin(seed, 1);
        for (int i = 0; i < 2000; i++) {
            struct rating_work work = {.of[RATING_STEPS] = 1};
            rating_count(&work, i % 2 == 0 ? RATING_PREFILL_TOKENS : RATING_DECODE_TOKENS,
                         rng_below(&rng, 1U << rng_below(&rng, 20)), 1U << rng_below(&rng, 16));
            rating_observe(&rating, &work, 1e-6 * (1U << rng_below(&rng, 26)));
            const struct cost_model rated = rating_model(&rating, 1);
            assert_true(cost_model_is_sane(&rated) && rated.token_s > 0);
        }
        work_for(60, 1, 1);
        assert_rated(rating_model(&rating, 1), 1, 1);
    }
}

static void a_slowdown_lasts_as_long_as_its_cause(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= 20; seed++) {
        begin(seed, seed % 2 == 0 ? 100 : 0.01);
        assert_true(rating_slowdown(&rating) > 0.5 && rating_slowdown(&rating) < 2);
        for (int i = 0; i < 12; i++) {
            work_for(10, seed % 3 != 0 ? 10 : 1, seed % 3 != 1 ? 10 : 1);
            assert_true(rating_slowdown(&rating) > 3);
        }
        work_for(2, 1, 1);
        assert_true(rating_slowdown(&rating) < 2);
    }
}

static void new_kinds_of_work_are_no_slowdown(void **state)
{
    (void)state;
    rating_init(&rating, (struct cost_model){.base_s = 0.01, .token_s = 1e-7, .kv_token_s = 1e-12});
    for (int step = 0; step < 20000; step++) {
        struct rating_work work = {.of[RATING_STEPS] = 1};
        const uint64_t size = step < 5000 ? 1 : 200;
        rating_count(&work, RATING_DECODE_TOKENS, 20 * size, size);
        rating_count(&work, RATING_PREFILL_TOKENS, 100 * (size - 1), step % 8 == 0 ? 10 * size : 0);
        rating_observe(&rating, &work, rating_predict(&truth, &work));
        assert_true(rating_slowdown(&rating) < 3);
    }
}

static void a_wrong_prior_is_not_a_past(void **state)
{
    (void)state;
    rating_init(&rating, (struct cost_model){.base_s = 0.01, .token_s = 1e-4, .kv_token_s = 4e-8});
    for (int step = 0; step < 200; step++) {
        struct rating_work work = {.of[RATING_STEPS] = 1};
        rating_count(&work, step % 12 == 0 ? RATING_PREFILL_TOKENS : RATING_DECODE_TOKENS, 0, step % 12 == 0 ? 8 : 1);
        rating_observe(&rating, &work, step % 12 == 0 ? 6 : 0.8);
        assert_true(rating_slowdown(&rating) < 3);
    }
    assert_true(rating_slowdown(&rating) > 0.5 && rating_rested(&rating).base_s > 0.1);
}

/* Each quick answer fits one sample, with its prompt. Samples without one first appear when answers are slow. */
static void a_slowdown_that_brings_a_new_kind_of_sample_is_noticed(void **state)
{
    (void)state;
    const double quick_s[SLOWDOWN_TERMS] = {0.01, 1e-4};
    const double slow_s[SLOWDOWN_TERMS] = {0.1, 1e-3};
    const double with_prompt[SLOWDOWN_TERMS] = {1, 100};
    const double without[SLOWDOWN_TERMS] = {1};
    struct slowdown slowdown = {0};
    for (int sample = 0; sample < 1000; sample++) {
        slowdown_observe(&slowdown, with_prompt, 0.02, quick_s);
    }
    for (int sample = 0; sample < 50; sample++) {
        const bool has_prompt = sample % 10 == 9;
        slowdown_observe(&slowdown, has_prompt ? with_prompt : without, has_prompt ? 0.2 : 0.1, slow_s);
    }
    assert_true(slowdown_factor(&slowdown) > 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_wrong_prior_is_not_a_past),
        cmocka_unit_test(a_slowdown_lasts_as_long_as_its_cause),
        cmocka_unit_test(a_slowdown_that_brings_a_new_kind_of_sample_is_noticed),
        cmocka_unit_test(new_kinds_of_work_are_no_slowdown),
        cmocka_unit_test(it_follows_a_change_within_ten_seconds_in_both_directions),
        cmocka_unit_test(neither_a_burst_nor_a_pause_dominates),
        cmocka_unit_test(a_replica_that_was_slow_for_a_while_claims_its_usual_speed_after_a_rest),
        cmocka_unit_test(nonsense_leaves_no_trace),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
