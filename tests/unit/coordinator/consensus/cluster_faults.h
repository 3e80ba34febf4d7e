/* cluster_faults: the random history of a cluster that unit tests and the fuzz target share: voters crash, are cut off
 * and come back, disks and networks slow down and recover, and writes go on meanwhile. */
#ifndef SHOAL_TESTS_UNIT_COORDINATOR_CONSENSUS_CLUSTER_FAULTS_H
#define SHOAL_TESTS_UNIT_COORDINATOR_CONSENSUS_CLUSTER_FAULTS_H

#include "tests/unit/coordinator/consensus/cluster.h"

void cluster_run_with_load(struct cluster *cluster, unsigned ms, unsigned proposals_permille);
void cluster_disturb(struct cluster *cluster); /* one fault, or the end of one */
/* All of it, from a new cluster until everything is well again and checked. Answers how long the latter took, in
 * virtual milliseconds. */
unsigned cluster_crashes_and_partitions(struct cluster *cluster, uint64_t seed, unsigned nodes);

#endif
