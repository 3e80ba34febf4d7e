/* Promises of what a node's preflight does to placement: nobody joins unexamined, and whoever is unfit gets no work. */
#include "base/crypto.h"
#include "tests/unit/coordinator/commands.h"
#include "tests/unit/coordinator/control/little_cluster.h"

enum { SECOND = 1000000 };

static struct little_cluster cluster;

/* The node that one heartbeat of n1 makes the leader propose; NULL: none. `commands` is freed by the next call. */
static const struct proto_view_node *node_proposed(struct fsm *fsm, enum proto_fitness fitness)
{
    static struct control control;
    static struct control_commands commands;
    const struct health_config health = {.suspect_after_us = 500000, .down_after_us = 3000000};
    const struct proto_heartbeat message = {
        .node = BYTES_LITERAL("n1"),
        .incarnation = 1,
        .sequence = 1,
        .host = BYTES_LITERAL("127.0.0.1"),
        .inventory = {.cores = 2, .memory_bytes = 1 << 30, .fitness = fitness},
    };
    control_commands_free(&commands);
    control_free(&control);
    control_init(&control, &health);
    control_lead(&control, true, SECOND);
    control_heartbeat(&control, &message, "", SECOND);
    control_step(&control, fsm, SECOND, &commands);
    for (size_t i = 0; i < commands.count; i++) {
        if (commands.list[i].opcode == PROTO_CMD_NODE) {
            return &commands.list[i].any.cmd_node.node;
        }
    }
    return NULL;
}

static void test_a_node_joins_when_it_has_been_examined(void **state)
{
    (void)state;
    struct fsm fsm;
    fsm_init(&fsm);
    assert_null(node_proposed(&fsm, PROTO_FITNESS_EXAMINING));
    assert_false(node_proposed(&fsm, PROTO_FITNESS_FIT)->unfit);
    assert_false(node_proposed(&fsm, PROTO_FITNESS_UNKNOWN)->unfit);
    const struct proto_view_node *node = node_proposed(&fsm, PROTO_FITNESS_UNFIT);
    assert_true(node->unfit);
    const struct proto_cmd_node command = {.node = *node};
    assert_int_equal(apply(&fsm, PROTO_CMD_NODE, &command), STATUS_OK);
    assert_null(node_proposed(&fsm, PROTO_FITNESS_UNFIT));
    assert_null(node_proposed(&fsm, PROTO_FITNESS_EXAMINING)); /* what was known holds meanwhile */
    assert_false(node_proposed(&fsm, PROTO_FITNESS_FIT)->unfit);
    (void)node_proposed(&fsm, PROTO_FITNESS_FIT);
    fsm_free(&fsm);
}

/* It keeps what it runs, and gets nothing new; the reason says where to look. */
static void test_an_unfit_node_gets_no_work(void **state)
{
    (void)state;
    little_cluster_open(&cluster, 2);
    cluster.nodes[0].fitness = PROTO_FITNESS_UNFIT;
    little_cluster_run(&cluster, SECOND);
    little_cluster_model(&cluster, "m", 2, 100);
    little_cluster_await(&cluster, "m/1", PROTO_REPLICA_READY, 3 * SECOND);
    assert_string_equal(fsm_replica(&cluster.fsm, "m/1")->stages[0].node, "n2");
    little_cluster_run(&cluster, SECOND);
    assert_int_equal(fsm_replica(&cluster.fsm, "m/2")->state, PROTO_REPLICA_PENDING);
    assert_true(control_is_settled(&cluster.control, &cluster.fsm));
    cluster.nodes[0].fitness = PROTO_FITNESS_EXAMINING; /* it may become fit */
    little_cluster_run(&cluster, SECOND);
    assert_false(control_is_settled(&cluster.control, &cluster.fsm));
    cluster.nodes[0].fitness = PROTO_FITNESS_FIT; /* mended */
    little_cluster_await(&cluster, "m/2", PROTO_REPLICA_READY, 3 * SECOND);
    assert_string_equal(fsm_replica(&cluster.fsm, "m/2")->stages[0].node, "n1");
    cluster.nodes[0].fitness = PROTO_FITNESS_UNFIT;
    little_cluster_run(&cluster, 2 * SECOND);
    assert_int_equal(fsm_replica(&cluster.fsm, "m/2")->state, PROTO_REPLICA_READY);
    assert_int_equal(cluster.refused, 0);
    little_cluster_close(&cluster);
}

/* What is placed stays where it is: so nobody gets all of it for having been examined first. But whoever never gets done with
 * that holds nobody up for long. */
static void test_a_cluster_that_starts_waits_for_all(void **state)
{
    (void)state;
    for (int ends = 0; ends < 2; ends++) {
        little_cluster_open(&cluster, 2);
        cluster.nodes[1].fitness = PROTO_FITNESS_EXAMINING;
        little_cluster_run(&cluster, SECOND);
        little_cluster_model(&cluster, "m", 1, 100);
        little_cluster_run(&cluster, 10 * SECOND);
        assert_null(fsm_replica(&cluster.fsm, "m/1"));
        assert_false(control_is_settled(&cluster.control, &cluster.fsm));
        cluster.nodes[1].fitness = ends ? PROTO_FITNESS_FIT : PROTO_FITNESS_EXAMINING;
        little_cluster_await(&cluster, "m/1", PROTO_REPLICA_READY, (ends ? 2 : 22) * SECOND);
        little_cluster_close(&cluster);
    }
}

/* Which device each rank gets is decided when they are in the log: the first level has no place for them. */
static void test_nothing_is_placed_before_the_devices_are_known(void **state)
{
    (void)state;
    struct fsm fsm;
    struct control control;
    const struct health_config health = {.suspect_after_us = 500000, .down_after_us = 3000000};
    struct proto_device devices[2] = {{.memory_bytes = 1 << 30}, {.memory_bytes = 1 << 30}};
    const struct proto_heartbeat message = {
        .node = BYTES_LITERAL("n1"),
        .incarnation = 1,
        .sequence = 1,
        .host = BYTES_LITERAL("127.0.0.1"),
        .inventory = {.cores = 2, .memory_bytes = 1 << 30, .devices = devices, .devices_count = 2}};
    start(&fsm);
    assert_int_equal(put_node(&fsm, "n1", PROTO_NODE_UP), STATUS_OK);
    assert_int_equal(put_model(&fsm, "m", "/m", 1), STATUS_OK);
    control_init(&control, &health);
    control_lead(&control, true, SECOND);
    for (int round = 0; round < 2; round++) {
        struct control_commands commands;
        control_heartbeat(&control, &message, "", SECOND);
        control_step(&control, &fsm, SECOND, &commands);
        assert_int_equal(commands.count, 1);
        if (round == 0) {
            assert_int_equal(commands.list[0].opcode, PROTO_CMD_NODE);
            assert_int_equal(apply(&fsm, PROTO_CMD_NODE, &commands.list[0].any.cmd_node), STATUS_OK);
        } else {
            assert_int_equal(commands.list[0].opcode, PROTO_CMD_PLACE);
            assert_int_equal(commands.list[0].any.cmd_place.stages[0].devices, 1);
        }
        control_commands_free(&commands);
    }
    control_free(&control);
    fsm_free(&fsm);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_node_joins_when_it_has_been_examined),
        cmocka_unit_test(test_an_unfit_node_gets_no_work),
        cmocka_unit_test(test_a_cluster_that_starts_waits_for_all),
        cmocka_unit_test(test_nothing_is_placed_before_the_devices_are_known),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
