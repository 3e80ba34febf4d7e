/* No table of the replicated state fills with what has come and gone, and budgets and bills stay exact. The tests use small
 * maximums and short years; with SHOAL_FULL_YEARS set, the three years have their real size. */
#include <stdlib.h>

#include "base/format.h"
#include "tests/unit/coordinator/ageing.h"
#include "tests/unit/coordinator/commands.h"

enum { HOUR = 497000, SMALL = 5, LEAKED = 1 << 30 };

struct pace {
    size_t days;                      /* of a year */
    size_t nodes, routers, rotations; /* of a day */
    size_t keys, standing, scale_down;
};

static const struct pace full = {365, 150, 20, 300, 2000, 25, 0};
static const struct pace small = {70, 8, 4, 30, 50, 40, SMALL};

static struct ageing *open_site(const struct pace *pace, unsigned level)
{
    static struct ageing site;
    struct proto_view_coordinator coordinator = {.name = BYTES_LITERAL("c1"), .raft_id = 1};
    site = (struct ageing){
        .keys = pace->keys, .standing = pace->standing, .fsm.scale_down = pace->scale_down, .audits = pace == &full};
    AGEING_DO(&site, LEVEL, level, .level = level);
    AGEING_DO(&site, CLUSTER, cluster, .incarnation = 7, .coordinators = &coordinator, .coordinators_count = 1);
    AGEING_DO(&site, HOUR, hour, .hour = HOUR);
    AGEING_DO(&site, MEMBER_PUT, member_put,
              .member = {.role = PROTO_MEMBER_ROUTER, .name = BYTES_LITERAL("r1"), .key = ageing_secret(0)});
    ageing_open(&site);
    return &site;
}

/* Goes on from a snapshot, and returns its size. */
static size_t restart(struct ageing *site)
{
    struct buf snapshot;
    uint8_t hashes[2][32];
    const size_t scale_down = site->fsm.scale_down;
    buf_init(&snapshot, FSM_SNAPSHOT_BYTES_MAX);
    fsm_hash(&site->fsm, hashes[0]);
    assert_int_equal(fsm_snapshot(&site->fsm, &snapshot, NULL), STATUS_OK);
    assert_int_equal(fsm_restore(&site->fsm, buf_bytes(&snapshot), NULL), STATUS_OK);
    fsm_hash(&site->fsm, hashes[1]);
    assert_memory_equal(hashes[0], hashes[1], 32);
    site->fsm.scale_down = scale_down;
    const size_t bytes = snapshot.length;
    buf_free(&snapshot);
    return bytes;
}

static void check_full_tables(const struct ageing *site, const char *expected)
{
    struct proto_table_fill tables[FSM_FILLS_MAX];
    struct buf names;
    buf_init(&names, 1024);
    for (size_t i = 0, count = fsm_fills(&site->fsm, tables); i < count; i++) {
        if (tables[i].used * 100 >= tables[i].capacity * FSM_FILL_WARNS_PERCENT) {
            buf_printf(&names, "%s ", (const char *)tables[i].name.data);
        }
    }
    assert_string_equal(buf_text(&names), expected);
    buf_free(&names);
}

static void check_sums(struct ageing *site)
{
    uint64_t spent = 0;
    ageing_hours(site, 1);
    for (size_t key = 0; key < site->keys; key++) {
        const struct fsm_window *window =
            fsm_window(&site->fsm, bytes_of_text(ageing_owner(key)), PURSE_TOTAL_TOKENS, 0);
        spent += window != NULL ? window->spent : 0;
        assert_true(window == NULL || window->held == window->spent);
    }
    assert_int_equal(spent, site->tokens);
    assert_int_equal(site->billed_tokens, site->tokens);
    assert_int_equal(site->billed_node_us, site->node_us);
}

static bool run_router(struct ageing *site, const char *name, size_t key)
{
    struct ageing_router router;
    ageing_boot(site, &router, name);
    const bool is_served = ageing_serve(site, &router, key, 1 + site->serial % 90, true);
    ageing_talk(site, &router); /* for its standing shares */
    ageing_stop(site, &router);
    ageing_discard(&router);
    return is_served;
}

static enum status put_key(struct ageing *site, uint64_t secret)
{
    return ageing_apply(
        site, PROTO_CMD_KEY_PUT,
        &(struct proto_cmd_key_put){.key = {.hash = ageing_secret(secret), .tenant = BYTES_LITERAL("aged")}});
}

static void leak_key(struct ageing *site)
{
    assert_int_equal(put_key(site, LEAKED), STATUS_OK);
    AGEING_DO(site, KEY_REVOKE, key_revoke, .id = bytes_of_text(ageing_owner(LEAKED) + 4));
}

/* A model with an attached server, and a tenant with all that it can own. */
static void run_trial(struct ageing *site, size_t day)
{
    char tenant[32];
    char replica[32];
    (void)format_into(tenant, sizeof(tenant), "tenant/trial-%zu", day);
    (void)format_into(replica, sizeof(replica), "trial-%zu/1", day);
    const struct bytes name = bytes_of_text(tenant + 7);
    const struct bytes owner = bytes_of_text(tenant);
    const uint64_t key = ++site->serial;
    struct proto_name url = {BYTES_LITERAL("http://localhost:9")};
    assert_int_equal(put_node(&site->fsm, "n1", PROTO_NODE_UP), STATUS_OK);
    AGEING_DO(site, MODEL_PUT, model_put,
              .model = {.name = name, .path = name, .replicas = 1, .urls = &url, .urls_count = 1});
    AGEING_DO(site, PLACE, place, .replica = bytes_of_text(replica), .model = name, .node = BYTES_LITERAL("n1"),
              .url = url.name);
    AGEING_DO(site, REPLICA_STATE, replica_state, .replica = bytes_of_text(replica), .epoch = site->fsm.index,
              .state = PROTO_REPLICA_READY, .listed_name = name);
    AGEING_DO(site, TENANT_PUT, tenant_put, .tenant = {.name = name, .secret = ageing_secret(0)});
    AGEING_DO(site, KEY_PUT, key_put, .key = {.hash = ageing_secret(key), .tenant = name});
    AGEING_DO(site, ALERT_PUT, alert_put, .alert = {bytes_of_text(ageing_owner(key)), url.name});
    AGEING_DO(site, BUDGET_PUT, budget_put, .owner = owner, .model = name, .limit = 9);
    for (uint64_t kind = 0; kind < PURSE_KINDS; kind++) {
        struct proto_purse_row row = {
            .ledger = BYTES_LITERAL("a lasting ledger"),
            .router = BYTES_LITERAL("r1"),
            .raise_to = 5,
            .purse = {.owner = owner, .kind = kind, .window = purse_window((enum purse_kind)kind, site->fsm.hour)}};
        AGEING_DO(site, BUDGET_PUT, budget_put, .owner = owner, .kind = kind, .limit = 9);
        AGEING_DO(site, PURSES, purses, .incarnation = 7, .rows = &row, .rows_count = 1);
    }
    if (day == 0) {
        (void)restart(site);
    }
    assert_string_equal(fsm_listed_name(&site->fsm, fsm_replica(&site->fsm, replica)), tenant + 7);
    AGEING_DO(site, MODEL_REMOVE, model_remove, .name = name);
    AGEING_DO(site, TENANT_REMOVE, tenant_remove, .name = name);
    assert_int_equal(site->fsm.servers.count + site->fsm.alerts.count + site->fsm.allowances.count, 0);
}

static void run_day(struct ageing *site, const struct pace *pace, size_t day)
{
    if (day % 30 == 0) {
        ageing_new_tokens(site);
    }
    run_trial(site, day);
    for (size_t hour = 0; hour < 24; hour++) {
        for (size_t i = hour; i < pace->nodes; i += 24) {
            assert_true(ageing_node(site));
        }
        for (size_t i = hour; i < pace->routers; i += 24) {
            assert_true(run_router(site, i % 2 == 0 ? "r1" : NULL, (day * pace->routers + i) % pace->keys));
        }
        for (size_t i = hour; i < pace->rotations; i += 24) {
            ageing_rotate(site, (day * pace->rotations + i) % pace->keys);
        }
        check_full_tables(site, "");
        ageing_hours(site, 1);
    }
}

static void test_three_years(void **state)
{
    (void)state;
    const struct pace *pace = getenv("SHOAL_FULL_YEARS") != NULL ? &full : &small;
    struct ageing *site = open_site(pace, PROTO_LEVEL);
    size_t bytes[3];
    leak_key(site);
    for (size_t year = 0; year < 3; year++) {
        for (size_t day = 0; day < pace->days; day++) {
            run_day(site, pace, year * pace->days + day);
        }
        bytes[year] = restart(site);
        print_message("year %zu: a snapshot of %zu bytes, with %zu journals and %zu leases\n", year + 1, bytes[year],
                      site->fsm.ledgers.count, site->fsm.purses_count);
        check_sums(site);
        assert_int_equal(put_key(site, LEAKED), STATUS_INVALID);
    }
    assert_true(bytes[2] * 10 <= bytes[1] * 11);
    ageing_close(site);
}

static void test_what_level_4_has_filled_heals_with_the_upgrade(void **state)
{
    (void)state;
    struct ageing *site = open_site(&(struct pace){.keys = 400, .standing = 400, .scale_down = SMALL}, 4);
    for (size_t i = 0; i < CAPACITY_ROTATED >> SMALL; i++) {
        ageing_rotate(site, 0);
    }
    assert_int_equal(put_key(site, LEAKED), STATUS_OK);
    AGEING_DO(site, ALERT_PUT, alert_put,
              .alert = {bytes_of_text(ageing_owner(LEAKED)), BYTES_LITERAL("http://localhost:9")});
    leak_key(site);
    while (run_router(site, "r1", 1)) { /* until every journal of a full table has a lease */
        ageing_hours(site, 1);
    }
    assert_false(ageing_node(site));
    assert_true(site->fsm.purses_count >= fsm_purses_max(&site->fsm) / 2);
    check_full_tables(site, "revoked_secrets journals ");
    (void)restart(site);
    assert_int_equal(site->fsm.alerts.count, 1);

    AGEING_DO(site, LEVEL, level, .level = 5);
    check_full_tables(site, "");
    assert_in_range(site->fsm.purses_count, 1, 2 * site->keys);
    assert_int_equal(site->fsm.alerts.count, 0);
    (void)restart(site);
    assert_true(ageing_node(site) && run_router(site, NULL, 1));
    for (size_t i = 0; i <= CAPACITY_ROTATED >> SMALL; i++) {
        ageing_rotate(site, 0);
    }
    assert_int_equal(put_key(site, LEAKED), STATUS_INVALID);
    check_sums(site);
    ageing_close(site);
}

static void test_a_folded_journal_that_returns_counts_once(void **state)
{
    (void)state;
    for (int overdraws = 0; overdraws <= 1; overdraws++) {
        struct ageing *site = open_site(&small, PROTO_LEVEL);
        struct ageing_router router;
        ageing_boot(site, &router, NULL);
        assert_true(ageing_serve(site, &router, 0, 700, true));
        ageing_stop(site, &router);
        for (size_t i = 0; i < 2 * fsm_ledgers_max(&site->fsm); i++) { /* they don't push it out */
            ageing_hours(site, 1);
            assert_true(ageing_node(site));
        }
        (void)restart(site);
        assert_true(fsm_ledger(&site->fsm, wallet_ledger(&router.wallet))->folded);
        ageing_restart(site, &router);
        assert_true(!overdraws || ageing_serve(site, &router, 0, 30, false));
        ageing_restart(site, &router);
        assert_false(ageing_serve(site, &router, 0, AGEING_LIMIT - site->tokens, true));
        assert_true(ageing_serve(site, &router, 0, AGEING_LIMIT - site->tokens - 1, true));
        ageing_stop(site, &router);
        check_sums(site);
        ageing_discard(&router);
        ageing_close(site);
    }
}

static void test_what_a_lost_journal_holds_stays_held_until_it_is_released(void **state)
{
    (void)state;
    struct ageing *site = open_site(&small, PROTO_LEVEL);
    struct ageing_router lost;
    ageing_boot(site, &lost, "r1");
    assert_true(ageing_serve(site, &lost, 0, 0, true));
    for (size_t i = 0; i < 2 * fsm_ledgers_max(&site->fsm); i++) {
        ageing_hours(site, 1);
        assert_true(run_router(site, "r1", 0));
    }
    assert_true(fsm_ledger_holds(&site->fsm, fsm_ledger(&site->fsm, wallet_ledger(&lost.wallet))));
    AGEING_DO(site, LEDGER_RELEASE, ledger_release, .ledger = wallet_ledger(&lost.wallet));
    assert_null(fsm_purse(fsm_window(&site->fsm, bytes_of_text(ageing_owner(0)), PURSE_TOTAL_TOKENS, 0),
                          wallet_ledger(&lost.wallet)));
    check_sums(site);
    ageing_discard(&lost);
    ageing_close(site);
}

static void test_a_router_drops_the_lease_of_a_removed_budget_after_the_log(void **state)
{
    (void)state;
    struct ageing *site = open_site(&(struct pace){.keys = 2}, PROTO_LEVEL);
    struct ageing_router router;
    ageing_boot(site, &router, "r1");
    assert_true(ageing_serve(site, &router, 0, 5, true) && ageing_serve(site, &router, 1, 5, true));
    AGEING_DO(site, KEY_REVOKE, key_revoke, .id = bytes_of_text(ageing_owner(0) + 4));
    for (size_t day = 1; day <= 63; day++) {
        ageing_hours(site, 24);
        ageing_talk(site, &router);
        assert_int_equal(router.wallet.purses.count, day < 62 ? 2 : 1);
    }
    ageing_discard(&router);
    ageing_close(site);
}

static void test_a_rotated_secret_that_a_file_still_has_is_kept(void **state)
{
    (void)state;
    struct ageing *site = open_site(&small, PROTO_LEVEL);
    for (size_t i = 0; i < CAPACITY_ROTATED >> SMALL; i++) {
        ageing_rotate(site, i % site->keys);
    }
    AGEING_DO(site, SECRETS_KEEP, secrets_keep, .secrets = &(struct proto_revoked_secret){.hash = ageing_secret(0)},
              .secrets_count = 1);
    (void)restart(site);
    ageing_rotate(site, 0);
    assert_int_equal(put_key(site, 0), STATUS_INVALID);
    assert_int_equal(put_key(site, 1), STATUS_OK);
    ageing_close(site);
}

static void test_members_that_rotate_push_out_no_removed_key(void **state)
{
    (void)state;
    struct ageing *site = open_site(&small, PROTO_LEVEL);
    struct proto_cmd_member_put put = {.member = {.role = PROTO_MEMBER_NODE,
                                                  .name = BYTES_LITERAL("n9"),
                                                  .key = BYTES_LITERAL("the key of a node that was taken"),
                                                  .from_file = true}};
    assert_int_equal(ageing_apply(site, PROTO_CMD_MEMBER_PUT, &put), STATUS_OK);
    AGEING_DO(site, MEMBER_REMOVE, member_remove, .role = PROTO_MEMBER_NODE, .name = put.member.name);
    for (uint64_t i = 0; i <= FSM_ROTATED_KEYS_MAX; i++) {
        AGEING_DO(site, MEMBER_ROTATE, member_rotate, .from = ageing_secret(i << 20),
                  .key = ageing_secret((i + 1) << 20));
        AGEING_DO(site, MEMBER_SETTLE, member_settle, .key = ageing_secret(i << 20));
    }
    (void)restart(site);
    assert_int_equal(site->fsm.removed_keys.hashes.count, FSM_ROTATED_KEYS_MAX + 1);
    assert_int_equal(ageing_apply(site, PROTO_CMD_MEMBER_PUT, &put), STATUS_CONFLICT);
    ageing_close(site);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_three_years),
        cmocka_unit_test(test_what_level_4_has_filled_heals_with_the_upgrade),
        cmocka_unit_test(test_a_folded_journal_that_returns_counts_once),
        cmocka_unit_test(test_what_a_lost_journal_holds_stays_held_until_it_is_released),
        cmocka_unit_test(test_a_router_drops_the_lease_of_a_removed_budget_after_the_log),
        cmocka_unit_test(test_a_rotated_secret_that_a_file_still_has_is_kept),
        cmocka_unit_test(test_members_that_rotate_push_out_no_removed_key),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
