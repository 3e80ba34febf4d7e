/* Waits are foretold by how quickly places became free while somebody waited, and whoever is sent away comes again when
 * there is one. */
#include "sched/routing/pace.h"

#include <math.h>

#include "tests/unit/sched/support.h"

enum { SECOND = 1000000 };

/* Somebody waits all the time, and every so often a place becomes free. */
static struct pace pace_of(unsigned count, uint64_t gap_us)
{
    struct pace pace = {0};
    pace_pass(&pace, true, SECOND);
    for (unsigned i = 1; i <= count; i++) {
        pace_freed(&pace, SECOND + i * gap_us);
    }
    return pace;
}

static void the_best_is_assumed_before_some_places_became_free(void **state)
{
    (void)state;
    struct pace none = pace_of(0, 0), few = pace_of(PACE_LEAST / 2, SECOND), enough = pace_of(PACE_LEAST, SECOND);
    assert_true(pace_wait_s(&none, 1000) == 0);
    none.taken = 100;
    pace_pass(&none, true, 11 * SECOND);
    assert_true(fabs(pace_wait_s(&none, 199) - 20) < 1e-6);
    assert_true(fabs(pace_wait_s(&few, 999) - 500) < 1e-6);
    enough.taken = 100;
    assert_true(fabs(pace_wait_s(&enough, 1000) - 1001) < 1e-6);
}

/* However long nobody came, and however many places became free meanwhile. */
static void only_time_in_which_somebody_waits_counts(void **state)
{
    (void)state;
    struct pace pace = pace_of(PACE_MEMORY, SECOND / 2);
    const uint64_t end_us = SECOND + PACE_MEMORY * SECOND / 2;
    pace_pass(&pace, false, end_us + SECOND / 4);
    for (uint64_t i = 0; i < 100; i++) {
        pace_freed(&pace, end_us + i * SECOND);
    }
    pace_pass(&pace, true, end_us + 1000 * (uint64_t)SECOND);
    pace_freed(&pace, end_us + 1000 * (uint64_t)SECOND + SECOND / 4);
    assert_true(fabs(pace_wait_s(&pace, 39) - 20) < 1e-6);
}

static void lost_replicas_lengthen_the_wait_at_once(void **state)
{
    (void)state;
    struct pace pace = pace_of(PACE_MEMORY, SECOND);
    pace_scale(&pace, 6);
    pace_scale(&pace, 0);
    assert_true(fabs(pace_wait_s(&pace, 0) - 1) < 1e-6);
    pace_scale(&pace, 2);
    assert_true(fabs(pace_wait_s(&pace, 0) - 3) < 1e-6);
}

static void the_mean_follows_what_changes(void **state)
{
    (void)state;
    struct pace pace = pace_of(1000, 100 * SECOND);
    uint64_t now_us = pace.at_us;
    for (int i = 0; i < 5 * PACE_MEMORY; i++) {
        pace_freed(&pace, now_us += SECOND);
    }
    assert_true(pace_wait_s(&pace, 0) < 2);
}

static void each_comes_again_for_a_place_of_its_own(void **state)
{
    (void)state;
    struct pace pace = pace_of(100, 2 * SECOND);
    const uint64_t now_us = pace.at_us;
    assert_int_equal(pace_again_s(&pace, 3, now_us), 3);
    assert_int_equal(pace_again_s(&pace, 3, now_us), 5);
    assert_int_equal(pace_again_s(&pace, 3, now_us), 7);
    assert_int_equal(pace_again_s(&pace, 3, now_us + 4 * SECOND), 5);
    for (int i = 0; i < 100; i++) {
        assert_in_range(pace_again_s(&pace, 1e9, now_us), 1, PACE_AGAIN_S_MAX);
    }
    assert_int_equal(pace_again_s(&pace, 0, now_us + 1000 * (uint64_t)SECOND), 1); /* all of them have had their time */
}

static void give_one_in(struct pace_share *share, unsigned places, unsigned times)
{
    for (unsigned i = 1; i <= places * times; i++) {
        pace_share_note(share, i % places == 0);
    }
}

static void a_share_falls_quickly_and_does_not_believe_a_bunch(void **state)
{
    (void)state;
    struct pace_share share = {0};
    give_one_in(&share, 3, 100);
    assert_true(fabs(pace_share_passed(&share) - 2.0 / 3) < 0.03);
    give_one_in(&share, 16, 10);
    assert_true(pace_share_passed(&share) > 0.9);
    give_one_in(&share, 16, 100);
    give_one_in(&share, 1, 5);
    assert_true(pace_share_passed(&share) > 0.9);
    give_one_in(&share, 1, 300);
    assert_true(pace_share_passed(&share) < 0.01);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_best_is_assumed_before_some_places_became_free),
        cmocka_unit_test(only_time_in_which_somebody_waits_counts),
        cmocka_unit_test(lost_replicas_lengthen_the_wait_at_once),
        cmocka_unit_test(the_mean_follows_what_changes),
        cmocka_unit_test(a_share_falls_quickly_and_does_not_believe_a_bunch),
        cmocka_unit_test(each_comes_again_for_a_place_of_its_own),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
