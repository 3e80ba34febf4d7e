/* Promises of budgets in the state machine: what purses hold together is never more than the limit; what was spent in a
 * window is found again; routers hear which budgets there are, and nothing of amounts; a lost ledger's money comes back
 * by an operator's word alone. */
#include <string.h>

#include "base/crypto.h"
#include "base/rng.h"
#include "tests/support/seeds.h"
#include "tests/unit/coordinator/commands.h"

enum { HOUR = 490008, DAY_H = 24, INCARNATION = 7 }; /* the first hour of a day, and some days before a month ends */

static const struct bytes TEAM = BYTES_LITERAL("tenant/team");

static enum status tell_hour(struct fsm *fsm, uint64_t hour)
{
    const struct proto_cmd_hour command = {.hour = hour};
    return apply(fsm, PROTO_CMD_HOUR, &command);
}

static enum status put_tenant(struct fsm *fsm, const char *name)
{
    const uint8_t secret[32] = {1};
    const struct proto_cmd_tenant_put command = {
        .tenant = {.name = bytes_of_text(name), .secret = bytes_of(secret, 32)}};
    return apply(fsm, PROTO_CMD_TENANT_PUT, &command);
}

static enum status put_key(struct fsm *fsm, uint8_t first)
{
    const uint8_t hash[32] = {first};
    const struct proto_cmd_key_put command = {.key = {.hash = bytes_of(hash, 32), .tenant = BYTES_LITERAL("team")}};
    return apply(fsm, PROTO_CMD_KEY_PUT, &command);
}

static enum status put_budget(struct fsm *fsm, const char *owner, enum purse_kind kind, uint64_t limit)
{
    const struct proto_cmd_budget_put command = {.owner = bytes_of_text(owner), .kind = kind, .limit = limit};
    return apply(fsm, PROTO_CMD_BUDGET_PUT, &command);
}

static enum status remove_budget(struct fsm *fsm, const char *owner, enum purse_kind kind)
{
    const struct proto_cmd_budget_remove command = {.owner = bytes_of_text(owner), .kind = kind};
    return apply(fsm, PROTO_CMD_BUDGET_REMOVE, &command);
}

static void start_with_team(struct fsm *fsm)
{
    struct proto_view_coordinator one = {.name = BYTES_LITERAL("c1"), .raft_id = 1};
    const struct proto_cmd_cluster cluster = {
        .incarnation = INCARNATION, .coordinators = &one, .coordinators_count = 1};
    start(fsm);
    assert_int_equal(apply(fsm, PROTO_CMD_CLUSTER, &cluster), STATUS_OK);
    assert_int_equal(tell_hour(fsm, HOUR), STATUS_OK);
    assert_int_equal(put_tenant(fsm, "team"), STATUS_OK);
}

/* What ledger `id` says of its purse of the team's money; its window is that of `hour`. */
struct said {
    uint8_t id;
    enum purse_kind kind;
    uint64_t hour, index, spent, ceiling, raise_to, incarnation;
    bool is_new; /* it has not heard of any incarnation */
};

static enum status say(struct fsm *fsm, struct said said)
{
    const uint8_t id[16] = {said.id};
    struct proto_purse_row row = {.ledger = bytes_of(id, 16),
                                  .router = BYTES_LITERAL("r1"),
                                  .purse = {.owner = TEAM,
                                            .kind = said.kind,
                                            .window = purse_window(said.kind, said.hour != 0 ? said.hour : fsm->hour),
                                            .incarnation = said.is_new ? 0 : INCARNATION,
                                            .index = said.index,
                                            .spent = said.spent,
                                            .ceiling = said.ceiling},
                                  .raise_to = said.raise_to};
    const struct proto_cmd_purses command = {
        .incarnation = said.incarnation != 0 ? said.incarnation : INCARNATION, .rows = &row, .rows_count = 1};
    return apply(fsm, PROTO_CMD_PURSES, &command);
}

static const struct fsm_window *window_at(const struct fsm *fsm, enum purse_kind kind, uint64_t hour)
{
    return fsm_window(fsm, TEAM, kind, purse_window(kind, hour));
}

static struct purse purse_at(const struct fsm *fsm, enum purse_kind kind, uint64_t hour, uint8_t ledger)
{
    const uint8_t id[16] = {ledger};
    const struct purse *purse = fsm_purse(window_at(fsm, kind, hour), bytes_of(id, 16));
    return purse != NULL ? *purse : (struct purse){0};
}

static void check_same_after_restore(const struct fsm *fsm)
{
    struct buf snapshot;
    struct error error;
    struct fsm same;
    uint8_t hashes[2][32];
    buf_init(&snapshot, 64 << 20);
    fsm_init(&same);
    assert_int_equal(fsm_snapshot(fsm, &snapshot, &error), STATUS_OK);
    assert_int_equal(fsm_restore(&same, buf_bytes(&snapshot), &error), STATUS_OK);
    fsm_hash(fsm, hashes[0]);
    fsm_hash(&same, hashes[1]);
    assert_memory_equal(hashes[0], hashes[1], 32);
    assert_int_equal(same.purses_count, fsm->purses_count);
    for (size_t i = 0; i < fsm->windows.count; i++) {
        assert_int_equal(FSM_AT(same.windows, fsm_window, i)->held, FSM_AT(fsm->windows, fsm_window, i)->held);
    }
    for (size_t i = 0; i < fsm->ledgers.count; i++) {
        assert_int_equal(FSM_AT(same.ledgers, fsm_ledger, i)->purses, FSM_AT(fsm->ledgers, fsm_ledger, i)->purses);
    }
    buf_free(&snapshot);
    fsm_free(&same);
}

/* ---- budgets ----------------------------------------------------------------------------------------------------- */

static void test_routers_hear_which_budgets_there_are(void **state)
{
    (void)state;
    struct fsm fsm;
    start_with_team(&fsm);
    assert_int_equal(put_budget(&fsm, "tenant/other", PURSE_DAY, 5), STATUS_NOT_FOUND);
    assert_int_equal(put_budget(&fsm, "team", PURSE_DAY, 5), STATUS_NOT_FOUND);
    assert_int_equal(put_budget(&fsm, "key/010000000000", PURSE_DAY, 5), STATUS_NOT_FOUND);
    assert_int_equal(put_budget(&fsm, "tenant/team", PURSE_DAY, 5), STATUS_OK);
    assert_int_equal(put_budget(&fsm, "tenant/team", PURSE_TOTAL_TOKENS, 5), STATUS_OK);
    assert_int_equal(fsm.view_index, fsm.index);
    assert_int_equal(fsm_tenant(&fsm, "team")->spec->budgets, 1 << PURSE_DAY | 1 << PURSE_TOTAL_TOKENS);
    assert_int_equal(put_budget(&fsm, "tenant/team", PURSE_DAY, 6), STATUS_OK);
    assert_true(fsm.view_index < fsm.index); /* of amounts they hear nothing */
    assert_int_equal(put_key(&fsm, 1), STATUS_OK);
    assert_int_equal(put_budget(&fsm, "key/010000000000", PURSE_MONTH, 5), STATUS_OK);
    const uint8_t hash[32] = {2};
    const struct proto_cmd_key_rotate rotate = {
        .id = BYTES_LITERAL("010000000000"), .hash = bytes_of(hash, 32), .overlap_end_s = 1};
    assert_int_equal(apply(&fsm, PROTO_CMD_KEY_ROTATE, &rotate), STATUS_OK);
    assert_int_equal(key_at(&fsm, 0)->budgets, 1 << PURSE_MONTH);
    assert_int_equal(key_at(&fsm, 1)->budgets, 1 << PURSE_MONTH); /* both hashes are the key */
    check_same_after_restore(&fsm);
    assert_int_equal(remove_budget(&fsm, "tenant/team", PURSE_DAY), STATUS_OK);
    assert_int_equal(fsm.view_index, fsm.index);
    assert_int_equal(fsm_tenant(&fsm, "team")->spec->budgets, 1 << PURSE_TOTAL_TOKENS);
    assert_int_equal(remove_budget(&fsm, "tenant/team", PURSE_DAY), STATUS_NOT_FOUND);
    const struct proto_cmd_key_remove one = {.hash = bytes_of(hash, 32)};
    assert_int_equal(apply(&fsm, PROTO_CMD_KEY_REMOVE, &one), STATUS_OK);
    assert_int_equal(fsm.budgets.count, 2); /* the key is still there */
    const struct proto_cmd_tenant_remove team = {.name = BYTES_LITERAL("team")};
    assert_int_equal(apply(&fsm, PROTO_CMD_TENANT_REMOVE, &team), STATUS_OK);
    assert_int_equal(fsm.budgets.count, 0);
    fsm_free(&fsm);
}

/* ---- purses ------------------------------------------------------------------------------------------------------ */

static void test_ledgers_hold_no_more_than_there_is(void **state)
{
    (void)state;
    struct fsm fsm;
    start_with_team(&fsm);
    assert_int_equal(put_budget(&fsm, "tenant/team", PURSE_DAY, 100), STATUS_OK);
    assert_int_equal(say(&fsm, (struct said){.id = 1, .raise_to = 60, .is_new = true}), STATUS_OK);
    assert_int_equal(purse_at(&fsm, PURSE_DAY, HOUR, 1).ceiling, 60);
    assert_int_equal(purse_at(&fsm, PURSE_DAY, HOUR, 1).version.index, fsm.index);
    assert_int_equal(purse_at(&fsm, PURSE_DAY, HOUR, 1).version.incarnation, INCARNATION);
    assert_int_equal(say(&fsm, (struct said){.id = 2, .raise_to = 41}), STATUS_OK);
    assert_int_equal(fsm.purses_count, 1); /* whoever has nothing needs no purse */
    assert_int_equal(say(&fsm, (struct said){.id = 2, .raise_to = 40}), STATUS_OK);
    assert_int_equal(window_at(&fsm, PURSE_DAY, HOUR)->held, 100);
    assert_true(fsm.view_index < fsm.index);
    /* The first one again, as it was sent before: nothing. */
    const uint64_t index = purse_at(&fsm, PURSE_DAY, HOUR, 1).version.index;
    assert_int_equal(say(&fsm, (struct said){.id = 1, .raise_to = 60}), STATUS_OK);
    assert_int_equal(say(&fsm, (struct said){.id = 1}), STATUS_OK);
    assert_int_equal(purse_at(&fsm, PURSE_DAY, HOUR, 1).version.index, index);
    /* Given back by whoever has seen it, and had by the other. */
    assert_int_equal(say(&fsm, (struct said){.id = 1, .index = index, .spent = 5, .ceiling = 10}), STATUS_OK);
    assert_int_equal(window_at(&fsm, PURSE_DAY, HOUR)->held, 50);
    check_same_after_restore(&fsm);
    fsm_free(&fsm);
}

static void test_other_incarnations_only_tell_what_is_spent(void **state)
{
    (void)state;
    struct fsm fsm;
    start_with_team(&fsm);
    assert_int_equal(put_budget(&fsm, "tenant/team", PURSE_DAY, 100), STATUS_OK);
    struct said said = {.id = 1, .raise_to = 60, .incarnation = INCARNATION + 1};
    assert_int_equal(say(&fsm, said), STATUS_OK);
    assert_int_equal(fsm.purses_count, 0);
    assert_int_equal(say(&fsm, (struct said){.id = 1, .raise_to = 60}), STATUS_OK);
    said = (struct said){.id = 1, .index = fsm.index, .spent = 7, .ceiling = 8, .incarnation = INCARNATION + 1};
    assert_int_equal(say(&fsm, said), STATUS_OK);
    assert_int_equal(purse_at(&fsm, PURSE_DAY, HOUR, 1).spent, 7);
    assert_int_equal(purse_at(&fsm, PURSE_DAY, HOUR, 1).ceiling, 60);
    fsm_free(&fsm);
}

static void test_a_window_stays_until_the_next_has_ended(void **state)
{
    (void)state;
    struct fsm fsm;
    start_with_team(&fsm);
    assert_int_equal(put_budget(&fsm, "tenant/team", PURSE_DAY, 100), STATUS_OK);
    assert_int_equal(say(&fsm, (struct said){.id = 1, .raise_to = 60}), STATUS_OK);
    const uint64_t index = fsm.index;
    assert_int_equal(say(&fsm, (struct said){.id = 1, .hour = HOUR + DAY_H, .raise_to = 60}), STATUS_OK);
    assert_int_equal(fsm.purses_count, 1); /* tomorrow is not yet */
    /* The budget goes, and is set again: what was spent is still spent. */
    assert_int_equal(remove_budget(&fsm, "tenant/team", PURSE_DAY), STATUS_OK);
    assert_int_equal(say(&fsm, (struct said){.id = 2, .raise_to = 1}), STATUS_OK);
    assert_int_equal(say(&fsm, (struct said){.id = 1, .index = index, .spent = 50, .ceiling = 60}), STATUS_OK);
    assert_int_equal(put_budget(&fsm, "tenant/team", PURSE_DAY, 100), STATUS_OK);
    assert_int_equal(say(&fsm, (struct said){.id = 2, .raise_to = 41}), STATUS_OK);
    assert_int_equal(fsm.purses_count, 1);
    /* The next day has money of its own, and yesterday's is told until it is over. */
    assert_int_equal(tell_hour(&fsm, HOUR + DAY_H), STATUS_OK);
    assert_int_equal(say(&fsm, (struct said){.id = 2, .raise_to = 100}), STATUS_OK);
    assert_int_equal(purse_at(&fsm, PURSE_DAY, HOUR + DAY_H, 2).ceiling, 100);
    const struct said late = {.id = 1, .hour = HOUR, .index = index, .spent = 55, .ceiling = 60};
    assert_int_equal(say(&fsm, late), STATUS_OK);
    assert_int_equal(purse_at(&fsm, PURSE_DAY, HOUR, 1).spent, 55);
    check_same_after_restore(&fsm);
    assert_int_equal(tell_hour(&fsm, HOUR + 2 * DAY_H), STATUS_OK);
    assert_int_equal(fsm.windows.count, 1);
    assert_int_equal(say(&fsm, late), STATUS_OK); /* or it would be there for good */
    assert_int_equal(fsm.purses_count, 1);
    fsm_free(&fsm);
}

static void test_what_is_altogether_leaves_after_its_budget(void **state)
{
    (void)state;
    struct fsm fsm;
    start_with_team(&fsm);
    assert_int_equal(put_budget(&fsm, "tenant/team", PURSE_TOTAL, 100), STATUS_OK);
    assert_int_equal(say(&fsm, (struct said){.id = 1, .kind = PURSE_TOTAL, .raise_to = 60}), STATUS_OK);
    assert_int_equal(tell_hour(&fsm, HOUR + 1000 * DAY_H), STATUS_OK);
    assert_int_equal(fsm.purses_count, 1);
    const struct proto_cmd_tenant_remove team = {.name = BYTES_LITERAL("team")};
    assert_int_equal(apply(&fsm, PROTO_CMD_TENANT_REMOVE, &team), STATUS_OK);
    assert_int_equal(tell_hour(&fsm, HOUR + 1030 * DAY_H), STATUS_OK);
    assert_int_equal(fsm.purses_count, 1);
    check_same_after_restore(&fsm);
    assert_int_equal(put_tenant(&fsm, "team"), STATUS_OK);
    assert_int_equal(put_budget(&fsm, "tenant/team", PURSE_TOTAL, 100), STATUS_OK);
    assert_int_equal(tell_hour(&fsm, HOUR + 1100 * DAY_H), STATUS_OK);
    assert_int_equal(fsm.purses_count, 1); /* it has a budget again */
    assert_int_equal(remove_budget(&fsm, "tenant/team", PURSE_TOTAL), STATUS_OK);
    assert_int_equal(tell_hour(&fsm, HOUR + 1162 * DAY_H), STATUS_OK);
    assert_int_equal(fsm.purses_count, 0);
    assert_int_equal(say(&fsm, (struct said){.id = 1, .kind = PURSE_TOTAL, .spent = 9, .ceiling = 60}), STATUS_OK);
    assert_int_equal(fsm.purses_count, 0);
    fsm_free(&fsm);
}

static void test_a_full_table_refuses_by_name(void **state)
{
    (void)state;
    struct fsm fsm;
    start_with_team(&fsm);
    assert_int_equal(put_budget(&fsm, "tenant/team", PURSE_DAY, 100), STATUS_OK);
    assert_int_equal(say(&fsm, (struct said){.id = 1, .raise_to = 1}), STATUS_OK);
    const size_t count = fsm.purses_count;
    fsm.purses_count = FSM_PURSES_MAX;
    assert_int_equal(say(&fsm, (struct said){.id = 2, .raise_to = 1}), STATUS_LIMIT);
    assert_int_equal(say(&fsm, (struct said){.id = 1, .index = fsm.index - 1, .ceiling = 1, .raise_to = 2}), STATUS_OK);
    assert_int_equal(purse_at(&fsm, PURSE_DAY, HOUR, 1).ceiling, 2); /* whoever has one goes on */
    fsm.purses_count = count;
    fsm_free(&fsm);
}

/* ---- lost ledgers ------------------------------------------------------------------------------------------------ */

static void test_a_released_ledger_gets_nothing_any_more(void **state)
{
    (void)state;
    struct fsm fsm;
    const uint8_t id[16] = {1};
    struct proto_cmd_ledger_release release = {.ledger = bytes_of(id, 16), .accepted = 39};
    start_with_team(&fsm);
    assert_int_equal(apply(&fsm, PROTO_CMD_LEDGER_RELEASE, &release), STATUS_NOT_FOUND);
    assert_int_equal(put_budget(&fsm, "tenant/team", PURSE_DAY, 100), STATUS_OK);
    assert_int_equal(put_budget(&fsm, "tenant/team", PURSE_DAY_TOKENS, 1000), STATUS_OK);
    assert_int_equal(say(&fsm, (struct said){.id = 1, .kind = PURSE_DAY_TOKENS, .raise_to = 500}), STATUS_OK);
    assert_int_equal(say(&fsm, (struct said){.id = 1, .raise_to = 60}), STATUS_OK);
    const uint64_t index = fsm.index;
    assert_int_equal(say(&fsm, (struct said){.id = 1, .index = index, .spent = 20, .ceiling = 60}), STATUS_OK);
    assert_int_equal(apply(&fsm, PROTO_CMD_LEDGER_RELEASE, &release), STATUS_CONFLICT);
    assert_int_equal(window_at(&fsm, PURSE_DAY, HOUR)->held, 60);
    release.accepted = 40;
    assert_int_equal(apply(&fsm, PROTO_CMD_LEDGER_RELEASE, &release), STATUS_OK);
    assert_int_equal(window_at(&fsm, PURSE_DAY, HOUR)->held, 20);
    assert_int_equal(window_at(&fsm, PURSE_DAY_TOKENS, HOUR)->held, 0);
    const struct purse purse = purse_at(&fsm, PURSE_DAY, HOUR, 1);
    assert_int_equal(purse.version.index, fsm.index); /* so that its router takes it, should it be there */
    assert_int_equal(apply(&fsm, PROTO_CMD_LEDGER_RELEASE, &release), STATUS_EXISTS);
    check_same_after_restore(&fsm);
    /* It is there: what it spent counts, and it gets no more, also tomorrow. */
    assert_int_equal(say(&fsm, (struct said){.id = 1, .index = index, .spent = 30, .ceiling = 60}), STATUS_OK);
    assert_int_equal(window_at(&fsm, PURSE_DAY, HOUR)->held, 30);
    const struct said more = {.id = 1, .index = fsm.index, .spent = 30, .ceiling = 30, .raise_to = 31};
    assert_int_equal(say(&fsm, more), STATUS_OK);
    assert_int_equal(window_at(&fsm, PURSE_DAY, HOUR)->held, 30);
    assert_int_equal(tell_hour(&fsm, HOUR + DAY_H), STATUS_OK);
    assert_int_equal(say(&fsm, (struct said){.id = 1, .raise_to = 1}), STATUS_OK);
    assert_null(window_at(&fsm, PURSE_DAY, HOUR + DAY_H));
    fsm_free(&fsm);
}

/* ---- all together ------------------------------------------------------------------------------------------------ */

/* Whatever is said, in whatever order: the sum is that of the purses, and only what was spent can bring it above the
 * limit. */
static void test_random_rows_keep_the_sum(void **state)
{
    (void)state;
    enum { LIMIT = 1000, LEDGERS = 5, STEPS = 400 };
    FOR_EACH_SEED (seed, 1, 30) {
        struct rng rng;
        struct fsm fsm;
        rng_init(&rng, seed);
        start_with_team(&fsm);
        assert_int_equal(put_budget(&fsm, "tenant/team", PURSE_DAY, LIMIT), STATUS_OK);
        for (unsigned step = 0; step < STEPS; step++) {
            const uint8_t id = (uint8_t)rng_below(&rng, LEDGERS);
            const struct purse purse = purse_at(&fsm, PURSE_DAY, HOUR, id);
            const uint64_t ceiling = purse.ceiling - rng_below(&rng, purse.ceiling / 2 + 1);
            const struct said said = {.id = id,
                                      .index = purse.version.index - rng_below(&rng, 2),
                                      .spent = rng_below(&rng, ceiling + 1),
                                      .ceiling = ceiling,
                                      .raise_to = rng_below(&rng, LIMIT)};
            assert_int_equal(say(&fsm, said), STATUS_OK);
            const struct fsm_window *window = window_at(&fsm, PURSE_DAY, HOUR);
            uint64_t held = 0;
            for (size_t i = 0; window != NULL && i < window->purses_count; i++) {
                held += window->purses[i].purse.ceiling;
                assert_true(window->purses[i].purse.spent <= window->purses[i].purse.ceiling);
            }
            assert_true(held <= LIMIT);
            assert_int_equal(window != NULL ? window->held : 0, held);
        }
        check_same_after_restore(&fsm);
        fsm_free(&fsm);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_routers_hear_which_budgets_there_are),
        cmocka_unit_test(test_ledgers_hold_no_more_than_there_is),
        cmocka_unit_test(test_other_incarnations_only_tell_what_is_spent),
        cmocka_unit_test(test_a_window_stays_until_the_next_has_ended),
        cmocka_unit_test(test_what_is_altogether_leaves_after_its_budget),
        cmocka_unit_test(test_a_full_table_refuses_by_name),
        cmocka_unit_test(test_a_released_ledger_gets_nothing_any_more),
        cmocka_unit_test(test_random_rows_keep_the_sum),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
