/* Promises of the leader's side of budgets: whoever asks first is proposed at once, and never more than one command at a
 * time; what a request waits for comes whole, to the oldest first; nobody holds much more than the others; whoever is told
 * that a budget is exhausted is told the truth. */
#include <stdio.h>
#include <string.h>

#include "base/crypto.h"
#include "coordinator/accounting/purses.h"
#include "tests/unit/coordinator/commands.h"

enum { HOUR = 490008, LIMIT = 1000, MS = 1000, START_US = 1, LED_US = START_US + PURSES_SILENT_AFTER_US };

/* A leader with its log, which takes a command when the test says so. */
struct lead {
    struct fsm fsm;
    struct purses purses;
    struct buf command, frame;
    struct arena arena;
    uint64_t now_us;
};

static void lead_open(struct lead *lead)
{
    const uint8_t secret[32] = {1};
    const struct proto_cmd_hour hour = {.hour = HOUR};
    const struct proto_cmd_tenant_put tenant = {.tenant = {.name = BYTES_LITERAL("t"), .secret = bytes_of(secret, 32)}};
    const struct proto_cmd_budget_put budget = {.owner = BYTES_LITERAL("tenant/t"), .limit = LIMIT};
    start(&lead->fsm);
    assert_int_equal(apply(&lead->fsm, PROTO_CMD_HOUR, &hour), STATUS_OK);
    assert_int_equal(apply(&lead->fsm, PROTO_CMD_TENANT_PUT, &tenant), STATUS_OK);
    assert_int_equal(apply(&lead->fsm, PROTO_CMD_BUDGET_PUT, &budget), STATUS_OK);
    buf_init(&lead->command, 1 << 20);
    buf_init(&lead->frame, 1 << 20);
    arena_init(&lead->arena, 1 << 20);
    lead->purses = (struct purses){0};
    purses_lead(&lead->purses, true, START_US);
    lead->now_us = LED_US;
}

static void lead_close(struct lead *lead)
{
    purses_free(&lead->purses);
    fsm_free(&lead->fsm);
    buf_free(&lead->command);
    buf_free(&lead->frame);
    arena_free(&lead->arena);
}

/* Whether a command is proposed now; it stays under way. */
static bool propose(struct lead *lead)
{
    if (!lead->purses.under_way) {
        buf_clear(&lead->command);
    }
    return purses_step(&lead->purses, &lead->fsm, lead->now_us, &lead->command);
}

static void commit(struct lead *lead)
{
    assert_int_equal(apply_frame(&lead->fsm, buf_bytes(&lead->command)), STATUS_OK);
    purses_done(&lead->purses);
}

static void pass_ms(struct lead *lead, uint64_t ms)
{
    lead->now_us += ms * MS;
}

/* A router as it believes its purse to be. */
struct router {
    uint8_t id;
    struct purse purse;
    uint64_t wants, ahead;
    bool is_short, exhausted;
    uint64_t free;
    uint64_t heard; /* when it asked what the answer is for */
    uint64_t incarnation;
    bool is_closed;
};

static void ask(struct lead *lead, const struct router *router)
{
    const uint8_t id[16] = {router->id};
    struct proto_purse_wish wish = {.purse = {.owner = BYTES_LITERAL("tenant/t"),
                                              .window = HOUR / 24,
                                              .incarnation = router->purse.version.incarnation,
                                              .index = router->purse.version.index,
                                              .spent = router->purse.spent,
                                              .ceiling = router->purse.ceiling},
                                    .wants = router->wants,
                                    .ahead = router->ahead};
    const struct proto_purse_ask message = {.ledger = bytes_of(id, 16),
                                            .router = BYTES_LITERAL("r"),
                                            .wishes = &wish,
                                            .wishes_count = 1,
                                            .incarnation = router->incarnation,
                                            .sequence = lead->now_us};
    purses_take(&lead->purses, &message, 100 + router->id, lead->now_us);
}

/* The answer that is due goes to its router, which must be this one. False: none is due. */
static bool answer(struct lead *lead, struct router *router)
{
    uint64_t channel;
    struct error error;
    struct proto_message message;
    buf_clear(&lead->frame);
    if (!purses_answer(&lead->purses, &lead->fsm, &channel, &lead->frame)) {
        return false;
    }
    assert_int_equal(channel, 100 + router->id);
    assert_int_equal(proto_decode(buf_bytes(&lead->frame), &lead->arena, &message, &error), STATUS_OK);
    assert_int_equal(message.any.purse_answer.hour, HOUR);
    assert_int_equal(message.any.purse_answer.purses_count, 1);
    const struct proto_purse_state *state = &message.any.purse_answer.purses[0];
    const struct purse_version version = {state->purse.incarnation, state->purse.index};
    if (purse_version_is_newer(version, router->purse.version)) {
        router->purse.version = version;
        router->purse.ceiling = state->purse.ceiling;
    }
    router->is_short = state->is_short;
    router->exhausted = state->exhausted;
    router->free = state->free;
    router->is_closed = message.any.purse_answer.is_closed;
    router->heard = message.any.purse_answer.sequence;
    return true;
}

/* Asks, has it decided and committed, and hears the answer. */
static void settle(struct lead *lead, struct router *router)
{
    pass_ms(lead, 200);
    ask(lead, router);
    if (propose(lead)) {
        commit(lead);
    }
    assert_true(answer(lead, router));
}

/* ---- when -------------------------------------------------------------------------------------------------------- */

static void test_the_first_ask_is_proposed_at_once(void **state)
{
    (void)state;
    struct lead lead;
    struct router one = {.id = 1, .wants = 10}, two = {.id = 2, .wants = 20};
    lead_open(&lead);
    ask(&lead, &one);
    assert_true(propose(&lead));
    ask(&lead, &two);
    pass_ms(&lead, 500);
    ask(&lead, &one);             /* it is impatient; nobody has looked at this yet */
    assert_false(propose(&lead)); /* while one is under way */
    assert_false(answer(&lead, &one));
    commit(&lead);
    assert_true(answer(&lead, &one));
    assert_int_equal(one.purse.ceiling, 10);
    assert_int_equal(one.heard, LED_US);
    assert_true(propose(&lead));
    assert_true(answer(&lead, &one));
    assert_int_equal(one.heard, lead.now_us);
    commit(&lead);
    assert_true(answer(&lead, &two));
    assert_int_equal(two.purse.ceiling, 20);
    /* And not ten times a second more than once. */
    one.wants = 5;
    ask(&lead, &one);
    pass_ms(&lead, 99);
    assert_false(propose(&lead));
    pass_ms(&lead, 1);
    assert_true(propose(&lead));
    commit(&lead);
    assert_true(answer(&lead, &one));
    assert_int_equal(one.purse.ceiling, 15);
    lead_close(&lead);
}

static void test_where_nothing_changes_the_answer_comes_at_once(void **state)
{
    (void)state;
    struct lead lead;
    struct router one = {.id = 1, .wants = 10};
    lead_open(&lead);
    settle(&lead, &one);
    const struct router late = {.id = 1, .wants = 10}; /* the same ask once more: it gets what there is */
    struct router same = late;
    pass_ms(&lead, 100);
    ask(&lead, &late);
    assert_false(propose(&lead));
    assert_true(answer(&lead, &same));
    assert_int_equal(same.purse.ceiling, 10);
    /* What was spent goes along with the next command, or has one of its own after a second. */
    one.wants = 0;
    one.purse.spent = 4;
    ask(&lead, &one);
    assert_false(propose(&lead));
    assert_true(answer(&lead, &one));
    pass_ms(&lead, 1000);
    assert_true(propose(&lead));
    commit(&lead);
    assert_int_equal(FSM_AT(lead.fsm.windows, fsm_window, 0)->purses[0].purse.spent, 4);
    pass_ms(&lead, 1000);
    assert_false(propose(&lead));
    lead_close(&lead);
}

static void test_a_lost_command_is_tried_again(void **state)
{
    (void)state;
    struct lead lead;
    struct router one = {.id = 1, .wants = 10};
    lead_open(&lead);
    ask(&lead, &one);
    assert_true(propose(&lead));
    purses_done(&lead.purses);
    assert_true(answer(&lead, &one));
    assert_int_equal(one.purse.ceiling, 0);
    pass_ms(&lead, 100);
    assert_true(propose(&lead)); /* without another ask */
    commit(&lead);
    assert_true(answer(&lead, &one));
    assert_int_equal(one.purse.ceiling, 10);
    lead_close(&lead);
}

/* ---- who --------------------------------------------------------------------------------------------------------- */

static void test_the_oldest_want_comes_first_and_whole(void **state)
{
    (void)state;
    struct lead lead;
    struct router rich = {.id = 9, .wants = 900}, old = {.id = 2, .wants = 80}, young = {.id = 1, .wants = 40},
                  small = {.id = 3, .wants = 20};
    lead_open(&lead);
    settle(&lead, &rich);
    rich.wants = 0;
    ask(&lead, &old);
    pass_ms(&lead, 10);
    ask(&lead, &young);
    pass_ms(&lead, 10);
    ask(&lead, &small);
    pass_ms(&lead, 100);
    ask(&lead, &old); /* again: it has waited since then */
    assert_true(propose(&lead));
    commit(&lead);
    assert_true(answer(&lead, &young)); /* by id */
    assert_true(answer(&lead, &old));
    assert_true(answer(&lead, &small));
    assert_int_equal(old.purse.ceiling, 80);
    assert_int_equal(young.purse.ceiling, 0);
    assert_int_equal(small.purse.ceiling, 20);
    assert_false(young.exhausted);
    assert_false(young.is_short); /* the others want nothing more */
    assert_true(old.is_short);
    /* What another one gives back goes to whoever still waits, in the same command. */
    rich.purse.ceiling = 500;
    pass_ms(&lead, 100);
    ask(&lead, &rich);
    assert_true(propose(&lead));
    commit(&lead);
    assert_true(answer(&lead, &young));
    assert_int_equal(young.purse.ceiling, 40);
    lead_close(&lead);
}

static void test_what_lasts_for_a_while_is_dealt_out(void **state)
{
    (void)state;
    struct lead lead;
    struct router one = {.id = 1, .wants = 100, .ahead = 5000}, two = {.id = 2, .wants = 100, .ahead = 100};
    lead_open(&lead);
    ask(&lead, &one);
    ask(&lead, &two);
    assert_true(propose(&lead));
    commit(&lead);
    assert_true(answer(&lead, &one));
    assert_true(answer(&lead, &two));
    assert_int_equal(one.purse.ceiling, 100 + (LIMIT - 200) / 2 / 2);
    assert_int_equal(two.purse.ceiling, 100 + 100);
    /* Whoever has more than half of it left needs no command for the rest. */
    two.wants = 0;
    two.purse.spent = 90;
    two.ahead = 90;
    pass_ms(&lead, 100);
    ask(&lead, &two);
    assert_false(propose(&lead));
    two.purse.spent = 110;
    two.ahead = 110;
    pass_ms(&lead, 100);
    ask(&lead, &two);
    assert_true(propose(&lead));
    lead_close(&lead);
}

static void test_nothing_is_laid_by_while_somebody_waits(void **state)
{
    (void)state;
    struct lead lead;
    struct router rich = {.id = 9, .wants = 900}, waits = {.id = 1, .wants = 150},
                  other = {.id = 2, .wants = 10, .ahead = 100};
    lead_open(&lead);
    settle(&lead, &rich);
    settle(&lead, &waits);
    settle(&lead, &other);
    assert_int_equal(other.purse.ceiling, 10);
    lead_close(&lead);
}

/* The log would refuse them, ten times a second. */
static void test_who_gets_nothing_is_not_proposed(void **state)
{
    (void)state;
    struct lead lead;
    struct router one = {.id = 1, .wants = 10}, later = {.id = 2, .wants = 10, .incarnation = 9};
    const uint8_t id[16] = {1};
    const struct proto_cmd_ledger_release release = {.ledger = bytes_of(id, 16), .accepted = 10};
    lead_open(&lead);
    settle(&lead, &one);
    assert_false(one.is_closed);
    assert_int_equal(apply(&lead.fsm, PROTO_CMD_LEDGER_RELEASE, &release), STATUS_OK);
    settle(&lead, &one);
    assert_true(one.is_closed);
    assert_int_equal(one.purse.ceiling, 0);
    pass_ms(&lead, 200);
    ask(&lead, &one);
    assert_false(propose(&lead));
    assert_true(answer(&lead, &one));
    ask(&lead, &later); /* it has heard of a later life of the cluster than this one */
    assert_false(propose(&lead));
    lead_close(&lead);
}

/* Two routers that always want more of all budgets that there are, which no command has room for. */
static void test_too_many_wishes_take_turns(void **state)
{
    (void)state;
    enum { OWNERS = 2048, ROUTERS = 2 };
    struct lead lead;
    static char owners[OWNERS][16];
    static struct proto_purse_wish wishes[OWNERS];
    const uint8_t secret[32] = {1};
    lead_open(&lead);
    for (unsigned i = 0; i < OWNERS; i++) {
        snprintf(owners[i], sizeof(owners[i]), "tenant/%u", i);
        const struct proto_cmd_tenant_put tenant = {
            .tenant = {.name = bytes_of_text(owners[i] + 7), .secret = bytes_of(secret, 32)}};
        const struct proto_cmd_budget_put budget = {.owner = bytes_of_text(owners[i]), .limit = LIMIT};
        assert_int_equal(apply(&lead.fsm, PROTO_CMD_TENANT_PUT, &tenant), STATUS_OK);
        assert_int_equal(apply(&lead.fsm, PROTO_CMD_BUDGET_PUT, &budget), STATUS_OK);
    }
    for (unsigned round = 0; round < 4; round++) {
        for (unsigned router = 0; router < ROUTERS; router++) {
            const uint8_t id[16] = {(uint8_t)router};
            for (unsigned i = 0; i < OWNERS; i++) {
                const struct bytes owner = bytes_of_text(owners[i]);
                const struct fsm_window *window = fsm_window(&lead.fsm, owner, PURSE_DAY, HOUR / 24);
                const struct purse *purse = fsm_purse(window, bytes_of(id, 16));
                wishes[i] = (struct proto_purse_wish){.purse = {.owner = owner, .window = HOUR / 24}, .wants = 1};
                if (purse != NULL) {
                    wishes[i].purse = fsm_purse_told(window, purse);
                }
            }
            const struct proto_purse_ask message = {
                .ledger = bytes_of(id, 16), .router = BYTES_LITERAL("r"), .wishes = wishes, .wishes_count = OWNERS};
            purses_take(&lead.purses, &message, router, lead.now_us);
        }
        assert_true(propose(&lead));
        commit(&lead);
        pass_ms(&lead, 200);
    }
    assert_int_equal(lead.fsm.purses_count, OWNERS * ROUTERS);
    lead_close(&lead);
}

/* ---- when there is no more --------------------------------------------------------------------------------------- */

static void test_exhausted_is_said_when_nobody_can_give_back(void **state)
{
    (void)state;
    struct lead lead;
    struct router holder = {.id = 1, .wants = LIMIT}, poor = {.id = 2, .wants = 10};
    lead_open(&lead);
    ask(&lead, &holder);
    ask(&lead, &poor);
    assert_true(propose(&lead));
    assert_true(answer(&lead, &poor));
    assert_false(poor.exhausted); /* it has just been given away */
    commit(&lead);
    assert_true(answer(&lead, &holder));
    holder.wants = 0;
    settle(&lead, &holder);
    settle(&lead, &poor);
    assert_false(poor.exhausted); /* the other one may have some that it does not need */
    assert_int_equal(poor.free, 0);
    settle(&lead, &holder);
    assert_true(holder.is_short);
    holder.purse.spent = 990;
    holder.purse.ceiling = 995; /* five are reserved */
    settle(&lead, &holder);
    settle(&lead, &poor);
    assert_false(poor.exhausted);
    assert_int_equal(poor.free, 5);
    /* All spent: it is true at once, also where a little is left. */
    holder.purse.spent = 995;
    settle(&lead, &holder);
    settle(&lead, &poor);
    assert_true(poor.exhausted);
    assert_int_equal(poor.free, 5);
    pass_ms(&lead, 1000);
    settle(&lead, &poor); /* the log hears of it, as little as is left */
    assert_int_equal(FSM_AT(lead.fsm.windows, fsm_window, 0)->marks, PURSE_MARKS_ALL);
    poor.wants = 2;
    settle(&lead, &poor);
    assert_false(poor.exhausted);
    assert_int_equal(poor.purse.ceiling, 2);
    poor.wants = 4;
    settle(&lead, &poor);
    assert_true(poor.exhausted); /* whatever it holds itself */
    lead_close(&lead);
}

static void test_silent_holders_are_waited_for(void **state)
{
    (void)state;
    struct lead lead;
    struct router holder = {.id = 1, .wants = LIMIT}, poor = {.id = 2, .wants = 10};
    lead_open(&lead);
    settle(&lead, &holder);
    pass_ms(&lead, 1700);
    settle(&lead, &poor);
    assert_false(poor.exhausted);
    settle(&lead, &poor);
    assert_true(poor.exhausted);
    /* Neither after it stood still … */
    settle(&lead, &holder);
    pass_ms(&lead, 5000);
    purses_slept(&lead.purses, 5000 * MS, lead.now_us);
    settle(&lead, &poor);
    assert_false(poor.exhausted);
    pass_ms(&lead, 2000);
    settle(&lead, &poor);
    assert_true(poor.exhausted);
    /* … nor as a new leader has it heard anybody. */
    purses_lead(&lead.purses, true, lead.now_us);
    settle(&lead, &poor);
    assert_false(poor.exhausted);
    pass_ms(&lead, 2000);
    settle(&lead, &poor);
    assert_true(poor.exhausted);
    lead_close(&lead);
}

static void test_a_lower_limit_asks_all_back(void **state)
{
    (void)state;
    struct lead lead;
    struct router one = {.id = 1, .wants = 500};
    lead_open(&lead);
    settle(&lead, &one);
    const struct proto_cmd_budget_put lower = {.owner = BYTES_LITERAL("tenant/t"), .limit = 400};
    assert_int_equal(apply(&lead.fsm, PROTO_CMD_BUDGET_PUT, &lower), STATUS_OK);
    one.wants = 0;
    settle(&lead, &one);
    assert_true(one.is_short);
    one.purse.ceiling = 300;
    settle(&lead, &one);
    assert_false(one.is_short);
    assert_int_equal(one.free, 100);
    lead_close(&lead);
}

static void test_a_limit_falls_just_as_a_purse_goes_to_sleep(void **state)
{
    (void)state;
    struct lead lead;
    struct router one = {.id = 1, .ahead = 400};
    lead_open(&lead);
    settle(&lead, &one);
    const struct proto_cmd_budget_put lower = {.owner = BYTES_LITERAL("tenant/t"), .limit = 10};
    assert_int_equal(apply(&lead.fsm, PROTO_CMD_BUDGET_PUT, &lower), STATUS_OK);
    pass_ms(&lead, 200);
    assert_false(propose(&lead));
    const uint8_t id[16] = {one.id};
    purses_take(&lead.purses, &(struct proto_purse_ask){.ledger = bytes_of(id, 16), .sequence = lead.now_us},
                100 + one.id, lead.now_us);
    assert_false(propose(&lead));
    assert_true(answer(&lead, &one));
    assert_true(one.is_short);
    lead_close(&lead);
}

/* ---- operators --------------------------------------------------------------------------------------------------- */

static void test_operators_see_who_holds_what(void **state)
{
    (void)state;
    struct lead lead;
    struct error error;
    struct proto_message message;
    struct router one = {.id = 1, .wants = 500};
    const struct proto_budgets_ask all = {.request = 3}, others = {.owner = BYTES_LITERAL("tenant/u")};
    lead_open(&lead);
    settle(&lead, &one);
    one.purse.spent = 20;
    one.wants = 1;
    settle(&lead, &one);
    pass_ms(&lead, 3000);
    buf_clear(&lead.frame);
    assert_int_equal(purses_report(&lead.purses, &lead.fsm, &all, lead.now_us, &lead.frame, &error), STATUS_OK);
    assert_int_equal(proto_decode(buf_bytes(&lead.frame), &lead.arena, &message, &error), STATUS_OK);
    assert_int_equal(message.any.budgets.request, 3);
    assert_int_equal(message.any.budgets.budgets_count, 1);
    const struct proto_budget_report *budget = &message.any.budgets.budgets[0];
    assert_true(bytes_equal(budget->owner, BYTES_LITERAL("tenant/t")));
    assert_int_equal(budget->limit, LIMIT);
    assert_int_equal(budget->spent, 20);
    assert_int_equal(budget->held, 481);
    assert_int_equal(budget->purses_count, 1);
    assert_true(bytes_equal(budget->purses[0].router, BYTES_LITERAL("r")));
    assert_int_equal(budget->purses[0].silent_ms, 3000);
    buf_clear(&lead.frame);
    assert_int_equal(purses_report(&lead.purses, &lead.fsm, &others, lead.now_us, &lead.frame, &error), STATUS_OK);
    assert_int_equal(proto_decode(buf_bytes(&lead.frame), &lead.arena, &message, &error), STATUS_OK);
    assert_int_equal(message.any.budgets.budgets_count, 0);
    purses_lead(&lead.purses, true, lead.now_us); /* a new leader takes nobody for lost at once */
    pass_ms(&lead, 500);
    buf_clear(&lead.frame);
    assert_int_equal(purses_report(&lead.purses, &lead.fsm, &all, lead.now_us, &lead.frame, &error), STATUS_OK);
    assert_int_equal(proto_decode(buf_bytes(&lead.frame), &lead.arena, &message, &error), STATUS_OK);
    assert_int_equal(message.any.budgets.budgets[0].purses[0].silent_ms, 500);
    lead_close(&lead);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_first_ask_is_proposed_at_once),
        cmocka_unit_test(test_where_nothing_changes_the_answer_comes_at_once),
        cmocka_unit_test(test_a_lost_command_is_tried_again),
        cmocka_unit_test(test_the_oldest_want_comes_first_and_whole),
        cmocka_unit_test(test_what_lasts_for_a_while_is_dealt_out),
        cmocka_unit_test(test_nothing_is_laid_by_while_somebody_waits),
        cmocka_unit_test(test_who_gets_nothing_is_not_proposed),
        cmocka_unit_test(test_too_many_wishes_take_turns),
        cmocka_unit_test(test_exhausted_is_said_when_nobody_can_give_back),
        cmocka_unit_test(test_silent_holders_are_waited_for),
        cmocka_unit_test(test_a_lower_limit_asks_all_back),
        cmocka_unit_test(test_a_limit_falls_just_as_a_purse_goes_to_sleep),
        cmocka_unit_test(test_operators_see_who_holds_what),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
