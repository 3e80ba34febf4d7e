/* The account by itself, and whom it lets be paused. tests/unit/waiting judges what clients get of it. */
#include "sched/fair.h"

#include "base/mem.h"
#include "sched/engine/pause.h"
#include "tests/unit/sched/support.h"

static const struct cost_model cost = {.base_s = 0.01, .token_s = 1e-3};
static struct fair account;
static struct fair_seat seats[12000];
static size_t seats_count;

static void begin(void)
{
    fair_init(&account);
    seats_count = 0;
}

/* Returns the last one. */
static struct fair_seat *add(size_t count, struct fair_claim claim, enum fair_state state)
{
    for (size_t i = 0; i < count; i++, seats_count++) {
        struct fair_seat *seat = &seats[seats_count];
        *seat = (struct fair_seat){.claim = claim, .rank = (int64_t)seats_count, .cost_s = 1};
        fair_enter(&account, seat);
        fair_set(seat, state, 100);
        if (state == FAIR_HOLDS) {
            fair_note_token(seat, 100);
        }
    }
    return &seats[seats_count - 1];
}

static bool takes_any(const struct fair_seat *seat, const void *context)
{
    return seat != context;
}

/* How many of the next turns are the tenant's. */
static size_t serve(size_t turns, uint64_t tenant)
{
    size_t own = 0;
    for (size_t i = 0; i < turns; i++) {
        struct fair_seat *seat = fair_next(&account, takes_any, NULL);
        own += seat->claim.tenant == tenant;
        fair_charge(seat, seat->cost_s);
        fair_leave(seat);
        fair_pass(&account, seat->cost_s);
    }
    return own;
}

static void begin_full(size_t slots, struct fair_claim claim)
{
    begin();
    account.is_full = true;
    account.slot_share = 1.0 / (double)slots;
    add(slots, claim, FAIR_HOLDS);
}

static void tenants_share_by_weight_however_many_keys_they_have(void **state)
{
    (void)state;
    begin();
    for (uint64_t key = 0; key < 100; key++) {
        add(1, (struct fair_claim){.tenant = 1, .key = key}, FAIR_WAITS);
    }
    add(100, (struct fair_claim){.tenant = 2, .weight = 3}, FAIR_WAITS);
    assert_in_range(serve(100, 2), 74, 76);
    fair_free(&account);
}

static void a_lower_tier_has_a_ninth_and_a_batch_nothing(void **state)
{
    (void)state;
    begin();
    const struct fair_seat *line = add(1, (struct fair_claim){.tier = FAIR_BATCH}, FAIR_WAITS);
    add(100, (struct fair_claim){.tier = FAIR_FLEX, .tenant = 1}, FAIR_WAITS);
    add(100, (struct fair_claim){.tier = FAIR_PRIORITY}, FAIR_WAITS);
    struct fair_turn *order = fair_order(&account);
    assert_true(order[7].seat->claim.tenant == 0 && order[8].seat->claim.tenant == 1 && order[200].seat == line);
    mem_free(order);
    assert_int_equal(serve(91, 1), 10);
    (void)serve(109, 1);
    assert_ptr_equal(fair_next(&account, takes_any, NULL), line);
    fair_free(&account);
}

static void flex_does_not_repay_the_prefill_that_nobody_else_wanted(void **state)
{
    (void)state;
    const struct fair_claim usual = {.tier = FAIR_DEFAULT};
    begin();
    struct fair_seat *begun = add(1, usual, FAIR_STARTS);
    add(100, (struct fair_claim){.tier = FAIR_FLEX, .tenant = 1}, FAIR_WAITS);
    for (size_t i = 0; i < 50; i++) {
        struct fair_seat *seat = fair_next(&account, takes_any, begun);
        fair_charge(seat, seat->cost_s);
        fair_leave(seat);
        fair_pass(&account, seat->cost_s);
    }
    add(100, usual, FAIR_WAITS);
    assert_in_range(serve(90, 1), 7, 10);
    fair_free(&account);
}

static void whoever_comes_late_neither_waits_for_a_backlog_nor_has_saved_up(void **state)
{
    (void)state;
    const struct fair_claim late = {.tenant = 2};
    begin();
    add(200, (struct fair_claim){.tenant = 1}, FAIR_WAITS);
    (void)serve(100, 1);
    assert_true(fair_ahead(&account, &late) <= 1);
    add(100, late, FAIR_WAITS);
    assert_int_equal(serve(2, 2), 1);
    assert_int_equal(serve(20, 2), 10);
    fair_free(&account);
}

static void ten_thousand_keys_leave_the_account_small_and_an_old_one_its_turns(void **state)
{
    (void)state;
    begin();
    const struct fair_seat *last = add(100, (struct fair_claim){.key = 0}, FAIR_WAITS);
    for (uint64_t key = 1; key <= 10000; key++) {
        add(1, (struct fair_claim){.key = key}, FAIR_WAITS);
        (void)serve(1, 0);
        assert_true(account.holders.count < 2000);
    }
    assert_true(last->account == NULL || last->key->waiting < 80);
    fair_free(&account);
}

static void flex_is_paused_at_once_down_to_its_ninth(void **state)
{
    (void)state;
    begin_full(18, (struct fair_claim){.tier = FAIR_FLEX, .pauses = true});
    add(18, (struct fair_claim){.tier = FAIR_PRIORITY, .pauses = true}, FAIR_WAITS);
    fair_pass(&account, 0.3);
    for (size_t i = 0; i < 16; i++) {
        assert_ptr_equal(pause_for(&seats[18 + i], &cost), &seats[17 - i]);
        fair_set(&seats[17 - i], FAIR_WAITS, 100);
        fair_note_token(&seats[18 + i], 100);
    }
    assert_null(pause_for(&seats[34], &cost));
    fair_free(&account);
}

static void an_equal_is_paused_only_under_all_conditions(void **state)
{
    (void)state;
    static const struct {
        size_t slots;
        struct fair_claim holder;
        double waited_s, token_s;
        bool is_paused;
    } cases[] = {
        {3, {.tier = FAIR_DEFAULT, .tenant = 1, .pauses = true}, 2, 1e-3, true},
        {3, {.tier = FAIR_DEFAULT, .key = 1, .pauses = true}, 2, 1e-3, true},
        {2, {.tier = FAIR_DEFAULT, .tenant = 1, .pauses = true}, 2, 1e-3, false},
        {3, {.tier = FAIR_DEFAULT, .tenant = 1, .pauses = true}, 1.9, 1e-3, false},
        {3, {.tier = FAIR_DEFAULT, .tenant = 1, .pauses = true}, 2, 1, false},
        {3, {.tier = FAIR_DEFAULT, .tenant = 1, .pauses = true, .weight = 2}, 2, 1e-3, false},
        {3, {.tier = FAIR_DEFAULT, .tenant = 1, .pauses = true, .paused_s = 10}, 2, 1e-3, false},
        {3, {.tier = FAIR_DEFAULT, .tenant = 1}, 2, 1e-3, false},
        {99, {.tier = FAIR_DEFAULT, .pauses = true}, 2, 1e-3, false},
        {99, {.tier = FAIR_PRIORITY, .tenant = 1, .pauses = true}, 2, 1e-3, false},
    };
    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        begin_full(cases[i].slots, cases[i].holder);
        struct fair_seat *waiter = add(1, (struct fair_claim){.tier = FAIR_DEFAULT, .pauses = true}, FAIR_WAITS);
        fair_pass(&account, cases[i].waited_s);
        assert_int_equal(pause_for(waiter, &(struct cost_model){.token_s = cases[i].token_s}) != NULL,
                         cases[i].is_paused);
        fair_free(&account);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(tenants_share_by_weight_however_many_keys_they_have),
        cmocka_unit_test(a_lower_tier_has_a_ninth_and_a_batch_nothing),
        cmocka_unit_test(flex_does_not_repay_the_prefill_that_nobody_else_wanted),
        cmocka_unit_test(whoever_comes_late_neither_waits_for_a_backlog_nor_has_saved_up),
        cmocka_unit_test(ten_thousand_keys_leave_the_account_small_and_an_old_one_its_turns),
        cmocka_unit_test(flex_is_paused_at_once_down_to_its_ninth),
        cmocka_unit_test(an_equal_is_paused_only_under_all_conditions),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
