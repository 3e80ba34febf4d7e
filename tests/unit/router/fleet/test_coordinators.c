/* Whom a router asks for the view, and how old what they tell is. */
#include "router/fleet/coordinators.h"
#include "tests/unit/router/support.h"

static size_t ask_next(struct coordinators *it, uint64_t *now_us)
{
    assert_true(coordinators_ask(it, *now_us) == COORDINATORS_NONE); /* not yet */
    *now_us += COORDINATORS_ASK_US;
    return coordinators_ask(it, *now_us);
}

static void each_is_asked_in_turn(void **state)
{
    (void)state;
    struct coordinators it = {.count = 3};
    uint64_t now_us = 1000000;
    assert_int_equal(coordinators_ask(&it, now_us), 0);
    for (uint64_t i = 1; i < 9; i++) {
        assert_int_equal(ask_next(&it, &now_us), i % 3);
    }
}

static void the_leader_is_asked_between_the_others(void **state)
{
    (void)state;
    struct coordinators it = {.count = 5};
    const struct proto_view_same leads = {.leading = true}, follows = {.leading = false};
    uint64_t now_us = 1000000;
    assert_int_equal(coordinators_ask(&it, now_us), 0);
    coordinators_answered(&it, 3, &leads, now_us);
    static const size_t expected[] = {3, 1, 3, 2, 3, 4, 3, 0, 3, 1};
    for (size_t i = 0; i < COUNT_OF(expected); i++) {
        assert_int_equal(ask_next(&it, &now_us), expected[i]);
        coordinators_answered(&it, expected[i], expected[i] == 3 ? &leads : &follows, now_us);
    }
    coordinators_answered(&it, 1, &leads, now_us); /* another does */
    assert_int_equal(ask_next(&it, &now_us), 1);
    assert_int_equal(ask_next(&it, &now_us), 2);
    coordinators_answered(&it, 1, &follows, now_us); /* nobody does */
    assert_int_equal(ask_next(&it, &now_us), 3);
    assert_int_equal(ask_next(&it, &now_us), 4);
}

static void a_leader_that_is_silent_is_one_of_many(void **state)
{
    (void)state;
    struct coordinators it = {.count = 3};
    const struct proto_view_same leads = {.leading = true};
    uint64_t now_us = 1000000;
    coordinators_answered(&it, 2, &leads, now_us);
    assert_int_equal(coordinators_ask(&it, now_us), 2);
    now_us += COORDINATORS_LED_US;
    size_t asked[3] = {0};
    for (size_t i = 0; i < 6; i++) {
        asked[coordinators_ask(&it, now_us)]++;
        now_us += COORDINATORS_ASK_US;
    }
    assert_true(asked[0] == 2 && asked[1] == 2 && asked[2] == 2);
}

static void late_ticks_do_not_add_up(void **state)
{
    (void)state;
    struct coordinators it = {.count = 1};
    size_t asked = 0;
    for (uint64_t now_us = 1000000; now_us < 2000000; now_us += 60000) {
        asked += coordinators_ask(&it, now_us) != COORDINATORS_NONE;
    }
    assert_int_equal(asked, 10);
}

static void one_that_can_not_be_asked_costs_no_turn(void **state)
{
    (void)state;
    struct coordinators it = {.count = 2};
    const struct proto_view_same leads = {.leading = true};
    coordinators_answered(&it, 1, &leads, 1000000);
    assert_int_equal(coordinators_ask(&it, 1000000), 1);
    coordinators_unsent(&it, 1);
    assert_int_equal(coordinators_ask(&it, 1000001), 0);
    assert_true(coordinators_ask(&it, 1000002) == COORDINATORS_NONE);
}

static void one_that_is_gone_leaves_the_others_their_turns(void **state)
{
    (void)state;
    struct coordinators it = {.count = 3};
    const struct proto_view_same leads = {.leading = true};
    coordinators_answered(&it, 2, &leads, 1000000);
    coordinators_removed(&it, 0);
    assert_int_equal(coordinators_leader(&it, 1000000), 1);
    assert_int_equal(coordinators_ask(&it, 1000000), 1);
    coordinators_removed(&it, 1);
    assert_true(coordinators_leader(&it, 1000000) == COORDINATORS_NONE);
    assert_int_equal(coordinators_ask(&it, 2000000), 0);
    assert_int_equal(coordinators_ask(&it, 3000000), 0);
}

static void without_any_nobody_is_asked(void **state)
{
    (void)state;
    struct coordinators it = {0};
    assert_true(coordinators_ask(&it, 1000) == COORDINATORS_NONE);
}

static void what_is_told_is_as_new_as_the_contact_behind_it(void **state)
{
    (void)state;
    struct coordinators it = {.count = 2};
    const struct proto_view_same fresh = {.sequence = 5900000, .contact_ms = 200};
    coordinators_answered(&it, 0, &fresh, 6000000);
    assert_int_equal(it.fresh_us, 5700000);
    const struct proto_view_same cut_off = {.sequence = 7000000, .contact_ms = 5000};
    coordinators_answered(&it, 1, &cut_off, 7000000);
    assert_int_equal(it.fresh_us, 5700000);
    const struct proto_view_same waited = {.sequence = 5800000}; /* in a socket, for a minute */
    coordinators_answered(&it, 0, &waited, 65000000);
    assert_int_equal(it.fresh_us, 5800000);
    const struct proto_view_same never = {.sequence = 66000000, .contact_ms = UINT64_MAX / 1000};
    coordinators_answered(&it, 0, &never, 66000000);
    assert_int_equal(it.fresh_us, 5800000);
    const struct proto_view_same ahead = {.sequence = UINT64_MAX};
    coordinators_answered(&it, 0, &ahead, 67000000);
    assert_int_equal(it.fresh_us, 67000000);
}

static void a_clock_that_is_far_off_either_way_is_corrected(void **state)
{
    (void)state;
    const struct coordinators told = {.cluster_s = 50000, .cluster_us = 1000000};
    assert_int_equal(coordinators_time_s(&told, 100, 3000000), 50002);
    assert_int_equal(coordinators_time_s(&told, 90000, 3000000), 50002);
    assert_int_equal(coordinators_time_s(&told, 49990, 3000000), 49990);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_clock_that_is_far_off_either_way_is_corrected),
        cmocka_unit_test(each_is_asked_in_turn),
        cmocka_unit_test(the_leader_is_asked_between_the_others),
        cmocka_unit_test(a_leader_that_is_silent_is_one_of_many),
        cmocka_unit_test(late_ticks_do_not_add_up),
        cmocka_unit_test(one_that_can_not_be_asked_costs_no_turn),
        cmocka_unit_test(one_that_is_gone_leaves_the_others_their_turns),
        cmocka_unit_test(without_any_nobody_is_asked),
        cmocka_unit_test(what_is_told_is_as_new_as_the_contact_behind_it),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
