/* What a coordinator's /metrics tell of the cluster is its applied state. */
#include <string.h>

#include "coordinator/control/control.h"
#include "coordinator/facts.h"
#include "tests/unit/coordinator/commands.h"

static void assert_said(const struct fsm *fsm, const char *line)
{
    struct metrics *metrics = metrics_new();
    struct buf page;
    buf_init(&page, 1 << 16);
    facts_of_cluster(fsm, &(struct control){0}, metrics);
    metrics_print(metrics, &page);
    if (strstr(buf_text(&page), line) == NULL) {
        fail_msg("%s is not in\n%s", line, buf_text(&page));
    }
    buf_free(&page);
    metrics_free(metrics);
}

static void nodes_and_replicas_are_counted_by_state(void **state)
{
    (void)state;
    struct fsm fsm;
    start(&fsm);
    assert_said(&fsm, "shoal_nodes{state=\"up\"} 0\n");
    assert_int_equal(put_node(&fsm, "n1", PROTO_NODE_UP), STATUS_OK);
    assert_int_equal(put_node(&fsm, "n2", PROTO_NODE_DOWN), STATUS_OK);
    assert_int_equal(put_model(&fsm, "m", "/m.gguf", 3), STATUS_OK);
    assert_said(&fsm, "shoal_replicas{model=\"m\",state=\"ready\"} 0\n");
    assert_int_equal(place(&fsm, "m/1", "m", "n1", 0), STATUS_OK);
    assert_int_equal(place(&fsm, "m/2", "m", "", 0), STATUS_OK);
    assert_int_equal(set_state(&fsm, "m/1", fsm_replica(&fsm, "m/1")->epoch, PROTO_REPLICA_READY), STATUS_OK);
    assert_said(&fsm, "shoal_nodes{state=\"up\"} 1\n");
    assert_said(&fsm, "shoal_nodes{state=\"down\"} 1\n");
    const struct proto_cmd_node_price price = {.name = BYTES_LITERAL("n2"), .price_hour = 25000000000};
    assert_int_equal(apply(&fsm, PROTO_CMD_NODE_PRICE, &price), STATUS_OK);
    assert_said(&fsm, "shoal_node_hour_price{node=\"n2\"} 2.5\n");
    assert_said(&fsm, "shoal_replicas_wanted{model=\"m\"} 3\n");
    assert_said(&fsm, "shoal_replicas{model=\"m\",state=\"ready\"} 1\n");
    assert_said(&fsm, "shoal_replicas{model=\"m\",state=\"pending\"} 1\n");
    fsm_free(&fsm);
}

static void budgets_tell_how_much_is_used_up(void **state)
{
    (void)state;
    struct fsm fsm;
    const uint8_t id[16] = {1}, secret[32] = {1};
    const struct proto_cmd_tenant_put tenant = {.tenant = {.name = BYTES_LITERAL("t"), .secret = bytes_of(secret, 32)}};
    const struct proto_cmd_budget_put budget = {
        .owner = BYTES_LITERAL("tenant/t"), .kind = PROTO_BUDGET_TOTAL, .limit = 10};
    struct proto_purse_row row = {
        .ledger = bytes_of(id, 16),
        .purse = {.owner = BYTES_LITERAL("tenant/t"), .kind = PROTO_BUDGET_TOTAL, .spent = 9, .ceiling = 9}};
    const struct proto_cmd_purses purses = {.rows = &row, .rows_count = 1};
    start(&fsm);
    assert_int_equal(apply(&fsm, PROTO_CMD_HOUR, &(struct proto_cmd_hour){.hour = 490008}), STATUS_OK);
    assert_int_equal(apply(&fsm, PROTO_CMD_TENANT_PUT, &tenant), STATUS_OK);
    assert_int_equal(apply(&fsm, PROTO_CMD_BUDGET_PUT, &budget), STATUS_OK);
    assert_int_equal(apply(&fsm, PROTO_CMD_PURSES, &purses), STATUS_OK);
    assert_said(&fsm, "shoal_budget_percent{owner=\"tenant/t\",budget=\"total\"} 80\n");
    fsm_free(&fsm);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(nodes_and_replicas_are_counted_by_state),
                                       cmocka_unit_test(budgets_tell_how_much_is_used_up)};
    return cmocka_run_group_tests_name("coordinator.facts", tests, NULL, NULL);
}
