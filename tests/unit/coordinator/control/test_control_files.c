/* Promises about models' files, on the little cluster: a replica ends up where they are, however few nodes have them; where
 * nobody has them, it says so and comes to rest; and it serves as soon as they come. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "tests/unit/coordinator/commands.h"
#include "tests/unit/coordinator/control/little_cluster.h"

enum { SECOND = 1000000, NODES = 4 };

#define DIGEST "9f2c51d0c6a84e0b7d3f9a1e5b8c2f4d6071e3a9b5c7d8f0123456789abcdef0"

static struct little_cluster cluster;

/* Only those nodes have the files. */
static void make(bool has_first, size_t has_last)
{
    little_cluster_open(&cluster, NODES);
    for (size_t i = 0; i < NODES; i++) {
        cluster.nodes[i].lacks_files = i < has_last && !(i == 0 && has_first);
    }
    little_cluster_run(&cluster, SECOND);
    const struct proto_cmd_model_put command = {.model = {.name = BYTES_LITERAL("m"),
                                                          .path = BYTES_LITERAL("/models/m.gguf"),
                                                          .replicas = 1,
                                                          .memory_bytes = 100,
                                                          .files = BYTES_LITERAL("file " DIGEST " 1000 m.gguf\n")}};
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &command), STATUS_OK);
}

static void check_rest(void)
{
    const uint64_t index = cluster.fsm.index;
    little_cluster_run(&cluster, 100 * SECOND);
    assert_int_equal(cluster.fsm.index, index);
    assert_int_equal(cluster.refused, 0);
}

static void test_a_replica_finds_the_node_that_has_the_files(void **state)
{
    (void)state;
    make(false, NODES - 1);
    little_cluster_await(&cluster, "m/1", PROTO_REPLICA_READY, 60 * SECOND);
    assert_string_equal(fsm_replica_node(fsm_replica(&cluster.fsm, "m/1")), "n4");
    assert_int_equal(cluster.starts, 1);
    check_rest();
    little_cluster_close(&cluster);
}

static void test_where_nobody_has_them_it_rests_and_says_why(void **state)
{
    (void)state;
    make(false, NODES);
    little_cluster_run(&cluster, 200 * SECOND);
    const struct fsm_replica *replica = fsm_replica(&cluster.fsm, "m/1");
    assert_int_equal(replica->state, PROTO_REPLICA_FAILED);
    assert_string_equal(replica->reason, "no such file");
    assert_int_equal(cluster.starts, 0);
    check_rest();
    for (size_t i = 0; i < NODES; i++) {
        cluster.nodes[i].lacks_files = false;
    }
    little_cluster_await(&cluster, "m/1", PROTO_REPLICA_READY, 60 * SECOND);
    little_cluster_close(&cluster);
}

static void test_new_replicas_go_where_the_files_are_known_to_be(void **state)
{
    (void)state;
    make(true, NODES);
    little_cluster_await(&cluster, "m/1", PROTO_REPLICA_READY, 60 * SECOND);
    assert_string_equal(fsm_replica_node(fsm_replica(&cluster.fsm, "m/1")), "n1");
    little_cluster_remove_model(&cluster, "m");
    little_cluster_run(&cluster, 5 * SECOND);
    little_cluster_model(&cluster, "other", 1, 5000); /* n1 is the fullest now */
    little_cluster_await(&cluster, "other/1", PROTO_REPLICA_READY, 60 * SECOND);
    const struct proto_cmd_model_put command = {.model = {.name = BYTES_LITERAL("again"),
                                                          .path = BYTES_LITERAL("/models/m.gguf"),
                                                          .replicas = 1,
                                                          .memory_bytes = 100,
                                                          .files = BYTES_LITERAL("file " DIGEST " 1000 m.gguf\n")}};
    assert_int_equal(apply(&cluster.fsm, PROTO_CMD_MODEL_PUT, &command), STATUS_OK);
    little_cluster_await(&cluster, "again/1", PROTO_REPLICA_READY, 3 * SECOND);
    assert_string_equal(fsm_replica_node(fsm_replica(&cluster.fsm, "again/1")), "n1");
    little_cluster_close(&cluster);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_replica_finds_the_node_that_has_the_files),
        cmocka_unit_test(test_where_nobody_has_them_it_rests_and_says_why),
        cmocka_unit_test(test_new_replicas_go_where_the_files_are_known_to_be),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
