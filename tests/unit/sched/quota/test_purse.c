/* The log's rules for purses, and the windows of budgets. */
#include "tests/unit/sched/support.h"

#include "sched/quota/purse.h"

static void test_windows_are_those_of_utc(void **state)
{
    (void)state;
    /* 29 February 2024, 23:00; an hour later; 31 December 2099, 23:00; an hour later */
    assert_int_equal(purse_window(PURSE_MONTH, 474791), 649);
    assert_int_equal(purse_window(PURSE_MONTH, 474792), 650);
    assert_int_equal(purse_window(PURSE_MONTH, 1139567), 1559);
    assert_int_equal(purse_window(PURSE_MONTH_TOKENS, 1139568), 1560);
    assert_int_equal(purse_window(PURSE_MONTH, 0), 0);
    assert_int_equal(purse_window(PURSE_DAY, 474791), 19782);
    assert_int_equal(purse_window(PURSE_DAY_TOKENS, 474792), 19783);
    assert_int_equal(purse_window(PURSE_TOTAL, 474792), 0);
}

static void test_each_window_ends_where_the_next_begins(void **state)
{
    (void)state;
    for (uint64_t month = 0; month < 12 * 500; month++) {
        const uint64_t end_h = purse_window_end_s(PURSE_MONTH, month) / 3600;
        assert_int_equal(purse_window(PURSE_MONTH, end_h - 1), month);
        assert_int_equal(purse_window(PURSE_MONTH, end_h), month + 1);
    }
    assert_int_equal(purse_window_end_s(PURSE_DAY, 0), 86400);
    assert_true(purse_window_end_s(PURSE_TOTAL_TOKENS, 0) == UINT64_MAX);
}

static const struct purse_version first = {.incarnation = 1, .index = 10}, second = {.incarnation = 1, .index = 11},
                                  third = {.incarnation = 1, .index = 12};

static void test_a_ceiling_is_raised_while_there_is_money(void **state)
{
    (void)state;
    uint64_t held = 60; /* of which 10 here */
    struct purse purse = {.version = first, .spent = 5, .ceiling = 10};
    struct purse_row row = {.said = {.version = first, .spent = 8, .ceiling = 10}, .raise_to = 51};
    assert_true(purse_apply(&purse, &row, second, 100, &held)); /* one too much: only what was spent counts */
    assert_int_equal(purse.ceiling, 10);
    assert_int_equal(purse.spent, 8);
    assert_int_equal(purse.version.index, first.index);
    row.raise_to = 50;
    assert_true(purse_apply(&purse, &row, second, 100, &held));
    assert_int_equal(purse.ceiling, 50);
    assert_int_equal(held, 100);
    assert_int_equal(purse.version.index, second.index);
    /* The same again, from a router that has not heard of it: nothing. */
    assert_false(purse_apply(&purse, &row, third, 1000, &held));
    assert_int_equal(purse.ceiling, 50);
}

static void test_a_ceiling_is_lowered_by_who_has_seen_it(void **state)
{
    (void)state;
    uint64_t held = 50;
    struct purse purse = {.version = second, .spent = 8, .ceiling = 50};
    struct purse_row row = {.said = {.version = first, .spent = 9, .ceiling = 9}};
    assert_true(purse_apply(&purse, &row, third, 100, &held)); /* given back before the raise came */
    assert_int_equal(purse.ceiling, 50);
    row.said = (struct purse){.version = second, .spent = 9, .ceiling = 20};
    assert_true(purse_apply(&purse, &row, third, 100, &held));
    assert_int_equal(purse.ceiling, 20);
    assert_int_equal(held, 20);
    assert_int_equal(purse.version.index, third.index);
    row.said = (struct purse){.version = third, .spent = 19, .ceiling = 3}; /* nonsense: what is spent is held */
    assert_true(purse_apply(&purse, &row, third, 100, &held));
    assert_int_equal(purse.ceiling, 19);
    assert_int_equal(held, 19);
}

/* The router has given all back and wants as much again: without a new version it would never take it. */
static void test_the_same_ceiling_again_is_news(void **state)
{
    (void)state;
    uint64_t held = 50;
    struct purse purse = {.version = first, .ceiling = 50};
    const struct purse_row row = {.said = {.version = first}, .raise_to = 50};
    assert_true(purse_apply(&purse, &row, second, 100, &held));
    assert_int_equal(purse.ceiling, 50);
    assert_int_equal(held, 50);
    assert_int_equal(purse.version.index, second.index);
}

static void test_a_lower_limit_stops_raises(void **state)
{
    (void)state;
    uint64_t held = 80;
    struct purse purse = {.version = first, .ceiling = 30};
    const struct purse_row row = {.said = {.version = first, .ceiling = 30}, .raise_to = 31};
    assert_false(purse_apply(&purse, &row, second, 40, &held));
    assert_int_equal(held, 80);
}

static void test_marks(void **state)
{
    (void)state;
    assert_int_equal(purse_marks(499, 1000, true), 0);
    assert_int_equal(purse_marks(500, 1000, false), 1);
    assert_int_equal(purse_marks(500, 1001, false), 0);
    assert_int_equal(purse_marks(949, 1000, true), 3);
    assert_int_equal(purse_marks(950, 1000, true), 7);
    assert_int_equal(purse_marks(999, 1000, false), 3);
    assert_int_equal(purse_marks(1000, 1000, false), 7);
    assert_int_equal(purse_marks(UINT64_MAX - 1, UINT64_MAX, false), 3);
    assert_int_equal(purse_marks(0, 0, false), 7);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_windows_are_those_of_utc),
        cmocka_unit_test(test_each_window_ends_where_the_next_begins),
        cmocka_unit_test(test_a_ceiling_is_raised_while_there_is_money),
        cmocka_unit_test(test_a_ceiling_is_lowered_by_who_has_seen_it),
        cmocka_unit_test(test_the_same_ceiling_again_is_news),
        cmocka_unit_test(test_a_lower_limit_stops_raises),
        cmocka_unit_test(test_marks),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
