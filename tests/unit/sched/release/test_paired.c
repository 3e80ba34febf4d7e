/* Promises of the paired test: exact chances, few false alarms, and a true account of what a set can detect. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include <math.h>

#include "base/rng.h"
#include "sched/release/paired.h"

static void chances_are_those_of_a_fair_coin(void **state)
{
    (void)state;
    assert_true(paired_p_value(&(struct paired){.both = 50}) == 1);
    assert_true(fabs(paired_p_value(&(struct paired){.lost = 7}) - 1.0 / 128) < 1e-12);
    assert_true(fabs(paired_p_value(&(struct paired){.lost = 8, .gained = 2}) - 56.0 / 1024) < 1e-12);
    assert_true(fabs(paired_p_value(&(struct paired){.lost = 50000, .gained = 50000}) - 0.50126) < 1e-5);
    assert_true(paired_p_value(&(struct paired){.gained = 100000, .lost = 1}) == 1);
}

static void seven_lost_cases_or_one_must_fail_the_gate(void **state)
{
    (void)state;
    struct paired counts = {0};
    for (int i = 0; i < 7; i++) {
        assert_int_equal(paired_verdict(&counts), PAIRED_PASS);
        paired_add(&counts, true, false, false);
        paired_add(&counts, false, false, false);
        paired_add(&counts, true, true, true);
    }
    assert_int_equal(paired_verdict(&counts), PAIRED_WORSE);
    assert_int_equal(paired_cases(&counts), 21);
    counts = (struct paired){0};
    paired_add(&counts, false, false, true);
    assert_int_equal(paired_verdict(&counts), PAIRED_MUST_FAILED);
}

static double share_failed(uint32_t cases, double loss)
{
    enum { RUNS = 1000 };
    struct rng rng;
    double failed = 0;
    rng_init(&rng, cases);
    for (int run = 0; run < RUNS; run++) {
        struct paired counts = {0};
        for (uint32_t i = 0; i < cases; i++) {
            const double draw = rng_unit(&rng);
            paired_add(&counts, draw >= PAIRED_FLIPS / 2, draw < PAIRED_FLIPS / 2 || draw >= PAIRED_FLIPS + loss,
                       false);
        }
        failed += paired_verdict(&counts) != PAIRED_PASS;
    }
    return failed / RUNS;
}

static void a_set_detects_what_it_claims_and_spares_equal_models(void **state)
{
    (void)state;
    for (uint32_t cases = 30; cases <= 1080; cases *= 6) {
        assert_true(fabs(share_failed(cases, paired_detectable(cases)) - PAIRED_POWER) < 0.05);
        assert_true(share_failed(cases, 0) <= 1.5 * PAIRED_FALSE_ALARMS);
    }
    assert_true(paired_detectable(0) == 0 && paired_detectable(6) == 0);
    assert_true(paired_detectable(100000) > 0 && paired_detectable(100000) < 0.005);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(chances_are_those_of_a_fair_coin),
        cmocka_unit_test(seven_lost_cases_or_one_must_fail_the_gate),
        cmocka_unit_test(a_set_detects_what_it_claims_and_spares_equal_models),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
