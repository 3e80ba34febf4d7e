/* Promises of nodes that rest and go, on the little cluster: nothing new comes to a cordoned node; what a draining one has
 * leaves when others serve in its place, and not before; at the deadline it leaves whatever is there; one that starts again keeps
 * its places, for a while; a lost node is forgotten, and what it had runs elsewhere. An agent that is about to exit gets
 * a drain that ends with it. */
#include <stdio.h>
#include <string.h>

#include "base/crypto.h"
#include "coordinator/facts.h"
#include "tests/support/seeds.h"
#include "tests/unit/coordinator/commands.h"
#include "tests/unit/coordinator/control/little_cluster.h"

enum { SECOND = 1000000 };

static struct little_cluster cluster;

/* As the leader would put it into the log. */
static enum status tell(enum proto_opcode opcode, const void *command)
{
    static uint64_t sequence;
    struct buf frame;
    struct error error;
    buf_init(&frame, 1 << 16);
    assert_int_equal(proto_encode(&frame, opcode, command, &error), STATUS_OK);
    const struct proto_cmd_once once = {.client = 1,
                                        .sequence = ++sequence,
                                        .seen_index = cluster.fsm.index,
                                        .who = BYTES_LITERAL("anna"),
                                        .wall_s = cluster.now_us / SECOND,
                                        .command = buf_bytes(&frame)};
    const enum status status = apply(&cluster.fsm, PROTO_CMD_ONCE, &once);
    buf_free(&frame);
    return status;
}

static enum status wish(const char *node, enum proto_node_wish wish, uint64_t deadline_s, bool accepts_loss)
{
    const struct proto_cmd_node_wish command = {
        .name = bytes_of_text(node), .wish = wish, .deadline_s = deadline_s, .accepts_loss = accepts_loss};
    return tell(PROTO_CMD_NODE_WISH, &command);
}

static enum status forget(const char *node, bool is_dead)
{
    const struct proto_cmd_node_remove command = {.name = bytes_of_text(node), .is_dead = is_dead};
    return tell(PROTO_CMD_NODE_REMOVE, &command);
}

/* "" while pending, "-": there is none. */
static const char *node_of(const char *replica)
{
    const struct fsm_replica *found = fsm_replica(&cluster.fsm, replica);
    return found != NULL ? fsm_replica_node(found) : "-";
}

static size_t count_ready(const char *model)
{
    size_t count = 0;
    for (size_t i = 0; i < cluster.fsm.replicas.count; i++) {
        const struct fsm_replica *replica = FSM_AT(cluster.fsm.replicas, fsm_replica, i);
        count += strcmp(replica->model, model) == 0 && replica->state == PROTO_REPLICA_READY && !replica->leaving;
    }
    return count;
}

static bool has_replicas(const char *node)
{
    size_t i = 0;
    while (i < cluster.fsm.replicas.count && !fsm_replica_is_on(FSM_AT(cluster.fsm.replicas, fsm_replica, i), node)) {
        i++;
    }
    return i < cluster.fsm.replicas.count;
}

/* m/1 on n1, ready, and other nodes beside it. */
static void make(size_t nodes)
{
    little_cluster_open(&cluster, nodes);
    little_cluster_run(&cluster, SECOND);
    little_cluster_model(&cluster, "m", 1, 100);
    little_cluster_await(&cluster, "m/1", PROTO_REPLICA_READY, 2 * SECOND);
    assert_string_equal(node_of("m/1"), "n1");
}

static void end(void)
{
    assert_int_equal(cluster.refused, 0);
    little_cluster_close(&cluster);
}

/* Steps until the node has nothing left; the model has `ready` replicas at any moment. */
static void await_empty(const char *node, size_t ready, uint64_t duration_us)
{
    for (const uint64_t end_us = cluster.now_us + duration_us; has_replicas(node);) {
        assert_true(cluster.now_us < end_us);
        assert_true(count_ready("m") >= ready);
        little_cluster_run(&cluster, LITTLE_STEP_US);
    }
}

static void test_a_cordoned_node_keeps_what_it_has_and_gets_nothing(void **state)
{
    (void)state;
    make(2);
    assert_int_equal(wish("n1", PROTO_WISH_CORDONED, 0, false), STATUS_OK);
    assert_int_equal(wish("n2", PROTO_WISH_CORDONED, 0, false), STATUS_OK);
    little_cluster_model(&cluster, "k", 1, 100);
    little_cluster_run(&cluster, 10 * SECOND);
    assert_string_equal(node_of("m/1"), "n1");
    assert_string_equal(node_of("k/1"), "");
    little_cluster_kill_node(&cluster, 1); /* the wish outlives the node's absence */
    little_cluster_run(&cluster, 5 * SECOND);
    little_cluster_start_node(&cluster, 1);
    little_cluster_run(&cluster, 5 * SECOND);
    assert_string_equal(node_of("k/1"), "");
    assert_int_equal(wish("n2", PROTO_WISH_OPEN, 0, false), STATUS_OK);
    little_cluster_await(&cluster, "k/1", PROTO_REPLICA_READY, 2 * SECOND);
    assert_string_equal(node_of("k/1"), "n2");
    assert_int_equal(wish("n9", PROTO_WISH_OPEN, 0, false), STATUS_NOT_FOUND);
    end();
}

static void test_a_drained_nodes_replica_leaves_when_its_substitute_serves(void **state)
{
    (void)state;
    make(2);
    assert_int_equal(wish("n1", PROTO_WISH_DRAINING, 600, false), STATUS_OK);
    await_empty("n1", 1, 10 * SECOND);
    assert_string_equal(node_of("m/1"), "-");
    assert_string_equal(node_of("m/2"), "n2");
    assert_int_equal(little_cluster_processes(&cluster, "m/1"), 0);
    little_cluster_run(&cluster, 2 * SECOND);
    assert_true(control_is_settled(&cluster.control, &cluster.fsm));
    const uint64_t index = cluster.fsm.index;
    little_cluster_run(&cluster, 1000 * (uint64_t)SECOND); /* the deadline passes: nothing is left to leave */
    assert_int_equal(cluster.fsm.index, index);

    assert_int_equal(wish("n1", PROTO_WISH_OPEN, 0, false), STATUS_OK);
    assert_int_equal(wish("n2", PROTO_WISH_DRAINING, 600, false), STATUS_OK);
    await_empty("n2", 1, 10 * SECOND);
    assert_string_equal(node_of("m/1"), "n1");
    end();
}

static void test_a_new_leader_goes_on_with_a_drain(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 0, 60) { /* at every moment of it */
        make(2);
        assert_int_equal(wish("n1", PROTO_WISH_DRAINING, 600, false), STATUS_OK);
        little_cluster_run(&cluster, seed * LITTLE_STEP_US);
        little_cluster_new_leader(&cluster);
        await_empty("n1", 1, 10 * SECOND);
        assert_string_equal(node_of("m/2"), "n2");
        end();
    }
}

/* Whenever it is called off, one replica is left in the end, and one serves all the time. */
static void test_a_drain_can_be_called_off(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 0, 70) {
        make(2);
        assert_int_equal(wish("n1", PROTO_WISH_DRAINING, 600, false), STATUS_OK);
        little_cluster_run(&cluster, seed * LITTLE_STEP_US);
        assert_int_equal(wish("n1", PROTO_WISH_OPEN, 0, false), STATUS_OK);
        for (int i = 0; i < 200; i++) {
            assert_true(count_ready("m") >= 1);
            little_cluster_run(&cluster, LITTLE_STEP_US);
        }
        assert_int_equal(cluster.fsm.replicas.count, 1);
        assert_int_equal(little_cluster_processes(&cluster, "m/1") + little_cluster_processes(&cluster, "m/2"), 1);
        assert_true(control_is_settled(&cluster.control, &cluster.fsm));
        end();
    }
}

/* Routers use a substitute from the moment that it is ready, and the leader counts on it only later. */
static void test_a_substitute_that_is_not_needed_after_all_hands_over_its_streams(void **state)
{
    (void)state;
    make(2);
    assert_int_equal(wish("n1", PROTO_WISH_DRAINING, 600, false), STATUS_OK);
    little_cluster_await(&cluster, "m/2", PROTO_REPLICA_READY, 2 * SECOND);
    assert_int_equal(wish("n1", PROTO_WISH_OPEN, 0, false), STATUS_OK);
    bool has_left = false;
    for (const uint64_t end_us = cluster.now_us + 10 * SECOND; has_replicas("n2");) {
        assert_true(cluster.now_us < end_us);
        has_left |= fsm_replica(&cluster.fsm, "m/2")->leaving;
        little_cluster_run(&cluster, LITTLE_STEP_US);
    }
    assert_true(has_left);
    assert_string_equal(node_of("m/1"), "n1");
    end();
}

static void test_without_room_elsewhere_a_replica_stays_until_the_deadline(void **state)
{
    (void)state;
    struct error error;
    make(1);
    assert_int_equal(control_check_drain(&cluster.control, &cluster.fsm, "n1", &error), STATUS_LIMIT);
    assert_non_null(strstr(error.text, "no other node has room for m/1: no node is up"));
    assert_int_equal(wish("n1", PROTO_WISH_DRAINING, 60, false), STATUS_OK);
    little_cluster_run(&cluster, 58 * (uint64_t)SECOND);
    assert_int_equal(count_ready("m"), 1);
    assert_string_equal(node_of("m/2"), ""); /* its substitute, pending */
    little_cluster_run(&cluster, 4 * SECOND);
    assert_false(has_replicas("n1"));
    assert_int_equal(little_cluster_processes(&cluster, "m/1"), 0);

    little_cluster_join(&cluster, 1);
    little_cluster_await(&cluster, "m/2", PROTO_REPLICA_READY, 3 * SECOND);
    assert_int_equal(control_check_drain(&cluster.control, &cluster.fsm, "n2", &error), STATUS_LIMIT);
    little_cluster_join(&cluster, 2);
    little_cluster_run(&cluster, SECOND);
    assert_int_equal(control_check_drain(&cluster.control, &cluster.fsm, "n2", &error), STATUS_OK);
    end();
}

static void test_an_accepted_loss_need_not_wait(void **state)
{
    (void)state;
    make(1);
    assert_int_equal(wish("n1", PROTO_WISH_DRAINING, 600, true), STATUS_OK);
    await_empty("n1", 0, 3 * SECOND);
    assert_int_equal(wish("n1", PROTO_WISH_OPEN, 0, false), STATUS_OK);
    little_cluster_run(&cluster, 3 * SECOND);
    assert_int_equal(count_ready("m"), 1);
    assert_int_equal(cluster.fsm.replicas.count, 1);
    end();
}

/* What has room elsewhere is not lost, whatever was accepted. */
static void test_an_accepted_loss_is_only_that_of_what_has_no_room(void **state)
{
    (void)state;
    make(2);
    assert_int_equal(wish("n1", PROTO_WISH_DRAINING, 600, true), STATUS_OK);
    await_empty("n1", 1, 10 * SECOND);
    end();
}

static void test_a_chain_leaves_whole(void **state)
{
    (void)state;
    little_cluster_open(&cluster, 4);
    little_cluster_run(&cluster, SECOND);
    little_cluster_chain(&cluster, "m", 1, 100, 2);
    little_cluster_await(&cluster, "m/1", PROTO_REPLICA_READY, 3 * SECOND);
    assert_int_equal(wish("n2", PROTO_WISH_DRAINING, 600, false), STATUS_OK);
    await_empty("n2", 1, 15 * SECOND);
    assert_string_equal(node_of("m/2"), "n3");
    assert_int_equal(little_cluster_processes(&cluster, "m/1"), 0);
    end();
}

/* A third of the nodes and more is silent: that is rather the network, until somebody says that they are lost. */
static void test_lost_nodes_are_forgotten_one_by_one(void **state)
{
    (void)state;
    struct error error;
    make(4);
    little_cluster_run(&cluster, 3 * SECOND);
    assert_int_equal(forget("n1", false), STATUS_CONFLICT); /* it has a replica */
    assert_int_equal(control_check_remove(&cluster.control, "n1", true, cluster.now_us, &error), STATUS_BUSY);
    little_cluster_kill_node(&cluster, 0);
    little_cluster_kill_node(&cluster, 1);
    little_cluster_run(&cluster, 20 * SECOND);
    assert_true(cluster.control.frozen);
    assert_string_equal(node_of("m/1"), "n1");
    const uint64_t epoch = fsm_replica(&cluster.fsm, "m/1")->epoch;
    assert_int_equal(control_check_remove(&cluster.control, "n1", true, cluster.now_us, &error), STATUS_OK);
    assert_int_equal(forget("n1", true), STATUS_OK);
    assert_int_equal(fsm_replica(&cluster.fsm, "m/1")->state, PROTO_REPLICA_LOST);
    little_cluster_await(&cluster, "m/1", PROTO_REPLICA_READY, 3 * SECOND);
    assert_string_equal(node_of("m/1"), "n3");
    assert_true(fsm_replica(&cluster.fsm, "m/1")->epoch > epoch);
    little_cluster_run(&cluster, 20 * SECOND);
    assert_null(fsm_node(&cluster.fsm, "n1"));
    assert_int_equal(forget("n2", false), STATUS_OK);
    assert_int_equal(forget("n2", false), STATUS_NOT_FOUND);

    little_cluster_start_node(&cluster, 0); /* it was not lost after all: it ends what went elsewhere */
    little_cluster_run(&cluster, 5 * SECOND);
    assert_int_equal(fsm_node(&cluster.fsm, "n1")->state, PROTO_NODE_UP);
    assert_int_equal(little_cluster_processes(&cluster, "m/1"), 1);
    end();
}

static void await_rest(const char *replica)
{
    for (const uint64_t end_us = cluster.now_us + 10 * SECOND; little_cluster_processes(&cluster, replica) > 0;) {
        assert_true(cluster.now_us < end_us);
        little_cluster_run(&cluster, LITTLE_STEP_US);
    }
}

/* m/1 on n1 and m/2 on n2, and n3 has room for either. */
static void make_pair(void)
{
    struct error error;
    make(3);
    assert_int_equal(control_check_rest(&cluster.control, &cluster.fsm, "n1", &error),
                     STATUS_LIMIT); /* nobody else serves m */
    little_cluster_model(&cluster, "m", 2, 100);
    little_cluster_await(&cluster, "m/2", PROTO_REPLICA_READY, 2 * SECOND);
    assert_string_equal(node_of("m/2"), "n2");
    assert_int_equal(control_check_rest(&cluster.control, &cluster.fsm, "n2", &error), STATUS_OK);
}

static void test_a_node_that_starts_anew_keeps_its_places(void **state)
{
    (void)state;
    struct error error;
    make_pair();
    const uint64_t epoch = fsm_replica(&cluster.fsm, "m/2")->epoch;
    assert_int_equal(wish("n2", PROTO_WISH_RESTING, 0, false), STATUS_INVALID); /* it would be for ever */
    assert_int_equal(wish("n2", PROTO_WISH_RESTING, 600, false), STATUS_OK);
    await_rest("m/2");
    assert_int_equal(control_check_rest(&cluster.control, &cluster.fsm, "n1", &error),
                     STATUS_LIMIT); /* not both at once */
    little_cluster_kill_node(&cluster, 1);
    little_cluster_run(&cluster, 300 * (uint64_t)SECOND);
    assert_string_equal(node_of("m/2"), "n2");
    little_cluster_new_leader(&cluster);
    little_cluster_run(&cluster, 30 * SECOND);
    assert_string_equal(node_of("m/2"), "n2");
    assert_false(has_replicas("n3"));
    little_cluster_start_node(&cluster, 1);
    little_cluster_run(&cluster, SECOND);
    little_cluster_await(&cluster, "m/2", PROTO_REPLICA_READY, 5 * SECOND);
    assert_int_equal(fsm_replica(&cluster.fsm, "m/2")->epoch, epoch);
    assert_int_equal(fsm_node(&cluster.fsm, "n2")->wish, PROTO_WISH_OPEN);
    end();
}

static void test_a_rest_ends(void **state)
{
    (void)state;
    make_pair();
    assert_int_equal(wish("n2", PROTO_WISH_RESTING, 60, false), STATUS_OK);
    await_rest("m/2");
    little_cluster_run(&cluster, 70 * SECOND); /* its machine never stopped */
    little_cluster_await(&cluster, "m/2", PROTO_REPLICA_READY, 5 * SECOND);
    assert_string_equal(node_of("m/2"), "n2");
    assert_int_equal(wish("n2", PROTO_WISH_RESTING, 60, false), STATUS_OK);
    await_rest("m/2");
    little_cluster_kill_node(&cluster, 1);
    little_cluster_run(&cluster, 70 * SECOND); /* and now it does not come back */
    little_cluster_await(&cluster, "m/3", PROTO_REPLICA_READY, 5 * SECOND);
    assert_string_equal(node_of("m/3"), "n3");
    end();
}

/* The stages of a chain end and begin together. */
static void test_a_chain_rests_as_a_whole(void **state)
{
    (void)state;
    little_cluster_open(&cluster, 2);
    little_cluster_run(&cluster, SECOND);
    little_cluster_chain(&cluster, "c", 1, 100, 2);
    little_cluster_await(&cluster, "c/1", PROTO_REPLICA_READY, 5 * SECOND);
    assert_int_equal(wish("n2", PROTO_WISH_RESTING, 600, true), STATUS_OK);
    await_rest("c/1");
    little_cluster_run(&cluster, 20 * SECOND);
    assert_int_equal(little_cluster_processes(&cluster, "c/1"), 0);
    little_cluster_kill_node(&cluster, 1);
    little_cluster_run(&cluster, 10 * SECOND);
    little_cluster_start_node(&cluster, 1);
    little_cluster_run(&cluster, SECOND);
    little_cluster_await(&cluster, "c/1", PROTO_REPLICA_READY, 10 * SECOND);
    assert_int_equal(little_cluster_processes(&cluster, "c/1"), 2);
    end();
}

static enum proto_stop_state stop_of(size_t node)
{
    return control_stop_state(&cluster.control, &cluster.fsm, cluster.nodes[node].name);
}

static void assert_nodes_needed(const char *line)
{
    struct metrics *metrics = metrics_new();
    struct buf page;
    buf_init(&page, 1 << 16);
    facts_of_scaling(&cluster.fsm, &cluster.control.scaling, metrics);
    metrics_print(metrics, &page);
    assert_non_null(strstr(buf_text(&page), line));
    buf_free(&page);
    metrics_free(metrics);
}

static void test_an_agent_that_exits_drains_until_its_successor_reports(void **state)
{
    (void)state;
    const enum proto_node_wish wishes[] = {PROTO_WISH_OPEN, PROTO_WISH_CORDONED, PROTO_WISH_DRAINING};
    for (size_t i = 0; i < COUNT_OF(wishes); i++) {
        struct fsm copy;
        struct buf snapshot;
        make(2);
        assert_int_equal(wish("n1", wishes[i], 0, false), STATUS_OK);
        cluster.nodes[0].stops_in_s = 600;
        assert_int_equal(stop_of(0), PROTO_STOP_UNKNOWN);
        for (const uint64_t end_us = cluster.now_us + 10 * (uint64_t)SECOND; stop_of(0) != PROTO_STOP_DRAINED;) {
            assert_true(cluster.now_us < end_us);
            little_cluster_run(&cluster, LITTLE_STEP_US);
            assert_true(count_ready("m") >= 1);
            if (wishes[i] != PROTO_WISH_DRAINING) { /* or an autoscaler would undo its own step */
                assert_nodes_needed("shoal_nodes_needed 1\n");
            }
        }
        assert_string_equal(node_of("m/2"), "n2");
        little_cluster_kill_node(&cluster, 0);
        little_cluster_run(&cluster, 5 * (uint64_t)SECOND);
        buf_init(&snapshot, 1 << 20);
        fsm_init(&copy);
        assert_int_equal(fsm_snapshot(&cluster.fsm, &snapshot, &(struct error){0}), STATUS_OK);
        assert_int_equal(fsm_restore(&copy, buf_bytes(&snapshot), &(struct error){0}), STATUS_OK);
        assert_true(fsm_node(&copy, "n1")->stopping);
        assert_int_equal(fsm_node(&copy, "n1")->wish_after, wishes[i]);
        little_cluster_start_node(&cluster, 0);
        little_cluster_run(&cluster, SECOND);
        assert_false(fsm_node(&cluster.fsm, "n1")->stopping);
        assert_int_equal(fsm_node(&cluster.fsm, "n1")->wish, wishes[i]);
        fsm_free(&copy);
        buf_free(&snapshot);
        end();
    }
}

static void test_nodes_that_have_drained_and_exited_freeze_nothing(void **state)
{
    (void)state;
    make(4);
    for (size_t i = 1; i < 4; i++) {
        cluster.nodes[i].stops_in_s = 600;
    }
    little_cluster_run(&cluster, SECOND);
    for (size_t i = 1; i < 4; i++) {
        assert_int_equal(stop_of(i), PROTO_STOP_DRAINED);
        little_cluster_kill_node(&cluster, i);
    }
    little_cluster_run(&cluster, 5 * (uint64_t)SECOND);
    assert_false(cluster.control.frozen);
    assert_int_equal(fsm_node(&cluster.fsm, "n4")->state, PROTO_NODE_DOWN);
    end();
}

/* A rolling restart without a spare node, which does not wait for its pods. */
static void test_of_two_that_exit_without_room_one_serves_on(void **state)
{
    (void)state;
    make(2);
    little_cluster_model(&cluster, "m", 2, 100);
    little_cluster_await(&cluster, "m/2", PROTO_REPLICA_READY, 2 * (uint64_t)SECOND);
    cluster.nodes[0].stops_in_s = cluster.nodes[1].stops_in_s = 600;
    little_cluster_run(&cluster, 10 * (uint64_t)SECOND);
    assert_int_equal(stop_of(0), PROTO_STOP_DRAINED);
    assert_int_equal(stop_of(1), PROTO_STOP_DRAINING);
    assert_int_equal(count_ready("m"), 1);
    little_cluster_kill_node(&cluster, 0);
    little_cluster_start_node(&cluster, 0);
    await_empty("n2", 1, 10 * (uint64_t)SECOND);
    end();
}

static void test_the_last_replica_serves_until_the_agents_deadline(void **state)
{
    (void)state;
    make(1);
    cluster.nodes[0].stops_in_s = 30;
    little_cluster_run(&cluster, 28 * (uint64_t)SECOND);
    assert_int_equal(count_ready("m"), 1);
    little_cluster_run(&cluster, 4 * (uint64_t)SECOND);
    assert_int_equal(stop_of(0), PROTO_STOP_DRAINED);
    end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_cordoned_node_keeps_what_it_has_and_gets_nothing),
        cmocka_unit_test(test_a_node_that_starts_anew_keeps_its_places),
        cmocka_unit_test(test_a_rest_ends),
        cmocka_unit_test(test_a_chain_rests_as_a_whole),
        cmocka_unit_test(test_a_drained_nodes_replica_leaves_when_its_substitute_serves),
        cmocka_unit_test(test_a_new_leader_goes_on_with_a_drain),
        cmocka_unit_test(test_a_drain_can_be_called_off),
        cmocka_unit_test(test_a_substitute_that_is_not_needed_after_all_hands_over_its_streams),
        cmocka_unit_test(test_without_room_elsewhere_a_replica_stays_until_the_deadline),
        cmocka_unit_test(test_an_accepted_loss_need_not_wait),
        cmocka_unit_test(test_an_accepted_loss_is_only_that_of_what_has_no_room),
        cmocka_unit_test(test_a_chain_leaves_whole),
        cmocka_unit_test(test_lost_nodes_are_forgotten_one_by_one),
        cmocka_unit_test(test_an_agent_that_exits_drains_until_its_successor_reports),
        cmocka_unit_test(test_nodes_that_have_drained_and_exited_freeze_nothing),
        cmocka_unit_test(test_of_two_that_exit_without_room_one_serves_on),
        cmocka_unit_test(test_the_last_replica_serves_until_the_agents_deadline),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
