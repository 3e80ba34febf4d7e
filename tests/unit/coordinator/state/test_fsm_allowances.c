/* Promises of limits and budgets for one model: they stand beside their owner's own, whatever the length of the names, are in
 * snapshots, and go with their owner or their last limit. */
#include <string.h>

#include "base/crypto.h"
#include "proto/allowance.h"
#include "tests/unit/coordinator/commands.h"

#define TENANT "a-tenant-with-a-name-of-sixty-four-bytes-which-is-the-most-there"
#define OWNER  BYTES_LITERAL("tenant/" TENANT)

static enum status limit(struct fsm *fsm, const char *model, uint64_t requests)
{
    return apply(
        fsm, PROTO_CMD_LIMIT_PUT,
        &(struct proto_cmd_limit_put){.owner = OWNER, .model = bytes_of_text(model), .kinds = 1, .requests = requests});
}

static void test_allowances_come_and_go(void **state)
{
    (void)state;
    static const uint8_t secret[32] = {1};
    char names[2][ALLOWANCE_NAME_BYTES];
    struct fsm fsm;
    struct buf snapshot;
    const struct bytes large = allowance_name(OWNER, BYTES_LITERAL("qwen3-235b"), names[0]);
    const struct bytes small = allowance_name(OWNER, BYTES_LITERAL("qwen3-0.6b"), names[1]);
    start(&fsm);
    assert_int_equal(limit(&fsm, "qwen3-235b", 5), STATUS_NOT_FOUND);
    assert_int_equal(apply(&fsm, PROTO_CMD_TENANT_PUT,
                           &(struct proto_cmd_tenant_put){
                               .tenant = {.name = BYTES_LITERAL(TENANT), .secret = bytes_of(secret, 32)}}),
                     STATUS_OK);
    assert_int_equal(limit(&fsm, "qwen3-235b", 5), STATUS_OK);
    assert_int_equal(limit(&fsm, "qwen3-0.6b", 50), STATUS_OK);
    assert_int_equal(
        apply(&fsm, PROTO_CMD_BUDGET_PUT,
              &(struct proto_cmd_budget_put){.owner = OWNER, .model = BYTES_LITERAL("qwen3-235b"), .limit = 7}),
        STATUS_OK);
    assert_int_equal(apply(&fsm, PROTO_CMD_ALERT_PUT,
                           &(struct proto_cmd_alert_put){.alert = {OWNER, BYTES_LITERAL("http://alerts")}}),
                     STATUS_OK);
    buf_init(&snapshot, FSM_SNAPSHOT_BYTES_MAX);
    assert_int_equal(fsm_snapshot(&fsm, &snapshot, NULL), STATUS_OK);
    assert_int_equal(fsm_restore(&fsm, buf_bytes(&snapshot), NULL), STATUS_OK);
    buf_free(&snapshot);

    assert_int_equal(fsm_limit(&fsm, large, LIMIT_REQUESTS), 5);
    assert_int_equal(fsm_limit(&fsm, small, LIMIT_REQUESTS), 50);
    assert_int_equal(fsm_limit(&fsm, OWNER, LIMIT_REQUESTS), 0);
    assert_int_equal(fsm_allowance(&fsm, names[0])->budgets, 1);
    assert_int_equal(fsm_tenant(&fsm, TENANT)->spec->budgets, 0);
    assert_string_equal(fsm_alert_url(&fsm, large), "http://alerts");
    assert_int_equal(limit(&fsm, "qwen3-0.6b", 0), STATUS_OK);
    assert_int_equal(fsm.allowances.count, 1);
    assert_int_equal(apply(&fsm, PROTO_CMD_TENANT_REMOVE, &(struct proto_cmd_tenant_remove){BYTES_LITERAL(TENANT)}),
                     STATUS_OK);
    assert_int_equal(fsm.allowances.count + fsm.budgets.count, 0);
    fsm_free(&fsm);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(test_allowances_come_and_go)};
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
