/* Promises of automatic power, with the real state machine, placement and agents: empty nodes sleep and are not missed, a replica
 * wakes just the node that it needs, and a machine that does not obey is passed over and named. */
#include "tests/unit/coordinator/control/idle_cluster.h"

enum { WHOLE = 9000, HALF = 4500, ASLEEP_AFTER_S = POWER_IDLE_S + SHUTDOWN_S + 5 };

static int close_cluster(void **state)
{
    (void)state;
    little_cluster_close(&cluster);
    return 0;
}

static const struct fsm_node *node_at(size_t node)
{
    return fsm_node(&cluster.fsm, cluster.nodes[node].name);
}

static void set_power(size_t node, enum proto_power_mode power, uint64_t price_hour)
{
    const struct bytes name = bytes_of_text(cluster.nodes[node].name);
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_NODE_POWER, &(struct proto_cmd_node_power){name, power}), STATUS_OK);
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_NODE_PRICE, &(struct proto_cmd_node_price){name, price_hour}),
                     STATUS_OK);
}

/* The last one is the cheapest. */
static void open_asleep(size_t nodes)
{
    open_cluster(nodes);
    for (size_t i = 0; i < nodes; i++) {
        set_power(i, PROTO_POWER_AUTO, 10 - i);
    }
    pass(ASLEEP_AFTER_S * SECOND);
}

static struct idle_model *add_fixed(uint64_t replicas, uint64_t memory_bytes)
{
    return add_model((struct proto_view_model){.replicas = replicas, .memory_bytes = memory_bytes});
}

static void assert_warns(size_t node, const char *part)
{
    char reason[CONTROL_POWER_REASON_BYTES];
    assert_true(control_power_warns(&cluster.control, &cluster.fsm, node_at(node), reason));
    assert_non_null(strstr(reason, part));
}

static void empty_nodes_sleep_and_freeze_nothing(void **state)
{
    (void)state;
    open_cluster(4);
    const struct idle_model *model = add_fixed(1, HALF);
    for (size_t i = 1; i < 4; i++) {
        set_power(i, PROTO_POWER_AUTO, 0);
    }
    pass((POWER_IDLE_S - 1) * SECOND);
    assert_int_equal(idle.machines[1].offs, 0);
    for (int i = 0; i < 100; i++) {
        pass(SECOND / 10);
        assert_false(cluster.control.frozen);
    }
    elect();
    pass(5 * SECOND);
    for (size_t i = 0; i < 4; i++) {
        assert_int_equal(idle.machines[i].offs, i > 0);
        assert_int_equal(cluster.nodes[i].up, i == 0);
    }
    assert_int_equal(ready(model), 1);
    assert_true(control_is_settled(&cluster.control, &cluster.fsm));
}

static void replicas_wake_the_cheapest_node_and_share_it(void **state)
{
    (void)state;
    open_asleep(3);
    const struct idle_model *a = add_fixed(1, HALF), *b = add_fixed(1, HALF), *too_large = add_fixed(1, WHOLE + 1);
    pass(SECOND);
    assert_string_equal(fsm_replica(&cluster.fsm, "a/1")->reason, "waits for n3 to power on");
    assert_false(control_is_settled(&cluster.control, &cluster.fsm));
    elect();
    pass((BOOT_S + 5) * SECOND);
    assert_true(ready(a) == 1 && ready(b) == 1 && ready(too_large) == 0);
    assert_int_equal(idle.machines[0].ons + idle.machines[1].ons, 0);
}

static void a_request_wakes_a_node_again_and_again_without_a_hold(void **state)
{
    (void)state;
    open_asleep(1);
    struct idle_model *model = add_model((struct proto_view_model){.memory_bytes = HALF});
    for (unsigned round = 1; round <= 4; round++) {
        request(model);
        pass(SECOND);
        if (round > 1) { /* it has been measured */
            assert_in_range(model->told.left_ms, (BOOT_S - 1) * 1000, BOOT_S * 1000);
        }
        serve(model, (BOOT_S + 1) * SECOND);
        assert_int_equal(control_held_us(&cluster.control, "n1", cluster.now_us), 0);
        pass((IDLE_S + 2 + ASLEEP_AFTER_S) * SECOND);
        assert_int_equal(idle.machines[0].ons, round);
        assert_false(cluster.nodes[0].up);
    }
}

static void a_node_that_is_needed_while_it_shuts_down_comes_back(void **state)
{
    (void)state;
    open_cluster(1);
    set_power(0, PROTO_POWER_AUTO, 0);
    while (idle.machines[0].offs == 0) {
        pass(LITTLE_STEP_US);
    }
    const struct idle_model *model = add_fixed(1, HALF);
    pass((SHUTDOWN_S + 3 + BOOT_S + 2) * SECOND);
    assert_int_equal(ready(model), 1);
    assert_int_equal(cluster.starts, 1);
}

static void a_node_that_does_not_wake_is_passed_over(void **state)
{
    (void)state;
    open_asleep(3);
    idle.machines[2].is_dead = true;
    idle.machines[1].failure = "no route to its BMC";
    const struct idle_model *model = add_fixed(1, HALF);
    pass((POWER_TIMEOUT_S + 4 + BOOT_S + 2) * SECOND);
    assert_int_equal(ready(model), 1);
    assert_true(node_at(1)->sleep == PROTO_SLEEP_STUCK && node_at(2)->sleep == PROTO_SLEEP_STUCK);
    assert_warns(1, "no route to its BMC");
    assert_warns(2, "did not wake");
    little_cluster_start_node(&cluster, 2); /* by hand */
    pass(SECOND);
    assert_true(node_at(2)->sleep == PROTO_SLEEP_NONE && node_at(2)->state == PROTO_NODE_UP);
    idle.machines[1].failure = NULL;
    const struct idle_model *more = add_fixed(3, HALF);
    pass(POWER_PASSED_OVER_MIN_US + (BOOT_S + 2) * SECOND);
    assert_int_equal(ready(more), 3);
}

static void a_node_that_stays_on_is_used_again(void **state)
{
    (void)state;
    open_cluster(2);
    idle.machines[0].ignores_off = true;
    idle.machines[1].failure = "wrong password";
    set_power(0, PROTO_POWER_AUTO, 0);
    set_power(1, PROTO_POWER_AUTO, 0);
    pass((POWER_IDLE_S + 1) * SECOND);
    const struct idle_model *model = add_fixed(2, HALF);
    pass((POWER_TIMEOUT_S + 2) * SECOND);
    assert_int_equal(ready(model), 2);
    assert_warns(0, "kept reporting");
    assert_warns(1, "wrong password");
}

static void nodes_are_filled_and_the_dearest_is_emptied_first(void **state)
{
    (void)state;
    open_cluster(4);
    set_power(0, PROTO_POWER_AUTO, 9);
    set_power(1, PROTO_POWER_AUTO, 1);
    set_power(2, PROTO_POWER_AUTO, 5);
    const struct idle_model *model =
        add_model((struct proto_view_model){.replicas_min = 1, .replicas_max = 4, .memory_bytes = HALF});
    static const char *const order[] = {"n4", "n2", "n3", "n1"};
    for (uint64_t replicas = 1; replicas <= 4; replicas++) {
        assert_true(fsm_node_is_empty(&cluster.fsm, order[replicas - 1]));
        scale(model, replicas);
        pass(SECOND);
        assert_false(fsm_node_is_empty(&cluster.fsm, order[replicas - 1]));
    }
    set_power(1, PROTO_POWER_AUTO, 20);
    scale(model, 3);
    pass(2 * SECOND);
    assert_true(fsm_node_is_empty(&cluster.fsm, "n2"));
    set_power(1, PROTO_POWER_AUTO, 1);
    add_fixed(2, HALF); /* beside others, although n2 is cheaper */
    pass(SECOND);
    assert_true(fsm_node_is_empty(&cluster.fsm, "n2"));
}

static void some_nodes_stay_on_and_manual_power_wakes_one(void **state)
{
    (void)state;
    open_cluster(3);
    const struct proto_cmd_node_wish cordon = {.name = BYTES_LITERAL("n1"), .wish = PROTO_WISH_CORDONED};
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_NODE_WISH, &cordon), STATUS_OK);
    const struct proto_router_report router = {.name = BYTES_LITERAL("n2")};
    assert_int_equal(control_router_report(&cluster.control, &router, 0, cluster.now_us), STATUS_OK);
    cluster.control.has_power_program = false;
    for (size_t i = 0; i < 3; i++) {
        set_power(i, PROTO_POWER_AUTO, 0);
    }
    pass(ASLEEP_AFTER_S * SECOND);
    assert_warns(2, "no --power-program");
    assert_int_equal(idle.machines[2].offs, 0);
    configure();
    pass(ASLEEP_AFTER_S * SECOND);
    assert_true(cluster.nodes[0].up && cluster.nodes[1].up && !cluster.nodes[2].up);
    assert_warns(1, "also runs a router");
    set_power(2, PROTO_POWER_MANUAL, 0);
    pass((BOOT_S + ASLEEP_AFTER_S) * SECOND);
    assert_int_equal(node_at(2)->state, PROTO_NODE_UP);
}

static void a_snapshot_has_who_sleeps_and_rests(void **state)
{
    (void)state;
    open_asleep(1);
    add_model((struct proto_view_model){0});
    pass((BOOT_S + IDLE_S + 4 + ASLEEP_AFTER_S) * SECOND);
    struct fsm copy;
    struct buf snapshot;
    struct error error;
    fsm_init(&copy);
    buf_init(&snapshot, 1 << 20);
    assert_int_equal(fsm_snapshot(&cluster.fsm, &snapshot, &error), STATUS_OK);
    assert_int_equal(fsm_restore(&copy, buf_bytes(&snapshot), &error), STATUS_OK);
    const struct fsm_node *node = fsm_node(&copy, "n1");
    assert_true(node->power == PROTO_POWER_AUTO && node->sleep == PROTO_SLEEP_ASLEEP && node->boot_ms > 0);
    assert_int_equal(fsm_model(&copy, "a")->spec->rest, PROTO_REST_RESTING);
    buf_free(&snapshot);
    fsm_free(&copy);
}

static void a_node_that_drains_at_its_end_wakes_again(void **state)
{
    (void)state;
    open_cluster(1);
    idle.machines[0].drains = true;
    set_power(0, PROTO_POWER_AUTO, 0);
    pass(ASLEEP_AFTER_S * SECOND);
    const struct idle_model *model = add_fixed(1, HALF);
    pass((BOOT_S + 5) * SECOND);
    assert_int_equal(ready(model), 1);
    cluster.nodes[0].stops_in_s = 300; /* it is preempted, and killed while it has the last replica */
    pass(SECOND);
    little_cluster_kill_node(&cluster, 0);
    pass(40 * SECOND);
    assert_int_equal(idle.machines[0].ons, 2);
    assert_int_equal(ready(model), 1);
}

static void a_queued_node_is_not_stuck_and_not_waited_for_too_long(void **state)
{
    (void)state;
    open_asleep(2);
    idle.machines[1].is_queued = true;
    const struct idle_model *model = add_fixed(1, HALF);
    pass((POWER_TIMEOUT_S - 1) * SECOND);
    assert_int_equal(idle.machines[0].ons, 0);
    pass(5 * POWER_TIMEOUT_S * SECOND);
    assert_true(ready(model) == 1 && control_is_queued(&cluster.control, node_at(1)));
    assert_false(
        control_power_warns(&cluster.control, &cluster.fsm, node_at(1), (char[CONTROL_POWER_REASON_BYTES]){0}));
    idle.machines[1] = (struct idle_machine){.is_dead = true}; /* its job starts, and fails */
    pass(2 * POWER_TIMEOUT_S * SECOND);
    assert_warns(1, "did not wake");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_teardown(empty_nodes_sleep_and_freeze_nothing, close_cluster),
        cmocka_unit_test_teardown(replicas_wake_the_cheapest_node_and_share_it, close_cluster),
        cmocka_unit_test_teardown(a_request_wakes_a_node_again_and_again_without_a_hold, close_cluster),
        cmocka_unit_test_teardown(a_node_that_is_needed_while_it_shuts_down_comes_back, close_cluster),
        cmocka_unit_test_teardown(a_node_that_does_not_wake_is_passed_over, close_cluster),
        cmocka_unit_test_teardown(a_node_that_stays_on_is_used_again, close_cluster),
        cmocka_unit_test_teardown(nodes_are_filled_and_the_dearest_is_emptied_first, close_cluster),
        cmocka_unit_test_teardown(some_nodes_stay_on_and_manual_power_wakes_one, close_cluster),
        cmocka_unit_test_teardown(a_node_that_drains_at_its_end_wakes_again, close_cluster),
        cmocka_unit_test_teardown(a_queued_node_is_not_stuck_and_not_waited_for_too_long, close_cluster),
        cmocka_unit_test_teardown(a_snapshot_has_who_sleeps_and_rests, close_cluster),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
