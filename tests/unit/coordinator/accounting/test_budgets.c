/* Budgets hold: no schedule of deaths, losses and delays lets more be sent than the limit, and afterwards whoever has money is
 * served. SHOAL_SEEDS=10000 runs as many schedules; with SHOAL_HEAL_ALL=1 each is followed by the look at who is
 * served. Without any one of the rules, some schedule overspends. */
#include <stdio.h>
#include <stdlib.h>
#include <sys/wait.h>
#include <unistd.h>

#include "tests/support/seeds.h"
#include "tests/unit/coordinator/accounting/budget_without.h"
#include "tests/unit/coordinator/accounting/budget_world.h"
#include "tests/unit/coordinator/commands.h"

enum {
    EVENTS = 1500,
    SECOND_US = 1000000,
    AGES_H = 50 * 24,
    SEEDS = 40,
    HEALED_EVERY = 25, /* of further seeds: what follows the faults takes several times as long as they do */
    FLAW_SEEDS_MAX = 1000,
    OVERSPENT = 3 /* a child's exit status */
};

static size_t any(struct world *world, size_t count)
{
    return rng_below(&world->rng, count);
}

static uint64_t any_limit(struct world *world)
{
    return any(world, 10) == 0 ? 0 : 1 + rng_below(&world->rng, UINT64_C(1) << (4 + any(world, 9)));
}

static void fail_router(struct world *world)
{
    const size_t number = any(world, WORLD_ROUTERS);
    struct world_router *router = &world->routers[number];
    switch (any(world, 8)) {
    case 0:
        world_lose_ledger(world, number);
        break;
    case 1:
    case 2:
        world_kill(world, number);
        router->down = any(world, 2) == 0;
        break;
    case 3:
        router->paused = true;
        break;
    case 4:
        router->wallet.ending = true;
        break;
    default: /* back again */
        router->down = router->paused = router->wallet.ending = false;
    }
}

static void fail_coordinator(struct world *world)
{
    const size_t number = any(world, WORLD_COORDINATORS);
    if (world->first > 0 && any(world, 3) == 0)
        world_depose(world, world->leader); /* no quorum until the next election */
    else if (any(world, 3) == 0)
        world_elect(world, number, any(world, 4));
    else if (number != world->leader)
        (any(world, 2) == 0 ? world_restart_coordinator : world_depose)(world, number);
}

static void operate(struct world *world)
{
    const size_t budget = any(world, WORLD_BUDGETS), router = any(world, WORLD_ROUTERS);
    const uint64_t hour = world->hour + (any(world, 4) == 0 ? any(world, 40 * 24) : any(world, 30));
    switch (any(world, 8)) {
    case 0:
        world_remove_budget(world, budget);
        break;
    case 1:
        if (any(world, 4) == 0)
            world_release(world, router);
        break;
    case 2:
    case 3:
    case 4:
        if (hour < world->first_hour + AGES_H)
            world_turn(world, hour);
        break;
    default:
        world_set_limit(world, budget, any_limit(world));
    }
}

/* restores: whether the coordinators are lost sometimes, all of them. */
static void step(struct world *world, bool restores)
{
    if (restores && any(world, 250) == 0)
        (any(world, 3) > 0 ? world_back_up : world_restore)(world);
    const size_t kind = any(world, 1000);
    world->now_us += any(world, 200) == 0 ? any(world, 3 * SECOND_US) : any(world, WORLD_TICK_US);
    if (kind < 300)
        world_step_router(world, any(world, WORLD_ROUTERS));
    else if (kind < 350)
        (void)world_begin(world, any(world, WORLD_ROUTERS), any(world, WORLD_CUSTOMERS), 1 + any(world, 100),
                          1 + any(world, 3));
    else if (kind < 600 && world->messages_count > 0)
        world_deliver(world, any(world, world->messages_count), any(world, 5) == 0);
    else if (kind < 630 && world->messages_count > 0)
        world_drop(world, any(world, world->messages_count));
    else if (kind < 830)
        world_step_coordinator(world, any(world, 2) == 0 ? world->leader : any(world, WORLD_COORDINATORS));
    else if (kind < 975)
        world_commit(world);
    else if (kind < 983)
        fail_router(world);
    else if (kind < 988)
        fail_coordinator(world);
    else if (kind < 994)
        operate(world);
    else
        world_show(world, any(world, WORLD_ROUTERS));
}

/* Nobody is away, and nobody wants anything. */
static void heal(struct world *world)
{
    if (!world->coordinators[world->leader].purses.leading)
        world_elect(world, world->leader, 0);
    for (size_t i = 0; i < WORLD_COORDINATORS; i++) {
        if (i != world->leader)
            world_depose(world, i);
    }
    for (size_t i = 0; i < WORLD_ROUTERS; i++) {
        struct world_router *router = &world->routers[i];
        router->down = router->paused = router->wallet.ending = false;
        world_kill(world, i);
    }
    world_rest(world, SECOND_US);
    for (size_t i = 0; i < WORLD_ROUTERS; i++) {
        world_show(world, i);
    }
    world_rest(world, SECOND_US);
    world_release_awaited(world);
    world_rest(world, 11 * SECOND_US); /* as long as routers take to hear of what the log granted to their dead */
}

/* At each router in turn, somebody uses a part of what is left; the last one all of it. */
static void check_served(struct world *world, size_t customer)
{
    for (size_t i = 0; i < WORLD_ROUTERS; i++) {
        const uint64_t left = world_left(world, customer);
        const uint64_t wanted = i + 1 < WORLD_ROUTERS ? left / 2 : left, before = world->served;
        if (left == UINT64_MAX || wanted == 0)
            continue;
        assert_true(world_begin(world, i, customer, wanted, 1));
        world_rest(world, 2 * SECOND_US);
        if (world->served - before != wanted) {
            print_error("router %zu, customer %zu: %llu of %llu tokens\n", i, customer,
                        (unsigned long long)(world->served - before), (unsigned long long)wanted);
            world_print(world);
        }
        assert_int_equal(world->served - before, wanted);
        world_rest(world, 2 * SECOND_US);
    }
}

/* Whoever comes after that learns that all is used up, before it loses its patience. */
static void check_refused(struct world *world, size_t customer)
{
    const struct world_router *router = &world->routers[any(world, WORLD_ROUTERS)];
    const uint64_t before = world->served;
    struct wallet_fault fault;
    if (world_left(world, customer) != 0)
        return; /* no budget binds it */
    assert_true(world_begin(world, (size_t)(router - world->routers), customer, 1, 1));
    world_rest(world, 3 * SECOND_US / 2);
    assert_true(router->requests[0].is_open);
    assert_int_equal(wallet_why(&router->wallet, &router->requests[0].hold, &fault), WALLET_LACKS_ALL);
    world_rest(world, SECOND_US);
    assert_false(router->requests[0].is_open);
    assert_int_equal(world->served, before);
}

static struct world *play(uint64_t seed)
{
    uint64_t limits[WORLD_BUDGETS];
    struct rng rng;
    rng_init(&rng, seed);
    for (size_t i = 0; i < WORLD_BUDGETS; i++)
        limits[i] = rng_below(&rng, 4) == 0 ? 0 : 1 + rng_below(&rng, 3000);
    struct world *world = world_new(seed, limits);
    world->first = seed % 3 != 0 ? 1 + rng_below(&rng, 200) : 0;
    world->grace = seed % 3 == 2 ? rng_below(&rng, 1000) : 0;
    for (size_t i = 0; world->first > 0 && i < WORLD_ROUTERS; i++)
        world_show(world, i);
    for (size_t i = 0; i < EVENTS; i++)
        step(world, seed % 2 == 0);
    return world;
}

static void test_random(void **state)
{
    (void)state;
    uint64_t served = 0, refused = 0;
    FOR_EACH_SEED (seed, 1, SEEDS) {
        struct world *world = play(seed);
        served += world->served;
        refused += world->refused;
        if (seed <= SEEDS || seed % HEALED_EVERY == 0 || getenv("SHOAL_HEAL_ALL") != NULL) {
            heal(world);
            for (size_t i = 0; i < WORLD_CUSTOMERS; i++) {
                check_served(world, i);
                check_refused(world, i);
            }
        }
        world_free(world);
    }
    print_message("%llu tokens served, %llu requests refused\n", (unsigned long long)served,
                  (unsigned long long)refused);
}

/* What a killed router had asked for arrives after its next process has said that it needs nothing, and nobody tells that
 * one what was granted. */
static void test_overtaken(void **state)
{
    (void)state;
    const uint64_t limits[WORLD_BUDGETS] = {[0] = 100, [4] = 1000};
    struct world *world = world_new(1, limits);
    world_rest(world, 3 * SECOND_US);
    assert_true(world_begin(world, 0, 0, 1, 1));
    world_rest(world, 62 * SECOND_US); /* it gives the rest back */
    assert_true(world_begin(world, 0, 2, 1, 1));
    world_rest(world, SECOND_US);
    assert_true(world_begin(world, 0, 0, 90, 1));
    world_step_router(world, 0);
    assert_int_equal(world->messages_count, 1);
    const struct world_message late = world->messages[--world->messages_count];
    world_kill(world, 0);
    world_rest(world, SECOND_US);
    world->messages[world->messages_count++] = late;
    world_deliver(world, 0, false);
    world_step_coordinator(world, world->leader);
    world->now_us += SECOND_US / 2;
    world_step_router(world, 0); /* it asks for the other tenant */
    assert_int_equal(world->messages_count, 1);
    world_rest(world, SECOND_US);
    assert_true(world_begin(world, 1, 0, 99, 1));
    world_rest(world, 2 * SECOND_US);
    assert_int_equal(world->served, 101);
    world_free(world);
}

/* An operator takes a router for lost that has nothing at hand. The leader has not heard of that yet, and raises its purse:
 * what the ledger got then would be held for good, since nobody can release it again. */
static void test_raised_after_its_release(void **state)
{
    (void)state;
    const uint64_t limits[WORLD_BUDGETS] = {[0] = 100};
    struct world *world = world_new(1, limits);
    world_rest(world, 3 * SECOND_US);
    assert_true(world_begin(world, 0, 0, 10, 1));
    world_rest(world, 62 * SECOND_US); /* it gives the rest back */
    world_set_limit(world, 0, 100);    /* a command that the leader has, as its last one */
    world_release(world, 0);
    world_commit(world);
    world_commit(world);
    assert_true(world_begin(world, 0, 0, 50, 1));
    world_step_router(world, 0);
    assert_int_equal(world->messages_count, 1);
    world_deliver(world, 0, false);
    world_step_coordinator(world, world->leader);
    assert_int_equal(world->proposed_count, 1);
    world_commit(world);
    world_lose_ledger(world, 0);
    world_rest(world, 3 * SECOND_US);
    assert_true(world_begin(world, 1, 0, 90, 1));
    world_rest(world, 2 * SECOND_US);
    assert_int_equal(world->served, 100);
    world_free(world);
}

/* A router was taken for lost while it hung. It hears so and dies at once: its next process finds nothing to spend. */
static void test_killed_after_its_release(void **state)
{
    (void)state;
    const uint64_t limits[WORLD_BUDGETS] = {[4] = 100};
    const struct bytes owner = BYTES_LITERAL("tenant/b");
    struct world *world = world_new(1, limits);
    const uint64_t month = purse_window(PURSE_MONTH, world->hour);
    struct world_router *router = &world->routers[0];
    world_rest(world, 3 * SECOND_US);
    assert_true(world_begin(world, 0, 2, 10, 1));
    world_rest(world, 5 * SECOND_US);
    router->paused = true;
    world_release(world, 0);
    world_rest(world, SECOND_US);
    assert_int_equal(fsm_window(&world->truth, owner, PURSE_MONTH, month)->held, 10);
    assert_true(wallet_held(&router->wallet, "tenant/b", PURSE_MONTH, month) > 0);
    router->paused = false;
    world_step_router(world, 0);
    assert_int_equal(world->messages_count, 1);
    world_deliver(world, 0, false);
    world_step_coordinator(world, world->leader);
    assert_int_equal(world->messages_count, 1);
    world_deliver(world, 0, false);
    world_kill(world, 0);
    assert_int_equal(wallet_held(&router->wallet, "tenant/b", PURSE_MONTH, month), 0);
    assert_true(world_begin(world, 0, 2, 90, 1)); /* and gets another ledger */
    world_rest(world, SECOND_US);
    assert_int_equal(world->served, 100);
    world_free(world);
}

/* A router holds a part of a budget without end, and hangs for longer than the log remembers that after the budget has
 * gone. When both are back, it speaks first of what it has. */
static void test_back_after_its_purse_was_forgotten(void **state)
{
    (void)state;
    const uint64_t limits[WORLD_BUDGETS] = {[3] = 100};
    struct world *world = world_new(1, limits);
    world_rest(world, 3 * SECOND_US);
    assert_true(world_begin(world, 0, 1, 10, 1));
    world_rest(world, SECOND_US);
    world->routers[0].paused = true;
    const struct fsm_window *window = fsm_window(&world->truth, BYTES_LITERAL("key/222222222222"), PURSE_TOTAL, 0);
    assert_true(window != NULL && window->held > 10);
    world_remove_budget(world, 3);
    world_commit(world);
    world_turn(world, world->hour + 62 * 24);
    world_rest(world, SECOND_US);
    assert_null(fsm_window(&world->truth, BYTES_LITERAL("key/222222222222"), PURSE_TOTAL, 0));
    world_set_limit(world, 3, 100);
    world_commit(world);
    for (size_t i = 0; i < WORLD_ROUTERS; i++)
        world_show(world, i);
    world->routers[0].paused = false;
    world_rest(world, SECOND_US);
    assert_true(world_begin(world, 1, 1, 90, 1)); /* the sum is checked with each step */
    world_rest(world, 3 * SECOND_US);
    assert_int_equal(world->served, 100); /* router 0 has given back */
    world_free(world);
}

/* ---- restores ---------------------------------------------------------------------------------------------------- */

enum { MONTHLY = 2, DAILY = 0 }; /* customers: one has 100 a month, the other plenty a day */

static void show_all(struct world *world)
{
    for (size_t i = 0; i < WORLD_ROUTERS; i++)
        world_show(world, i);
}

/* How many of so many tokens a request at that router gets. */
static uint64_t serve(struct world *world, size_t router, size_t customer, uint64_t tokens)
{
    const uint64_t before = world->served;
    assert_true(world_begin(world, router, customer, tokens, 1));
    world_rest(world, 3 * SECOND_US);
    return world->served - before;
}

/* The log knows each router's ledger, and nobody holds anything; 96 of the month are left. */
static struct world *world_with_ledgers(void)
{
    const uint64_t limits[WORLD_BUDGETS] = {[0] = 1000, [4] = 100};
    struct world *world = world_new(1, limits);
    for (size_t i = 0; i < WORLD_ROUTERS; i++)
        assert_int_equal(serve(world, i, MONTHLY, 1), 1);
    world_rest(world, 62 * SECOND_US);
    return world;
}

static void restore(struct world *world)
{
    world_restore(world);
    show_all(world);
    world_rest(world, SECOND_US);
}

/* A router spends most of the budget after the backup, and is away at the restore. Nobody gets anything until it is back. */
static void test_restored_waits_for_everybody(void **state)
{
    (void)state;
    struct world *world = world_with_ledgers();
    world_back_up(world);
    assert_int_equal(serve(world, 0, MONTHLY, 90), 90);
    world->routers[0].paused = true;
    restore(world);
    assert_int_equal(serve(world, 1, MONTHLY, 50), 0);
    world->routers[0].paused = false;
    assert_int_equal(serve(world, 1, MONTHLY, 7), 0);
    assert_int_equal(serve(world, 1, MONTHLY, 6), 6);
    world_free(world);
}

/* The former log's last raise reaches its router when that has told the restored one that it holds nothing. */
static void test_restored_and_a_late_answer(void **state)
{
    (void)state;
    struct world *world = world_with_ledgers();
    world_back_up(world);
    assert_true(world_begin(world, 0, MONTHLY, 90, 1));
    world_step_router(world, 0);
    assert_int_equal(world->messages_count, 1);
    world_deliver(world, 0, false);
    world_step_coordinator(world, world->leader);
    world_commit(world);
    world_step_coordinator(world, world->leader);
    assert_true(world->messages_count == 1 && world->messages[0].is_answer);
    const struct world_message late = world->messages[--world->messages_count];
    world_restore(world);
    show_all(world);
    world->now_us += WALLET_ASK_US;
    world_step_router(world, 0);
    assert_int_equal(world->messages_count, 1);
    world_deliver(world, 0, false);
    world->messages[world->messages_count++] = late;
    world_deliver(world, 0, false);
    assert_true(world_begin(world, 1, MONTHLY, 90, 1));
    world_rest(world, 3 * SECOND_US);
    assert_int_equal(world->served, WORLD_ROUTERS + 90); /* one of the two */
    world_free(world);
}

/* A router spends after the backup, and loses its ledger. It asks with a new one, which can't say what the lost one held. */
static struct world *restore_without_a_ledger(void)
{
    struct world *world = world_with_ledgers();
    world_back_up(world);
    assert_int_equal(serve(world, 0, MONTHLY, 90), 90);
    world_lose_ledger(world, 0);
    restore(world);
    return world;
}

static void test_restored_and_a_new_ledger(void **state)
{
    (void)state;
    struct world *world = restore_without_a_ledger();
    assert_int_equal(serve(world, 0, MONTHLY, 50), 0);
    assert_true(world_begin(world, 1, MONTHLY, 50, 1));
    world_rest(world, SECOND_US);
    struct wallet_fault fault;
    assert_int_equal(wallet_why(&world->routers[1].wallet, &world->routers[1].requests[0].hold, &fault),
                     WALLET_LACKS_REPORTS);
    world_rest(world, 2 * SECOND_US);
    assert_int_equal(world->served, WORLD_ROUTERS + 90);
    world_release_awaited(world);
    assert_int_equal(serve(world, 0, MONTHLY, 50), 50); /* on the operator's word */
    world_free(world);
}

/* The next day the new ledger gets a purse of that day. So the next backup knows it, and it still does not speak for the lost
 * one, whose month goes on. */
static void test_restored_twice(void **state)
{
    (void)state;
    struct world *world = restore_without_a_ledger();
    const uint64_t month = purse_window(PURSE_MONTH, world->hour);
    world_turn(world, world->hour + 24);
    assert_int_equal(serve(world, 0, DAILY, 10), 10);
    assert_int_equal(purse_window(PURSE_MONTH, world->hour), month);
    world_back_up(world);
    restore(world);
    assert_int_equal(serve(world, 1, MONTHLY, 50), 0);
    assert_int_equal(world->truth.awaited_count, 1);
    world_free(world);
}

/* What one router held at the backup it has given back since, and another one has spent it. */
static void test_restored_with_a_ceiling_that_was_given_back(void **state)
{
    (void)state;
    struct world *world = world_with_ledgers();
    assert_int_equal(serve(world, 0, MONTHLY, 10), 10);
    assert_true(wallet_held(&world->routers[0].wallet, "tenant/b", PURSE_MONTH, world->windows[4]) > 6);
    world_back_up(world);
    assert_int_equal(serve(world, 1, MONTHLY, 80), 80);
    restore(world);
    assert_int_equal(serve(world, 0, MONTHLY, 7), 0);
    assert_int_equal(serve(world, 0, MONTHLY, 6), 6);
    world_free(world);
}

/* ---- without a leader --------------------------------------------------------------------------------------------- */

enum { FIRST = 50 };

/* Nobody has used the monthly budget yet. */
static struct world *world_with_shares(uint64_t limit, uint64_t grace)
{
    const uint64_t limits[WORLD_BUDGETS] = {[4] = limit};
    struct world *world = world_new(1, limits);
    world->first = FIRST;
    world->grace = grace;
    show_all(world);
    world_rest(world, 3 * SECOND_US);
    return world;
}

static void lose_quorum(struct world *world)
{
    world_depose(world, world->leader);
    world_rest(world, 2 * SECOND_US);
}

static void regain_quorum(struct world *world)
{
    world_elect(world, world->leader, 0);
    world_rest(world, 11 * SECOND_US);
}

/* Requests of 10 tokens at every router, until each has refused one. */
static uint64_t serve_all(struct world *world)
{
    const uint64_t before = world->served;
    for (uint64_t last = UINT64_MAX; last != world->served;) {
        last = world->served;
        for (size_t i = 0; i < WORLD_ROUTERS; i++)
            assert_true(world_begin(world, i, MONTHLY, 10, 1));
        world_rest(world, 5 * SECOND_US / 2);
    }
    return world->served - before;
}

static void test_an_idle_tenant_is_served_without_a_leader(void **state)
{
    (void)state;
    struct world *world = world_with_shares(100000, 0);
    const size_t entries = world->log_count;
    world_rest(world, 11 * 60 * SECOND_US);
    assert_int_equal(world->log_count, entries); /* standing shares cost the log nothing */
    lose_quorum(world);
    world_kill(world, 1);
    world->routers[2].wallet.ending = true; /* in order, while nobody would hear what it gives back */
    world_rest(world, SECOND_US);
    world_kill(world, 2);
    for (size_t i = 0; i < WORLD_ROUTERS; i++)
        assert_int_equal(serve(world, i, MONTHLY, 3 * FIRST), 3 * FIRST);
    world_free(world);
}

static void test_a_busy_tenant_is_served_for_ten_minutes(void **state)
{
    (void)state;
    struct world *world = world_with_shares(10000000, 0);
    for (size_t second = 0; second < 30 + 600; second++) {
        if (second == 30)
            world_depose(world, world->leader);
        assert_true(world_begin(world, 0, MONTHLY, 100, 1));
        world_rest(world, SECOND_US);
    }
    assert_int_equal(world->served, (30 + 600) * 100);
    regain_quorum(world);
    world_rest(world, 11 * 60 * SECOND_US); /* idle again, it keeps no more than the others */
    assert_int_equal(wallet_held(&world->routers[0].wallet, "tenant/b", PURSE_MONTH, world->windows[4]), 2 * 3 * FIRST);
    world_free(world);
}

static void test_standing_shares_go_back_when_money_is_short(void **state)
{
    (void)state;
    struct world *world = world_with_shares(1000, 0);
    world_rest(world, 7 * SECOND_US); /* no router speaks of them any more */
    assert_true(world_begin(world, 0, MONTHLY, 1000, 1));
    world_rest(world, SECOND_US);
    assert_int_equal(world->routers[0].requests[0].reserved + world->served, 1000);
    world_free(world);
    world = world_with_shares(1000, 0);
    world_set_limit(world, 4, 5);
    world_rest(world, SECOND_US / 2);
    lose_quorum(world);
    assert_int_equal(serve_all(world), 0);
    world_free(world);
}

static void test_grace_is_exceeded_by_no_number_of_outages(void **state)
{
    (void)state;
    struct world *world = world_with_shares(100, 200);
    assert_int_equal(serve_all(world), 100); /* none of it while a leader answers */
    lose_quorum(world);
    assert_int_equal(serve(world, 0, MONTHLY, 30), 30);
    world_kill(world, 0);
    show_all(world);
    assert_int_equal(serve_all(world), 170);
    regain_quorum(world);
    assert_int_equal(fsm_window(&world->truth, BYTES_LITERAL("tenant/b"), PURSE_MONTH, world->windows[4])->spent, 300);
    assert_int_equal(serve_all(world), 0);
    lose_quorum(world);
    assert_int_equal(serve_all(world), 0);
    world_free(world);
}

static void test_grace_that_the_budget_covers_is_there_again(void **state)
{
    (void)state;
    struct world *world = world_with_shares(100000, 200);
    for (size_t outage = 0; outage < 2; outage++) {
        lose_quorum(world);
        const uint64_t held = wallet_held(&world->routers[0].wallet, "tenant/b", PURSE_MONTH, world->windows[4]);
        assert_int_equal(serve(world, 0, MONTHLY, held + 51), 0);
        assert_int_equal(serve(world, 0, MONTHLY, held + 50), held + 50);
        world_rest(world, 20 * SECOND_US);
        regain_quorum(world);
    }
    world_free(world);
}

/* ---- rules taken out --------------------------------------------------------------------------------------------- */

static void search(void **state)
{
    (void)state;
    for (uint64_t seed = 1; seed <= FLAW_SEEDS_MAX; seed++)
        world_free(play(seed));
}

static void end_as_overspent(void)
{
    _exit(OVERSPENT);
}

/* In a process of its own. Any other failure does not count. */
static bool overspends(enum budget_flaw flaw, CMUnitTestFunction schedule)
{
    int status = 0;
    fflush(NULL);
    const pid_t child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        CHECK(setenv("CMOCKA_TEST_ABORT", "1", 1) == 0); /* or it would go on with the next test, here too */
        budget_flaw = flaw;
        world_overspent = end_as_overspent;
        schedule(NULL);
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    return WIFEXITED(status) && WEXITSTATUS(status) == OVERSPENT;
}

static void test_each_rule_is_missed(void **state)
{
    (void)state;
    assert_true(overspends(FLAW_LOG_TAKES_ANY_VERSION, search));
    assert_true(overspends(FLAW_ROUTER_TAKES_ANY_ANSWER, search));
    assert_true(overspends(FLAW_KILLED_ROUTER_FORGETS, search));
    assert_true(overspends(FLAW_SILENCE_FREES_PURSES, search));
    assert_true(overspends(FLAW_NO_RESTATING, test_restored_waits_for_everybody));
    assert_true(overspends(FLAW_FORMER_LOG_STILL_COUNTS, test_restored_and_a_late_answer));
    assert_true(overspends(FLAW_ANY_LEDGER_SPEAKS, test_restored_and_a_new_ledger));
    assert_true(overspends(FLAW_ANY_LEDGER_SPEAKS, test_restored_twice));
    assert_true(overspends(FLAW_LARGER_CEILING_WINS, test_restored_with_a_ceiling_that_was_given_back));
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_random),
                                       cmocka_unit_test(test_overtaken),
                                       cmocka_unit_test(test_raised_after_its_release),
                                       cmocka_unit_test(test_killed_after_its_release),
                                       cmocka_unit_test(test_back_after_its_purse_was_forgotten),
                                       cmocka_unit_test(test_restored_waits_for_everybody),
                                       cmocka_unit_test(test_restored_and_a_late_answer),
                                       cmocka_unit_test(test_restored_and_a_new_ledger),
                                       cmocka_unit_test(test_restored_twice),
                                       cmocka_unit_test(test_restored_with_a_ceiling_that_was_given_back),
                                       cmocka_unit_test(test_an_idle_tenant_is_served_without_a_leader),
                                       cmocka_unit_test(test_a_busy_tenant_is_served_for_ten_minutes),
                                       cmocka_unit_test(test_standing_shares_go_back_when_money_is_short),
                                       cmocka_unit_test(test_grace_is_exceeded_by_no_number_of_outages),
                                       cmocka_unit_test(test_grace_that_the_budget_covers_is_there_again),
                                       cmocka_unit_test(test_each_rule_is_missed)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
