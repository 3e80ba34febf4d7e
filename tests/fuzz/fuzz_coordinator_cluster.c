/* Fresh seeds for the coordinators' random history (tests/unit/coordinator/consensus/cluster_faults.h), with three voters and
 * with five. The input only says when: each call draws a seed of its own. SHOAL_SEED=n repeats one, here as in
 * test_coordinator_replog_cluster. */
#include <stdio.h>

#include "base/crypto.h"
#include "base/log.h"
#include "tests/support/seeds.h"
#include "tests/unit/coordinator/consensus/cluster_faults.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct cluster cluster;
    uint32_t fresh;
    (void)data;
    (void)size;
    log_set_level(LOG_ERROR);
    crypto_entropy(&fresh, sizeof fresh);
    FOR_EACH_SEED (seed, fresh, 1) {
        fprintf(stderr, "seed %llu\n",
                (unsigned long long)seed); /* libFuzzer's time-out leaves nobody else to say it */
        cluster_crashes_and_partitions(&cluster, seed, 3);
        cluster_crashes_and_partitions(&cluster, seed, 5);
    }
    return 0;
}
