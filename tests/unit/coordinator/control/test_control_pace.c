/* Promises of what placement puts off: a node that flaps gets nothing new for a while, lost replicas load a few at a time,
 * the status says so, and neither leaves a model without a replica. */
#include <stdio.h>
#include <string.h>

#include "base/arena.h"
#include "tests/unit/coordinator/commands.h"
#include "tests/unit/coordinator/control/little_cluster.h"

enum { SECOND = 1000000, MODELS = 10, AT_ONCE = 4 };

static struct little_cluster cluster;

static size_t count_in(enum proto_replica_state state)
{
    size_t count = 0;
    for (size_t i = 0; i < cluster.fsm.replicas.count; i++) {
        count += FSM_AT(cluster.fsm.replicas, fsm_replica, i)->state == state;
    }
    return count;
}

/* Rows of the status whose reason has that text. */
static size_t count_told(const char *text)
{
    const bool up[FSM_COORDINATORS_MAX] = {false};
    const struct answer_leader leader = {.name = "c1", .coordinator_up = up};
    struct buf frame;
    struct arena arena;
    struct error error;
    struct proto_message message;
    size_t count = 0;
    buf_init(&frame, PROTO_FRAME_BYTES_MAX);
    arena_init(&arena, 1 << 20);
    assert_int_equal(answer_status(&cluster.fsm, &cluster.control, &leader, 1, cluster.now_us, &frame, &error),
                     STATUS_OK);
    assert_int_equal(proto_decode(buf_bytes(&frame), &arena, &message, &error), STATUS_OK);
    for (size_t i = 0; i < message.any.status.rows_count; i++) {
        const struct bytes reason = message.any.status.rows[i].reason;
        count += reason.length > 0 && memmem(reason.data, reason.length, text, strlen(text)) != NULL;
    }
    arena_free(&arena);
    buf_free(&frame);
    return count;
}

static void flap(size_t node, unsigned times)
{
    for (unsigned i = 0; i < times; i++) {
        cluster.nodes[node].cut = true;
        little_cluster_run(&cluster, 4 * (uint64_t)SECOND);
        cluster.nodes[node].cut = false;
        little_cluster_run(&cluster, SECOND);
    }
}

static void make(size_t nodes)
{
    little_cluster_open(&cluster, nodes);
    little_cluster_run(&cluster, SECOND);
}

static void test_the_first_return_is_free(void **state)
{
    (void)state;
    make(2);
    flap(0, 1);
    little_cluster_model(&cluster, "m", 2, 100);
    little_cluster_await(&cluster, "m/2", PROTO_REPLICA_READY, SECOND);
    little_cluster_close(&cluster);
}

static void test_a_node_that_flaps_gets_nothing_for_a_while(void **state)
{
    (void)state;
    make(2);
    flap(0, 3);
    assert_true(control_is_settled(&cluster.control, &cluster.fsm)); /* nobody waits for it */
    little_cluster_model(&cluster, "m", 2, 100);
    little_cluster_run(&cluster, 18 * (uint64_t)SECOND);
    assert_string_equal(fsm_replica_node(fsm_replica(&cluster.fsm, "m/1")), "n2");
    assert_int_equal(count_in(PROTO_REPLICA_PENDING), 1);
    assert_int_equal(count_told("waits for a node that keeps going down"), 1);
    assert_int_equal(count_told("flapping, down 3 times recently: held out of new placements for another 2 s"), 1);
    assert_false(control_is_settled(&cluster.control, &cluster.fsm));
    little_cluster_await(&cluster, "m/2", PROTO_REPLICA_READY, 3 * (uint64_t)SECOND);
    assert_int_equal(count_told("held out"), 0);
    little_cluster_close(&cluster);
}

static void test_it_keeps_what_it_has_and_takes_a_models_only_replica(void **state)
{
    (void)state;
    make(1);
    little_cluster_model(&cluster, "m", 1, 100);
    little_cluster_await(&cluster, "m/1", PROTO_REPLICA_READY, SECOND);
    flap(0, 3);
    assert_int_equal(count_told("held out"), 1);
    assert_int_equal(count_in(PROTO_REPLICA_READY), 1);
    assert_int_equal(cluster.starts, 1);
    little_cluster_model(&cluster, "k", 1, 100);
    little_cluster_await(&cluster, "k/1", PROTO_REPLICA_READY, SECOND);
    little_cluster_close(&cluster);
}

static void test_a_node_that_was_taken_out_may_come_and_go(void **state)
{
    (void)state;
    const enum proto_node_wish wishes[] = {PROTO_WISH_RESTING, PROTO_WISH_CORDONED};
    for (size_t i = 0; i < sizeof(wishes) / sizeof(wishes[0]); i++) {
        make(2);
        struct fsm_node *node = FSM_AT(cluster.fsm.nodes, fsm_node, 0);
        node->wish = wishes[i];
        node->drain_end_s = wishes[i] == PROTO_WISH_RESTING ? 600 : 0;
        flap(0, 3);
        assert_int_equal(control_held_us(&cluster.control, "n1", cluster.now_us), 0);
        little_cluster_close(&cluster);
    }
}

/* n1 has a replica of each model, and is lost when n3 is there to take them. */
static void lose_many(uint64_t replicas)
{
    make(replicas);
    for (unsigned i = 0; i < MODELS; i++) {
        char name[8];
        (void)snprintf(name, sizeof(name), "m%u", i);
        little_cluster_model(&cluster, name, replicas, 100);
    }
    little_cluster_run(&cluster, 5 * (uint64_t)SECOND);
    assert_int_equal(count_in(PROTO_REPLICA_READY), MODELS * replicas);
    little_cluster_join(&cluster, 2);
    little_cluster_run(&cluster, SECOND);
    little_cluster_kill_node(&cluster, 0);
    for (unsigned i = 0; i < 100 && count_in(PROTO_REPLICA_PLACED) == 0; i++) {
        little_cluster_run(&cluster, LITTLE_STEP_US);
    }
}

static void test_lost_replicas_load_a_few_at_a_time(void **state)
{
    (void)state;
    lose_many(2);
    assert_int_equal(count_told("node n1 is down; queued"), MODELS - AT_ONCE);
    for (unsigned i = 0; i < 100; i++) {
        assert_in_range(count_in(PROTO_REPLICA_PLACED), 0, AT_ONCE);
        little_cluster_run(&cluster, LITTLE_STEP_US);
    }
    assert_int_equal(count_in(PROTO_REPLICA_READY), 2 * MODELS);
    assert_true(control_is_settled(&cluster.control, &cluster.fsm));
    little_cluster_close(&cluster);
}

static void test_a_model_that_nobody_serves_does_not_wait(void **state)
{
    (void)state;
    lose_many(1);
    assert_int_equal(count_in(PROTO_REPLICA_PLACED), MODELS);
    little_cluster_close(&cluster);
}

static void test_loads_that_never_end_keep_nobody_waiting_for_ever(void **state)
{
    (void)state;
    lose_many(2);
    cluster.nodes[2].cut = true;                       /* it never hears of its replicas, */
    cluster.control.health.down_after_us = UINT64_MAX; /* and is not given up */
    little_cluster_run(&cluster, 299 * (uint64_t)SECOND);
    assert_int_equal(count_in(PROTO_REPLICA_PLACED), AT_ONCE);
    little_cluster_run(&cluster, 2 * (uint64_t)SECOND);
    assert_int_equal(count_in(PROTO_REPLICA_PLACED), 2 * AT_ONCE);
    little_cluster_close(&cluster);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_the_first_return_is_free),
        cmocka_unit_test(test_a_node_that_flaps_gets_nothing_for_a_while),
        cmocka_unit_test(test_it_keeps_what_it_has_and_takes_a_models_only_replica),
        cmocka_unit_test(test_a_node_that_was_taken_out_may_come_and_go),
        cmocka_unit_test(test_lost_replicas_load_a_few_at_a_time),
        cmocka_unit_test(test_a_model_that_nobody_serves_does_not_wait),
        cmocka_unit_test(test_loads_that_never_end_keep_nobody_waiting_for_ever),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
