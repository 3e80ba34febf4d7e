/* Promises about memory, on the little cluster: a model added without a number gets the one that agents find; what does
 * not fit where it was placed moves to a node with room, or is pending with both numbers, and no engine was started for
 * it; what is ready stays; and whatever is wanted of whatever nodes, it comes to rest. */
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/crypto.h"
#include "sched/placement/place.h"
#include "tests/support/seeds.h"
#include "tests/unit/coordinator/commands.h"
#include "tests/unit/coordinator/control/little_cluster.h"

enum { SECOND = 1000000 };
static const uint64_t MIB = 1 << 20;

static struct little_cluster cluster;

/* Replicas of `model` take so many MiB, `shared` of them together on one machine. */
static struct little_needs *needs(const char *model, uint64_t own, uint64_t shared)
{
    struct little_needs *added = &cluster.needs[cluster.needs_count++];
    assert_true(cluster.needs_count <= LITTLE_MODELS);
    *added = (struct little_needs){.needs = {.work_bytes = own * MIB, .shared_bytes = shared * MIB}};
    snprintf(added->model, sizeof(added->model), "%s", model);
    return added;
}

/* Three nodes that have room for 90, 180 and 270 MiB of replicas. */
static void make(void)
{
    little_cluster_open(&cluster, 3);
    for (size_t i = 0; i < LITTLE_NODES; i++) {
        cluster.nodes[i].memory_bytes = (i + 1) * 100 * MIB;
    }
}

static const struct fsm_replica *replica(const char *name)
{
    const struct fsm_replica *found = fsm_replica(&cluster.fsm, name);
    assert_non_null(found);
    return found;
}

static uint64_t number_of(const char *model)
{
    return fsm_model(&cluster.fsm, model)->spec->memory_bytes;
}

static void check_rest(void)
{
    const uint64_t index = cluster.fsm.index;
    little_cluster_run(&cluster, 40 * SECOND);
    assert_int_equal(cluster.fsm.index, index);
    assert_int_equal(cluster.refused, 0);
}

static void test_a_model_gets_its_number(void **state)
{
    (void)state;
    make();
    needs("m", 50, 0);
    little_cluster_run(&cluster, SECOND);
    little_cluster_model(&cluster, "m", 2, 0);
    little_cluster_await(&cluster, "m/1", PROTO_REPLICA_READY, 3 * SECOND);
    little_cluster_await(&cluster, "m/2", PROTO_REPLICA_READY, 3 * SECOND);
    little_cluster_run(&cluster, SECOND);
    assert_int_equal(number_of("m"), 50 * MIB);
    check_rest();
    little_cluster_close(&cluster);
}

/* By 4 % it may be off, by 10 % not; and what has taken less may still come to take it. */
static void test_the_number_is_corrected_by_what_engines_took(void **state)
{
    (void)state;
    static const uint64_t taken[] = {52, 45, 55}, number[] = {50, 50, 55};
    for (size_t i = 0; i < COUNT_OF(taken); i++) {
        make();
        needs("m", 50, 0)->taken_bytes = taken[i] * MIB;
        little_cluster_run(&cluster, SECOND);
        little_cluster_model(&cluster, "m", 1, 0);
        little_cluster_await(&cluster, "m/1", PROTO_REPLICA_READY, 3 * SECOND);
        little_cluster_run(&cluster, SECOND);
        assert_int_equal(number_of("m"), number[i] * MIB);
        check_rest();
        little_cluster_close(&cluster);
    }
}

static void test_too_large_for_every_node_starts_nothing(void **state)
{
    (void)state;
    make();
    needs("m", 500, 0);
    little_cluster_run(&cluster, SECOND);
    little_cluster_model(&cluster, "m", 2, 0);
    little_cluster_run(&cluster, 5 * SECOND);
    for (int i = 1; i <= 2; i++) {
        char name[8];
        snprintf(name, sizeof(name), "m/%d", i);
        assert_int_equal(replica(name)->state, PROTO_REPLICA_PENDING);
        assert_non_null(strstr(replica(name)->reason, "needs 500 MiB"));
        assert_non_null(strstr(replica(name)->reason, "more than 270 MiB"));
    }
    assert_int_equal(cluster.starts, 0);
    assert_true(control_is_settled(&cluster.control, &cluster.fsm));
    check_rest();
    little_cluster_close(&cluster);
}

static void test_it_moves_to_the_node_with_room(void **state)
{
    (void)state;
    make();
    needs("m", 200, 0);
    little_cluster_run(&cluster, SECOND);
    little_cluster_model(&cluster, "m", 1, 0);
    little_cluster_run(&cluster, 200000);
    assert_string_equal(replica("m/1")->stages[0].node, "n1"); /* all are free, and the first name is taken */
    little_cluster_await(&cluster, "m/1", PROTO_REPLICA_READY, 5 * SECOND);
    assert_string_equal(replica("m/1")->stages[0].node, "n3");
    assert_int_equal(cluster.starts, 1);
    check_rest();
    little_cluster_close(&cluster);
}

/* Both fit alone, and come at once, before anybody knows their numbers. */
static void test_two_that_do_not_fit_together_part(void **state)
{
    (void)state;
    make();
    cluster.nodes[0].memory_bytes = cluster.nodes[1].memory_bytes = 10 * MIB;
    needs("a", 150, 0);
    needs("b", 150, 0);
    little_cluster_run(&cluster, SECOND);
    little_cluster_model(&cluster, "a", 1, 0);
    little_cluster_model(&cluster, "b", 1, 0);
    little_cluster_run(&cluster, 10 * SECOND);
    assert_int_equal((replica("a/1")->state == PROTO_REPLICA_READY) + (replica("b/1")->state == PROTO_REPLICA_READY),
                     1);
    assert_int_equal(cluster.starts, 1);
    check_rest();
    little_cluster_join(&cluster, 3);
    little_cluster_await(&cluster, "a/1", PROTO_REPLICA_READY, 40 * SECOND);
    little_cluster_await(&cluster, "b/1", PROTO_REPLICA_READY, 40 * SECOND);
    little_cluster_close(&cluster);
}

/* Three nodes on one machine: 60 MiB of their own each, and 90 MiB together. */
static void test_shared_weights_count_once(void **state)
{
    (void)state;
    make();
    needs("m", 60, 90);
    little_cluster_run(&cluster, SECOND);
    little_cluster_model(&cluster, "m", 3, 0);
    for (int i = 1; i <= 3; i++) {
        char name[8];
        snprintf(name, sizeof(name), "m/%d", i);
        little_cluster_await(&cluster, name, PROTO_REPLICA_READY, 5 * SECOND);
    }
    little_cluster_run(&cluster, SECOND);
    assert_int_equal(number_of("m"), 90 * MIB);
    check_rest();
    little_cluster_close(&cluster);
}

static void test_what_is_ready_stays(void **state)
{
    (void)state;
    make();
    struct little_needs *known = needs("m", 80, 0);
    little_cluster_run(&cluster, SECOND);
    little_cluster_model(&cluster, "m", 1, 0);
    known->taken_bytes = 120 * MIB; /* more than n1 should give away */
    little_cluster_await(&cluster, "m/1", PROTO_REPLICA_READY, 3 * SECOND);
    const uint64_t epoch = replica("m/1")->epoch;
    little_cluster_run(&cluster, SECOND);
    assert_int_equal(number_of("m"), 120 * MIB);
    little_cluster_kill_engine(&cluster, 0, "m/1"); /* it was ready there, and starts there again */
    little_cluster_run(&cluster, 200000);
    little_cluster_await(&cluster, "m/1", PROTO_REPLICA_READY, 3 * SECOND);
    assert_int_equal(replica("m/1")->epoch, epoch);
    check_rest();
    little_cluster_close(&cluster);
}

static void test_missing_files_are_named_and_nothing_starts(void **state)
{
    (void)state;
    make();
    struct little_needs *known = needs("m", 0, 0);
    known->problem = "/models/x.gguf: no such file";
    little_cluster_run(&cluster, SECOND);
    little_cluster_model(&cluster, "m", 1, 0);
    little_cluster_await(&cluster, "m/1", PROTO_REPLICA_FAILED, 3 * SECOND);
    little_cluster_run(&cluster, SECOND);
    assert_string_equal(replica("m/1")->reason, known->problem);
    check_rest(); /* tried again and again, and no news */
    assert_int_equal(cluster.starts, 0);
    known->problem = NULL;
    known->needs.work_bytes = 10 * MIB;
    little_cluster_await(&cluster, "m/1", PROTO_REPLICA_READY, 40 * SECOND);
    little_cluster_close(&cluster);
}

static void test_a_chain_moves_as_one(void **state)
{
    (void)state;
    make();
    needs("m", 150, 0); /* each stage */
    little_cluster_run(&cluster, SECOND);
    little_cluster_chain(&cluster, "m", 1, 0, 2);
    little_cluster_await(&cluster, "m/1", PROTO_REPLICA_READY, 10 * SECOND);
    assert_false(fsm_replica_is_on(replica("m/1"), "n1"));
    assert_int_equal(number_of("m"), 300 * MIB);
    check_rest();
    little_cluster_close(&cluster);
}

/* No node's engines have more than its share of what is theirs alone. */
static void check_room(void)
{
    for (size_t i = 0; i < LITTLE_NODES; i++) {
        uint64_t taken = 0;
        for (size_t j = 0; j < LITTLE_PROCESSES; j++) {
            const struct little_process *process = &cluster.nodes[i].processes[j];
            for (size_t k = 0; process->pid != 0 && k < cluster.needs_count; k++) {
                const bool is_its = strcmp(replica(process->replica)->model, cluster.needs[k].model) == 0;
                taken += is_its ? cluster.needs[k].needs.work_bytes : 0;
            }
        }
        assert_true(taken <= place_share(cluster.nodes[i].memory_bytes));
    }
}

static void test_whatever_is_wanted_comes_to_rest(void **state)
{
    (void)state;
    static const char *const names[] = {"a", "b", "c", "d", "e"};
    FOR_EACH_SEED (seed, 1, 100) {
        struct rng rng;
        rng_init(&rng, seed);
        little_cluster_open(&cluster, LITTLE_NODES);
        for (size_t i = 0; i < LITTLE_NODES; i++) {
            cluster.nodes[i].memory_bytes = (50 + rng_below(&rng, 300)) * MIB;
        }
        for (size_t i = 0; i < COUNT_OF(names); i++) {
            needs(names[i], 10 + rng_below(&rng, 150), rng_below(&rng, 3) == 0 ? rng_below(&rng, 100) : 0);
        }
        for (int event = 0; event < 15; event++) {
            const char *name = names[rng_below(&rng, COUNT_OF(names))];
            const size_t node = rng_below(&rng, LITTLE_NODES);
            switch (rng_below(&rng, 6)) {
            case 0:
                if (fsm_model(&cluster.fsm, name) != NULL) {
                    little_cluster_remove_model(&cluster, name);
                }
                break;
            case 1:
                if (cluster.nodes[node].up) {
                    little_cluster_restart_agent(&cluster, node);
                }
                break;
            case 2:
                little_cluster_new_leader(&cluster);
                break;
            default: /* a number that somebody guessed, or none */
                little_cluster_chain(&cluster, name, 1 + rng_below(&rng, 3),
                                     rng_below(&rng, 2) * rng_below(&rng, 200) * MIB, 1 + rng_below(&rng, 2));
                break;
            }
            little_cluster_run(&cluster, (1 + rng_below(&rng, 30)) * 100000);
        }
        little_cluster_run(&cluster, 120 * SECOND);
        const uint64_t index = cluster.fsm.index;
        little_cluster_run(&cluster, 60 * SECOND);
        assert_int_equal(cluster.fsm.index, index);
        for (size_t i = 0; i < cluster.fsm.replicas.count; i++) {
            const struct fsm_replica *known = FSM_AT(cluster.fsm.replicas, fsm_replica, i);
            assert_true(known->state == PROTO_REPLICA_READY || known->state == PROTO_REPLICA_PENDING);
        }
        check_room();
        little_cluster_close(&cluster);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_model_gets_its_number),
        cmocka_unit_test(test_the_number_is_corrected_by_what_engines_took),
        cmocka_unit_test(test_too_large_for_every_node_starts_nothing),
        cmocka_unit_test(test_it_moves_to_the_node_with_room),
        cmocka_unit_test(test_two_that_do_not_fit_together_part),
        cmocka_unit_test(test_shared_weights_count_once),
        cmocka_unit_test(test_what_is_ready_stays),
        cmocka_unit_test(test_missing_files_are_named_and_nothing_starts),
        cmocka_unit_test(test_a_chain_moves_as_one),
        cmocka_unit_test(test_whatever_is_wanted_comes_to_rest),
    };
    return crypto_init() == STATUS_OK ? cmocka_run_group_tests(tests, NULL, NULL) : 1;
}
