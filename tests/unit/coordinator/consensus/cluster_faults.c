/* cluster_faults: see cluster_faults.h. */
#include "tests/unit/coordinator/consensus/cluster_faults.h"

void cluster_run_with_load(struct cluster *cluster, unsigned ms, unsigned proposals_permille)
{
    for (unsigned i = 0; i < ms; i++) {
        if (rng_below(&cluster->rng, 1000) < proposals_permille)
            cluster_propose(cluster);
        cluster_step(cluster);
    }
}

void cluster_disturb(struct cluster *cluster)
{
    struct cluster_node *node = &cluster->nodes[rng_below(&cluster->rng, cluster->nodes_count)];
    switch (rng_below(&cluster->rng, 4)) {
    case 0:
        cluster_crash(cluster, (unsigned)node->id - 1);
        break;
    case 1:
        node->cut_off = !node->cut_off;
        break;
    case 2:
        cluster->disk_permille = rng_below(&cluster->rng, 2) != 0 ? 900 : 20;
        break;
    default:
        cluster->loss_permille = (unsigned)rng_below(&cluster->rng, 200);
        cluster->delay_us_max = (unsigned)rng_below(&cluster->rng, 50000);
        break;
    }
}

unsigned cluster_crashes_and_partitions(struct cluster *cluster, uint64_t seed, unsigned nodes)
{
    cluster_start(cluster, seed, nodes);
    cluster->snapshot_threshold = 16 + (unsigned)rng_below(&cluster->rng, 100);
    for (unsigned round = 0; round < 40; round++) {
        cluster_run_with_load(cluster, 50 + (unsigned)rng_below(&cluster->rng, 300), 400);
        cluster_disturb(cluster);
        for (unsigned i = 0; i < nodes; i++) {
            if (rng_below(&cluster->rng, 3) == 0)
                cluster_restart(cluster, i);
        }
    }
    unsigned ms = cluster_settle(cluster);
    cluster_stop(cluster);
    return ms;
}
