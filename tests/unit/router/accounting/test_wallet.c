/* The rules of a router's purses: each of them keeps a budget from being overspent, or its money from being lost. */
#include "base/arena.h"
#include "base/mem.h"
#include "router/accounting/wallet.h"
#include "tests/unit/router/support.h"

enum { HOUR = 24 * 40, DAY = 40, MONTH = 1, TENANT_DAY = 1 << PURSE_DAY, KEY_TOKENS = 1 << PURSE_TOTAL_TOKENS };

struct bench {
    struct book *book;
    struct wallet wallet;
    struct wallet_hold holds[4];
    uint64_t now_us;
    uint64_t incarnation, index, hour;
    struct proto_purse_ask asked;
};

static void name_owner(char out[OWNER_NAME_BYTES], const char *owner)
{
    (void)snprintf(out, OWNER_NAME_BYTES, "%s", owner);
}

static struct bench *bench_new(void)
{
    struct bench *bench = mem_new(struct bench);
    bench->book = mem_new(struct book);
    *bench = (struct bench){.book = bench->book, .now_us = 5000000, .incarnation = 1, .index = 7, .hour = HOUR};
    wallet_open(&bench->wallet, bench->book->purses, bench->book->head.id);
    for (size_t i = 0; i < COUNT_OF(bench->holds); i++) {
        name_owner(bench->holds[i].owners[0], "tenant/t");
        name_owner(bench->holds[i].owners[1], "key/k");
        bench->holds[i].budgets[0] = TENANT_DAY;
    }
    return bench;
}

static void bench_free(struct bench *bench)
{
    for (size_t i = 0; i < COUNT_OF(bench->holds); i++) {
        wallet_leave(&bench->wallet, &bench->holds[i]);
    }
    wallet_close(&bench->wallet);
    mem_free(bench->book);
    mem_free(bench);
}

static void kill_and_start(struct bench *bench)
{
    wallet_close(&bench->wallet);
    memset(bench->holds, 0, sizeof(bench->holds));
    assert_true(wallet_is_sound(bench->book->purses));
    wallet_open(&bench->wallet, bench->book->purses, bench->book->head.id);
}

static bool ask(struct bench *bench, uint64_t after_us)
{
    bench->now_us += after_us;
    return wallet_ask(&bench->wallet, bench->now_us, &bench->asked);
}

static const struct proto_purse_wish *wish_of(const struct bench *bench, const char *owner)
{
    for (size_t i = 0; i < bench->asked.wishes_count; i++) {
        if (bytes_equal(bench->asked.wishes[i].purse.owner, bytes_of_text(owner))) {
            return &bench->asked.wishes[i];
        }
    }
    return NULL;
}

static struct proto_purse_answer answer_to(const struct bench *bench, struct proto_purse_state *state)
{
    return (struct proto_purse_answer){.incarnation = bench->incarnation,
                                       .hour = bench->hour,
                                       .purses = state,
                                       .purses_count = state != NULL,
                                       .sequence = bench->asked.sequence};
}

/* The leader's answer to the last question: the owner's purse has this ceiling, as a new version or the last one. */
static void answer(struct bench *bench, const char *owner, uint64_t ceiling, struct proto_purse_state said)
{
    const struct proto_purse_wish *wish = wish_of(bench, owner);
    assert_non_null(wish);
    said.purse = wish->purse;
    if (ceiling != said.purse.ceiling) {
        said.purse.ceiling = ceiling;
        said.purse.incarnation = bench->incarnation;
        said.purse.index = ++bench->index;
    }
    const struct proto_purse_answer message = answer_to(bench, &said);
    wallet_take(&bench->wallet, &message);
}

static bool reserve(struct bench *bench, size_t hold, uint64_t amount)
{
    return wallet_reserve(&bench->wallet, &bench->holds[hold], (struct wallet_sum){.money = amount, .tokens = amount},
                          bench->now_us);
}

static void spend(struct bench *bench, size_t hold, uint64_t amount)
{
    wallet_spend(&bench->wallet, &bench->holds[hold], (struct wallet_sum){.money = amount, .tokens = amount});
}

static uint64_t held(const struct bench *bench)
{
    return wallet_held(&bench->wallet, "tenant/t", PURSE_DAY, DAY);
}

/* The first question of a ledger's life only learns the hour. */
static void learn_hour(struct bench *bench)
{
    assert_false(reserve(bench, 0, 1));
    assert_true(ask(bench, 0));
    assert_int_equal(bench->asked.wishes_count, 0);
    const struct proto_purse_answer message = answer_to(bench, NULL);
    wallet_take(&bench->wallet, &message);
    wallet_leave(&bench->wallet, &bench->holds[0]);
}

/* With a purse of so much. */
static struct bench *bench_with(uint64_t ceiling)
{
    struct bench *bench = bench_new();
    learn_hour(bench);
    assert_false(reserve(bench, 0, ceiling));
    assert_true(ask(bench, 10000)); /* at once, not only after 200 ms */
    assert_int_equal(wish_of(bench, "tenant/t")->wants, ceiling);
    answer(bench, "tenant/t", ceiling, (struct proto_purse_state){0});
    assert_true(reserve(bench, 0, ceiling));
    wallet_leave(&bench->wallet, &bench->holds[0]);
    return bench;
}

static void never_more_is_reserved_than_there_is(void **state)
{
    (void)state;
    struct bench *bench = bench_with(100);
    assert_true(reserve(bench, 0, 60));
    assert_false(reserve(bench, 1, 41));
    assert_true(reserve(bench, 1, 40));
    spend(bench, 0, 50);
    assert_false(reserve(bench, 2, 1));
    wallet_return(&bench->wallet, &bench->holds[0], (struct wallet_sum){.money = 10, .tokens = 10});
    assert_true(reserve(bench, 2, 10));
    assert_int_equal(held(bench), 50);
    bench_free(bench);
}

static void all_budgets_give_or_none(void **state)
{
    (void)state;
    struct bench *bench = bench_with(100);
    bench->holds[1].budgets[1] = KEY_TOKENS;
    assert_false(reserve(bench, 1, 60));
    assert_true(reserve(bench, 0, 100)); /* nothing of the tenant's is taken */
    wallet_leave(&bench->wallet, &bench->holds[0]);
    assert_true(ask(bench, 10000));
    assert_int_equal(wish_of(bench, "tenant/t")->wants, 0);
    assert_int_equal(wish_of(bench, "key/k")->wants, 60);
    answer(bench, "key/k", 70, (struct proto_purse_state){0});
    assert_true(reserve(bench, 1, 60));
    assert_false(reserve(bench, 0, 41));
    bench_free(bench);
}

static void only_a_newer_version_sets_the_ceiling(void **state)
{
    (void)state;
    struct bench *bench = bench_with(100);
    assert_true(ask(bench, 200000));
    struct proto_purse_state old = {.purse = wish_of(bench, "tenant/t")->purse};
    const struct proto_purse_answer late = answer_to(bench, &old);
    assert_true(reserve(bench, 0, 30));
    spend(bench, 0, 30);
    answer(bench, "tenant/t", 100, (struct proto_purse_state){.is_short = true});
    assert_true(ask(bench, 10000)); /* gives back */
    assert_int_equal(wish_of(bench, "tenant/t")->purse.ceiling, 30);
    wallet_take(&bench->wallet, &late);
    assert_int_equal(held(bench), 0);
    bench_free(bench);
}

static void what_is_not_reserved_goes_back_when_others_are_short(void **state)
{
    (void)state;
    struct bench *bench = bench_with(100);
    assert_true(reserve(bench, 0, 30));
    assert_true(ask(bench, 200000));
    answer(bench, "tenant/t", 100, (struct proto_purse_state){.is_short = true});
    assert_int_equal(held(bench), 100); /* it is lowered when that is told */
    assert_true(ask(bench, 10000));
    assert_int_equal(wish_of(bench, "tenant/t")->purse.ceiling, 30);
    assert_int_equal(wish_of(bench, "tenant/t")->ahead, 0);
    assert_int_equal(held(bench), 30);
    assert_false(reserve(bench, 1, 1));
    bench_free(bench);
}

static void a_killed_router_forgets_nothing_that_it_spent(void **state)
{
    (void)state;
    struct bench *bench = bench_with(100);
    assert_true(reserve(bench, 0, 60));
    spend(bench, 0, 25);
    kill_and_start(bench);
    assert_int_equal(held(bench), 75);
    name_owner(bench->holds[0].owners[0], "tenant/t");
    bench->holds[0].budgets[0] = TENANT_DAY;
    assert_false(reserve(bench, 0, 76));
    assert_true(reserve(bench, 0, 75)); /* without asking: what was reserved is free again */
    bench_free(bench);
}

static void a_new_incarnation_ends_the_old_ones_answers(void **state)
{
    (void)state;
    struct bench *bench = bench_with(100);
    assert_true(ask(bench, 200000));
    struct proto_purse_state old = {.purse = wish_of(bench, "tenant/t")->purse};
    old.purse.index += 5;
    old.purse.ceiling = 500;
    struct proto_purse_answer late = answer_to(bench, &old);
    bench->incarnation = 2;
    wallet_hear(&bench->wallet, 2);
    wallet_take(&bench->wallet, &late);
    assert_int_equal(held(bench), 100);
    late.incarnation = 2; /* the restored log knows an old ceiling */
    wallet_take(&bench->wallet, &late);
    assert_int_equal(held(bench), 100);
    assert_true(ask(bench, 200000));
    const struct proto_purse purse = wish_of(bench, "tenant/t")->purse;
    assert_int_equal(purse.incarnation, 2);
    assert_int_equal(purse.index, 0);
    assert_int_equal(purse.ceiling, 100);
    assert_int_equal(bench->asked.incarnation, 2);
    bench_free(bench);
}

static void nothing_goes_back_while_nobody_answers(void **state)
{
    (void)state;
    struct bench *bench = bench_with(100);
    for (size_t minutes = 0; minutes < 60; minutes++) {
        assert_true(ask(bench, 60000000));
    }
    assert_int_equal(held(bench), 100);
    answer(bench, "tenant/t", 100, (struct proto_purse_state){0});
    assert_true(ask(bench, 200000)); /* there they are: and nobody has used it for long */
    assert_int_equal(held(bench), 0);
    answer(bench, "tenant/t", 0, (struct proto_purse_state){0});
    assert_true(wallet_is_settled(&bench->wallet));
    assert_false(ask(bench, 6000000));
    assert_true(ask(bench, 4000000)); /* now and then all the same: */
    answer(bench, "tenant/t", 40, (struct proto_purse_state){0});
    assert_int_equal(held(bench), 40); /* a process that was killed had asked for it */
    bench_free(bench);
}

static void a_new_window_has_a_new_purse(void **state)
{
    (void)state;
    struct bench *bench = bench_with(100);
    assert_true(reserve(bench, 0, 60));
    spend(bench, 0, 20);
    assert_true(ask(bench, 200000));
    bench->hour += 24;
    answer(bench, "tenant/t", 100, (struct proto_purse_state){0});
    spend(bench, 0, 10); /* was reserved before */
    assert_int_equal(held(bench), 70);
    assert_false(reserve(bench, 0, 10));
    assert_true(ask(bench, 10000));
    assert_int_equal(bench->asked.wishes_count, 2);
    assert_int_equal(held(bench), 30); /* of the old one only that */
    const struct proto_purse_wish *wish = &bench->asked.wishes[1];
    assert_int_equal(wish->purse.window, DAY + 1);
    assert_int_equal(wish->wants, 40); /* with what was left */
    struct proto_purse_state granted = {.purse = wish->purse};
    granted.purse.ceiling = 40;
    granted.purse.index = ++bench->index;
    const struct proto_purse_answer message = answer_to(bench, &granted);
    wallet_take(&bench->wallet, &message);
    assert_true(reserve(bench, 0, 10));
    spend(bench, 0, 40);
    assert_int_equal(wallet_held(&bench->wallet, "tenant/t", PURSE_DAY, DAY + 1), 0);
    bench->hour += 48;
    assert_true(ask(bench, 200000));
    const struct proto_purse_answer later = answer_to(bench, NULL);
    wallet_take(&bench->wallet, &later);
    (void)ask(bench, 200000);
    assert_int_equal(bench->asked.purses, 0); /* nobody will ask for either again */
    bench_free(bench);
}

static void a_router_that_ends_gives_all_back(void **state)
{
    (void)state;
    struct bench *bench = bench_with(100);
    assert_true(reserve(bench, 0, 30));
    spend(bench, 0, 20);
    wallet_leave(&bench->wallet, &bench->holds[0]);
    bench->wallet.ending = true;
    assert_false(wallet_is_settled(&bench->wallet));
    assert_true(ask(bench, 200000));
    assert_int_equal(wish_of(bench, "tenant/t")->purse.ceiling, 20);
    assert_false(wallet_is_settled(&bench->wallet));
    answer(bench, "tenant/t", 20, (struct proto_purse_state){0});
    assert_true(wallet_is_settled(&bench->wallet));
    bench_free(bench);
}

static void whoever_waits_learns_why(void **state)
{
    (void)state;
    struct bench *bench = bench_with(100);
    struct wallet_fault fault;
    assert_true(ask(bench, 200000));
    assert_false(reserve(bench, 1, 101));
    answer(bench, "tenant/t", 100, (struct proto_purse_state){.exhausted = true}); /* said before it asked */
    assert_int_equal(wallet_why(&bench->wallet, &bench->holds[1], &fault), WALLET_LACKS_ANSWER);
    assert_true(ask(bench, 10000));
    answer(bench, "tenant/t", 100, (struct proto_purse_state){0});
    assert_int_equal(wallet_why(&bench->wallet, &bench->holds[1], &fault), WALLET_LACKS_SOME);
    assert_true(ask(bench, 200000)); /* another one needs more than is left; this one can have it */
    answer(bench, "tenant/t", 100, (struct proto_purse_state){.exhausted = true, .free = 1});
    assert_int_equal(wallet_why(&bench->wallet, &bench->holds[1], &fault), WALLET_LACKS_SOME);
    assert_true(ask(bench, 200000));
    answer(bench, "tenant/t", 100, (struct proto_purse_state){.exhausted = true});
    assert_true(reserve(bench, 0, 10)); /* which may come back */
    assert_int_equal(wallet_why(&bench->wallet, &bench->holds[1], &fault), WALLET_LACKS_SOME);
    wallet_leave(&bench->wallet, &bench->holds[0]);
    assert_int_equal(wallet_why(&bench->wallet, &bench->holds[1], &fault), WALLET_LACKS_ALL);
    assert_string_equal(fault.owner, "tenant/t");
    assert_int_equal(fault.kind, PURSE_DAY);
    assert_int_equal(fault.window, DAY);
    bench_free(bench);
}

static void a_budget_that_is_removed_binds_nobody(void **state)
{
    (void)state;
    struct bench *bench = bench_with(100);
    assert_true(reserve(bench, 0, 90));
    wallet_limit(&bench->wallet, &bench->holds[0], (uint32_t[REQUEST_OWNERS]){0});
    assert_true(reserve(bench, 0, 1000));
    spend(bench, 0, 1000);
    assert_true(reserve(bench, 1, 100));
    bench_free(bench);
}

static void a_full_page_is_named(void **state)
{
    (void)state;
    struct bench *bench = bench_with(100);
    struct wallet_fault fault;
    for (size_t i = 1; i < WALLET_PURSES_FIRST; i++) {
        (void)snprintf(bench->holds[1].owners[0], OWNER_NAME_BYTES, "tenant/%zu", i);
        assert_false(reserve(bench, 1, 1));
        wallet_leave(&bench->wallet, &bench->holds[1]);
    }
    name_owner(bench->holds[1].owners[0], "tenant/last");
    assert_false(reserve(bench, 1, 1));
    assert_true(ask(bench, 200000));
    answer(bench, "tenant/t", 100, (struct proto_purse_state){0});
    assert_int_equal(wallet_why(&bench->wallet, &bench->holds[1], &fault), WALLET_LACKS_ROOM);
    assert_string_equal(fault.owner, "tenant/last");
    bench_free(bench);
}

static void the_day_follows_the_log_also_back_and_in_the_bill(void **state)
{
    (void)state;
    struct bench *bench = bench_with(100);
    wallet_turn_back(&bench->wallet, HOUR - 25, (uint64_t)HOUR * 3600); /* a log that is merely late */
    assert_int_equal(bench->wallet.windows[PURSE_DAY], DAY);
    wallet_turn_back(&bench->wallet, HOUR - 25, (uint64_t)(HOUR - 25) * 3600);
    assert_int_equal(bench->wallet.windows[PURSE_DAY], DAY - 2);
    assert_int_equal(wallet_billed_hour(&bench->wallet, HOUR - 24), HOUR - 25);
    assert_int_equal(wallet_billed_hour(&bench->wallet, HOUR - 23), HOUR - 23);
    bench_free(bench);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_day_follows_the_log_also_back_and_in_the_bill),
        cmocka_unit_test(never_more_is_reserved_than_there_is),
        cmocka_unit_test(all_budgets_give_or_none),
        cmocka_unit_test(only_a_newer_version_sets_the_ceiling),
        cmocka_unit_test(what_is_not_reserved_goes_back_when_others_are_short),
        cmocka_unit_test(a_killed_router_forgets_nothing_that_it_spent),
        cmocka_unit_test(a_new_incarnation_ends_the_old_ones_answers),
        cmocka_unit_test(nothing_goes_back_while_nobody_answers),
        cmocka_unit_test(a_new_window_has_a_new_purse),
        cmocka_unit_test(a_router_that_ends_gives_all_back),
        cmocka_unit_test(whoever_waits_learns_why),
        cmocka_unit_test(a_budget_that_is_removed_binds_nobody),
        cmocka_unit_test(a_full_page_is_named),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
