/* saver: a rank's thread that copies full KV blocks from its device to the host's pool and hashes them, while steps go on.
 *
 * Blocks are saved in the order of their steps. So a step may write to a block whose older content still waits here: the plan
 * has taken that content's seal, and the block's next save comes later. Anybody else who reads or writes a block on the host asks
 * the pool first whether a part is expected (kvpool.h). */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_DECODER_SAVER_H
#define SHOAL_WORKER_ENGINE_COMPUTE_DECODER_SAVER_H

#include "worker/engine/compute/device.h"

struct saver;

struct saver_config {
    const struct device_ops *ops;
    struct device *device;
    const struct kvpool *pool;
    struct group_slice heads; /* of the pool: those that this rank saves */
    size_t blocks_max;        /* that may wait */
    unsigned threads;         /* that hash */
};

MUST_CHECK enum status saver_open(const struct saver_config *config, struct saver **out, struct error *error);
/* Saves what still waits. NULL is allowed. */
void saver_close(struct saver *saver);
/* Announces the block to the pool and takes it, waiting while there is no room. Fails if an earlier save
 * did; such blocks are delivered with checksums that nobody accepts. */
MUST_CHECK enum status saver_add(struct saver *saver, uint32_t block, struct error *error);

#endif
