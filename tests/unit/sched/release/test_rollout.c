/* Promises of a rollout's state machine: traffic rises only through the gates, in order, and only onto replicas; a failed gate ends
 * it at once; and no order of events breaks that. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/rng.h"
#include "sched/release/rollout.h"
#include "tests/support/seeds.h"

static struct rollout planned(bool has_golden, const char *shadow, const char *canary)
{
    struct rollout rollout;
    assert_null(rollout_plan(&rollout, has_golden, bytes_of_text(shadow), bytes_of_text(canary)));
    return rollout;
}

static void shares_are_read_as_people_write_them(void **state)
{
    (void)state;
    static const struct {
        const char *text;
        uint32_t share;
    } good[] = {{"5%", 50}, {"0.5%", 5}, {" 10 % ", 100}, {"100%", 1000}, {"0.05", 50}, {".9", 900}, {"1.0", 1000}};
    static const char *const bad[] = {"",    "%",   "5",   "1",   "0%",   "101%",       "0.05%",
                                      "-5%", "5%%", "1.5", "0,5", "1e1%", "4294967301%"};
    uint32_t share = 0;
    for (size_t i = 0; i < COUNT_OF(good); i++) {
        assert_null(rollout_read_share(bytes_of_text(good[i].text), &share));
        assert_int_equal(share, good[i].share);
    }
    for (size_t i = 0; i < COUNT_OF(bad); i++) {
        assert_non_null(rollout_read_share(bytes_of_text(bad[i]), &share));
    }
}

static void canary_steps_must_rise(void **state)
{
    (void)state;
    static const char *const bad[] = {"50%,10%", "10%,10%", "10%,", ",10%", "100%", "1%,2%,3%,4%,5%,6%,7%,8%,9%"};
    for (size_t i = 0; i < COUNT_OF(bad); i++) {
        assert_non_null(rollout_plan(&(struct rollout){0}, true, BYTES_LITERAL("5%"), bytes_of_text(bad[i])));
    }
    assert_int_equal(planned(false, "", "10%, 50%, 100%").count, 4);
    assert_int_equal(planned(true, "5%", "1%,2%,3%,4%,5%,6%,7%,8%").count, ROLLOUT_STEPS_MAX);
}

static void replicas_come_before_the_share_rises(void **state)
{
    (void)state;
    struct rollout rollout = planned(false, "", "10%,50%");
    assert_int_equal(rollout_replicas_max(&rollout, 7), 4);
    assert_null(rollout_apply(&rollout, ROLLOUT_PASS));
    assert_null(rollout_apply(&rollout, ROLLOUT_ADVANCE));
    assert_int_equal(rollout_replicas(&rollout, 7), 1);
    assert_null(rollout_apply(&rollout, ROLLOUT_PASS));
    assert_int_equal(rollout_replicas(&rollout, 7), 4);
    assert_int_equal(rollout_decide(&rollout, &(struct rollout_look){.verdict = SEQUENTIAL_GOOD}), ROLLOUT_STAY);
    assert_int_equal(rollout_decide(&rollout, &(struct rollout_look){.has_replicas = true}), ROLLOUT_ADVANCE);
    assert_null(rollout_apply(&rollout, ROLLOUT_ADVANCE));
    assert_null(rollout_apply(&rollout, ROLLOUT_PASS));
    assert_int_equal(rollout_replicas(&rollout, 7), 4); /* the rest come as the old ones go */
}

static void too_little_traffic_is_judged_by_its_rate(void **state)
{
    (void)state;
    assert_false(rollout_is_starved(0, 4000, ROLLOUT_HOLD_AFTER_S - 1));
    assert_true(rollout_is_starved(0, 4000, ROLLOUT_HOLD_AFTER_S));
    assert_true(rollout_is_starved(60, 4000, 60));
    assert_false(rollout_is_starved(600, 4000, 60));
}

static void check_step(const struct rollout *before, const struct rollout *after, const struct rollout_look *look)
{
    const bool was_over = rollout_is_back(before) || rollout_is_done(before);
    assert_true(after->at == before->at || (after->at == before->at + 1 && look->has_replicas && !before->is_paused));
    assert_true(was_over || look->verdict != SEQUENTIAL_WORSE || rollout_is_back(after));
    assert_true(rollout_step(after)->outcome != ROLLOUT_PASSED || rollout_step(before)->outcome == ROLLOUT_PASSED ||
                look->verdict == SEQUENTIAL_GOOD);
}

static void check_state(const struct rollout *rollout, uint32_t replicas)
{
    for (uint32_t i = 0; i < rollout->count; i++) {
        const enum rollout_outcome outcome = rollout->steps[i].outcome;
        assert_true(i >= rollout->at || outcome == ROLLOUT_PASSED || outcome == ROLLOUT_SKIPPED);
        assert_int_equal(outcome == ROLLOUT_PENDING, i > rollout->at);
    }
    const struct rollout_step *step = rollout_step(rollout);
    assert_in_range(rollout_replicas(rollout, replicas), 1, rollout_replicas_max(rollout, replicas));
    assert_true(step->phase != ROLLOUT_CANARY || rollout_replicas(rollout, replicas) * 1000 >= step->share * replicas);
}

/* Operators steer at any moment, and the log may hold what a deposed leader decided long ago. */
static void any_events_keep_the_gates_in_order(void **state)
{
    (void)state;
    static const char *const canaries[] = {"", "10%", "10%,50%", "1%,2%,5%,10%,20%,40%,60%,99%"};
    FOR_EACH_SEED (seed, 1, 5000) {
        struct rng rng;
        rng_init(&rng, seed);
        struct rollout rollout =
            planned(rng_below(&rng, 2), rng_below(&rng, 2) ? "5%" : "", canaries[rng_below(&rng, 4)]);
        for (uint64_t round = 0, rounds = rng_below(&rng, 60); round < rounds; round++) {
            const struct rollout before = rollout;
            const struct rollout_look look = {
                .verdict = rng_below(&rng, 60) == 0 ? SEQUENTIAL_WORSE : (enum sequential_result)rng_below(&rng, 2),
                .has_replicas = rng_below(&rng, 2),
                .needs_runner = rng_below(&rng, 2)};
            const bool is_decided = rng_below(&rng, 8) > 0;
            const enum rollout_event event =
                is_decided ? rollout_decide(&rollout, &look) : (enum rollout_event)rng_below(&rng, ROLLOUT_ABORT + 1);
            const char *refusal = rollout_apply(&rollout, event);
            if (refusal != NULL || rollout_is_back(&before) || rollout_is_done(&before)) {
                assert_true(!is_decided || event == ROLLOUT_STAY);
                assert_memory_equal(rollout.steps, before.steps, sizeof(before.steps));
                assert_true(rollout.at == before.at && rollout.is_paused == before.is_paused);
            }
            if (is_decided) {
                check_step(&before, &rollout, &look);
            }
            check_state(&rollout, 1 + (uint32_t)rng_below(&rng, 20));
        }
        (void)rollout_apply(&rollout, ROLLOUT_RESUME);
        for (int round = 0; round < 2 * ROLLOUT_STEPS_MAX; round++) {
            const struct rollout_look good = {.verdict = SEQUENTIAL_GOOD, .has_replicas = true};
            (void)rollout_apply(&rollout, rollout_decide(&rollout, &good));
        }
        assert_true(rollout_is_done(&rollout) != rollout_is_back(&rollout));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(shares_are_read_as_people_write_them),
        cmocka_unit_test(canary_steps_must_rise),
        cmocka_unit_test(replicas_come_before_the_share_rises),
        cmocka_unit_test(too_little_traffic_is_judged_by_its_rate),
        cmocka_unit_test(any_events_keep_the_gates_in_order),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
