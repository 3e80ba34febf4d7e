/* Voters in one process, by seeds: whatever the network and the disks do, an acknowledged write stays, and all states
 * agree. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/check.h"
#include "base/log.h"
#include "tests/support/seeds.h"
#include "tests/unit/coordinator/consensus/cluster_faults.h"

static struct cluster cluster;

/* ---- without faults ---------------------------------------------------------------------------------------------- */

static void test_three_voters_elect_and_commit(void **state)
{
    (void)state;
    cluster_start(&cluster, 1, 3);
    cluster_run(&cluster, 1000);
    assert_non_null(cluster_leader(&cluster));
    cluster_run_with_load(&cluster, 1000, 500);
    cluster_settle(&cluster);
    assert_int_equal(cluster.acknowledged_count, cluster.values);
    for (unsigned i = 0; i < 3; i++)
        assert_int_equal(cluster.nodes[i].state.count, cluster.values);
    cluster_stop(&cluster);
}

static void test_single_voter_commits_alone(void **state)
{
    (void)state;
    cluster_start(&cluster, 1, 1);
    cluster_run(&cluster, 50);
    cluster_run_with_load(&cluster, 200, 500);
    cluster_crash(&cluster, 0);
    cluster_settle(&cluster);
    assert_true(cluster.acknowledged_count > 0);
    cluster_stop(&cluster);
}

/* The leader dies; with T = 200 the next write is acknowledged within 400 ms and a margin for ticks (10 ms), the
 * network's 2 ms a hop and the disks' 2 ms a batch. */
static void leader_dies(uint64_t seed)
{
    cluster_start(&cluster, seed, 3);
    cluster.election_timeout_ms = 200;
    for (unsigned i = 0; i < 3; i++)
        cluster_crash(&cluster, i);
    for (unsigned i = 0; i < 3; i++)
        cluster_restart(&cluster, i);
    cluster_run(&cluster, 2000);
    struct cluster_node *leader = cluster_leader(&cluster);
    assert_non_null(leader);
    cluster_crash(&cluster, (unsigned)leader->id - 1);
    unsigned before = cluster.acknowledged_count, ms = 0;
    while (cluster.acknowledged_count == before && ms < 2000) {
        if (cluster_leader(&cluster) != NULL)
            cluster_propose(&cluster);
        cluster_step(&cluster);
        ms++;
    }
    assert_in_range(ms, 1, 400);
    cluster_settle(&cluster);
    cluster_stop(&cluster);
}

static void test_failover_is_fast(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 10)
        leader_dies(seed);
}

/* ---- with faults ------------------------------------------------------------------------------------------------- */

static void lossy_network(uint64_t seed)
{
    cluster_start(&cluster, seed, 3);
    cluster.loss_permille = 100;
    cluster.delay_us_max = 30000; /* reorders: ticks and heartbeats are closer together */
    cluster_run_with_load(&cluster, 4000, 300);
    cluster_settle(&cluster);
    assert_true(cluster.acknowledged_count > 20);
    cluster_stop(&cluster);
}

static void test_lossy_reordering_network(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 10)
        lossy_network(seed);
}

static void test_crashes_and_partitions_of_three(void **state)
{
    (void)state;
    unsigned longest_ms = 0;
    FOR_EACH_SEED (seed, 1, 300)
        longest_ms = MAX_OF(longest_ms, cluster_crashes_and_partitions(&cluster, seed, 3));
    print_message("longest time to settle: %u ms\n", longest_ms);
}

static void test_crashes_and_partitions_of_five(void **state)
{
    (void)state;
    unsigned longest_ms = 0;
    FOR_EACH_SEED (seed, 1, 100)
        longest_ms = MAX_OF(longest_ms, cluster_crashes_and_partitions(&cluster, seed, 5));
    print_message("longest time to settle: %u ms\n", longest_ms);
}

/* A voter that was away for longer than the others' logs reach back gets a snapshot. */
static void test_a_voter_far_behind_gets_a_snapshot(void **state)
{
    (void)state;
    cluster_start(&cluster, 7, 3);
    cluster_run(&cluster, 1000);
    cluster_crash(&cluster, 2);
    cluster_run_with_load(&cluster, 4000, 300);
    cluster_settle(&cluster);
    assert_int_equal(cluster.nodes[2].restores, 1);
    assert_true(cluster.nodes[0].restores == 0);
    cluster_stop(&cluster);
}

/* Two of three are left, and one of these is so far behind that it needs a snapshot: nothing commits before it has it.
 * The snapshot is lost on its way, or (odd seeds) the answer that it arrived. */
static void snapshot_is_lost(uint64_t seed)
{
    cluster_start(&cluster, seed, 3);
    cluster_run(&cluster, 1000);
    struct cluster_node *leader = cluster_leader(&cluster);
    assert_non_null(leader);
    unsigned behind = (unsigned)leader->id % 3, third = (behind + 1) % 3;
    cluster_crash(&cluster, behind);
    cluster_run_with_load(&cluster, 2000, 300);
    cluster_crash(&cluster, third);
    cluster_run(&cluster, 10); /* what it still said has arrived */
    cluster_restart(&cluster, behind);
    struct cluster_node *node = &cluster.nodes[behind];
    cluster.snapshots_lost = seed % 2 == 0;
    unsigned before = cluster.acknowledged_count, ms = 0;
    for (; cluster.acknowledged_count == before && ms < 10000; ms++) {
        node->mute = seed % 2 == 1 && cluster.snapshots > 0 && node->restores == 0;
        cluster_propose(&cluster);
        cluster_step(&cluster);
    }
    assert_true(node->restores > 0);
    assert_in_range(ms, 1, 1500); /* with an election of up to 2 T on the way */
    cluster_settle(&cluster);
    cluster_stop(&cluster);
}

static void test_a_lost_snapshot_stops_nothing(void **state)
{
    (void)state;
    FOR_EACH_SEED (seed, 1, 20)
        snapshot_is_lost(seed);
}

/* One that takes longer than anybody's patience arrives all the same, and is sent once. */
static void test_a_slow_snapshot_is_not_repeated(void **state)
{
    (void)state;
    cluster_start(&cluster, 1, 3);
    cluster_run(&cluster, 1000);
    cluster_crash(&cluster, 2);
    cluster_run_with_load(&cluster, 2000, 300);
    cluster_restart(&cluster, 2);
    cluster.snapshot_delay_us = 40000000;
    cluster_run(&cluster, 39000);
    assert_int_equal(cluster.nodes[2].restores, 0);
    cluster_run(&cluster, 3000);
    assert_int_equal(cluster.nodes[2].restores, 1);
    assert_int_equal(cluster.snapshots, 1);
    cluster_settle(&cluster);
    cluster_stop(&cluster);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_three_voters_elect_and_commit),
        cmocka_unit_test(test_single_voter_commits_alone),
        cmocka_unit_test(test_failover_is_fast),
        cmocka_unit_test(test_lossy_reordering_network),
        cmocka_unit_test(test_crashes_and_partitions_of_three),
        cmocka_unit_test(test_crashes_and_partitions_of_five),
        cmocka_unit_test(test_a_voter_far_behind_gets_a_snapshot),
        cmocka_unit_test(test_a_lost_snapshot_stops_nothing),
        cmocka_unit_test(test_a_slow_snapshot_is_not_repeated),
    };
    log_set_level(LOG_ERROR);
    return cmocka_run_group_tests(tests, NULL, NULL);
}
