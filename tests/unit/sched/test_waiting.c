/* The order of a replica's prompts, and who makes way for whom. tests/unit/waiting judges what clients get of it. */
#include "sched/waiting.h"

#include "tests/unit/sched/support.h"

static struct fair account;
static struct fair_seat seats[8];
static size_t seats_count;

static int begin(void **state)
{
    (void)state;
    fair_init(&account);
    seats_count = 0;
    return 0;
}

static int end(void **state)
{
    (void)state;
    fair_free(&account);
    return 0;
}

static struct fair_seat *add_with(struct fair_claim claim, uint8_t priority, double prefill_s)
{
    struct fair_seat *seat = &seats[seats_count++];
    *seat = (struct fair_seat){.claim = claim, .cost_s = prefill_s};
    waiting_enter(&account, seat, priority, seats_count);
    waiting_set_prefill(seat, prefill_s);
    fair_set(seat, FAIR_WAITS, 1);
    return seat;
}

static struct fair_seat *add(double prefill_s)
{
    return add_with((struct fair_claim){.tier = FAIR_DEFAULT}, 0, prefill_s);
}

static bool takes_any(const struct fair_seat *seat, const void *context)
{
    return seat != context;
}

static const struct fair_seat *next(void)
{
    return fair_next(&account, takes_any, NULL);
}

static void a_long_prompt_is_passed_for_three_times_its_prefill_and_no_longer(void **state)
{
    (void)state;
    const struct fair_seat *long_one = add(10);
    fair_pass(&account, 29);
    struct fair_seat *early = add(0.1);
    assert_ptr_equal(next(), early);
    assert_true(waiting_makes_way(long_one, early, 0));
    fair_leave(early);
    fair_pass(&account, 1);
    const struct fair_seat *late = add(0.1);
    assert_ptr_equal(next(), long_one);
    assert_false(waiting_makes_way(long_one, late, 0));
}

static void equal_prompts_go_in_order_of_their_arrival_at_the_routers(void **state)
{
    (void)state;
    const struct fair_seat *first = add(1);
    (void)add(1);
    assert_ptr_equal(next(), first);
    const struct fair_seat *held = add_with((struct fair_claim){.tier = FAIR_DEFAULT, .waited_s = 1}, 0, 1);
    assert_ptr_equal(next(), held);
}

static void only_what_is_left_of_a_prompt_counts(void **state)
{
    (void)state;
    struct fair_seat *begun = add(10);
    const struct fair_seat *shorter = add(2);
    assert_true(waiting_makes_way(begun, shorter, 0));
    waiting_set_prefill(begun, 1);
    assert_false(waiting_makes_way(begun, shorter, 0));
    assert_ptr_equal(next(), begun);
}

static void a_priority_goes_before_any_time(void **state)
{
    (void)state;
    (void)add_with((struct fair_claim){.tier = FAIR_DEFAULT, .waited_s = 1e9}, 1, 0.1);
    const struct fair_seat *urgent = add(1e9);
    assert_ptr_equal(next(), urgent);
}

static void a_stream_that_has_had_a_token_keeps_its_place_however_long_it_is(void **state)
{
    (void)state;
    struct fair_seat *preempted = add(1);
    fair_note_token(preempted, 1);
    waiting_set_prefill(preempted, 100);
    fair_set(preempted, FAIR_WAITS, 1);
    (void)add(0.1);
    assert_ptr_equal(next(), preempted);
}

static void equal_prompts_of_two_tenants_do_not_take_turns(void **state)
{
    (void)state;
    struct fair_seat *begun = add(10);
    const struct fair_seat *equal = add_with((struct fair_claim){.tier = FAIR_DEFAULT, .tenant = 1}, 0, 10);
    const struct fair_seat *shorter = add_with((struct fair_claim){.tier = FAIR_DEFAULT, .tenant = 2}, 0, 1);
    fair_charge(begun, 4);
    waiting_set_prefill(begun, 6);
    assert_false(waiting_makes_way(begun, equal, 0));
    assert_true(waiting_makes_way(begun, shorter, 0));
}

static void routers_hear_that_less_and_less_passes_a_prompt(void **state)
{
    (void)state;
    const struct fair_seat *seat = add(10);
    assert_float_equal(waiting_passable_share(seat), 1, 1e-9);
    fair_pass(&account, 15);
    assert_float_equal(waiting_passable_share(seat), 0.5, 1e-9);
    fair_pass(&account, 20);
    assert_float_equal(waiting_passable_share(seat), 0, 1e-9);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(a_long_prompt_is_passed_for_three_times_its_prefill_and_no_longer, begin, end),
        cmocka_unit_test_setup_teardown(equal_prompts_go_in_order_of_their_arrival_at_the_routers, begin, end),
        cmocka_unit_test_setup_teardown(only_what_is_left_of_a_prompt_counts, begin, end),
        cmocka_unit_test_setup_teardown(a_priority_goes_before_any_time, begin, end),
        cmocka_unit_test_setup_teardown(a_stream_that_has_had_a_token_keeps_its_place_however_long_it_is, begin, end),
        cmocka_unit_test_setup_teardown(equal_prompts_of_two_tenants_do_not_take_turns, begin, end),
        cmocka_unit_test_setup_teardown(routers_hear_that_less_and_less_passes_a_prompt, begin, end),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
