/* tier: a second place for KV blocks, below the pool: a file of bounded size, or the host's memory where the pool is a
 * device's. Off unless asked for.
 *
 *   the pool evicts a block ──tier_put──▶ a slot of the file (the least recently used one goes)
 *   a stream's chain goes on there ──tier_begin──▶ the tier's thread copies and verifies ──tier_receive──▶ engine
 *
 * A put is a copy that the step waits for, before the block's memory is used again; only so many bytes are taken
 * per step (tier_step) that steps hardly notice, and none while the disk hangs.
 * A get is the thread's work, as a pull is the link thread's: no step
 * waits. Each block comes with the checksums of its seal, and what does not fit them any more is not given back.
 * Whether getting is cheaper than computing is sched/engine/pull's question, with the figures of this file.
 *
 * The file is made with mode 0600, its whole size taken at once, and has no name from then on: it ends with the
 * process. Calls come from any thread. */
#ifndef SHOAL_WORKER_ENGINE_LINKS_TIER_H
#define SHOAL_WORKER_ENGINE_LINKS_TIER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/status.h"
#include "worker/engine/compute/kvpool.h"
#include "worker/engine/engine.h"
#include "worker/runner/request.h"

/* Some milliseconds of copying. */
enum { TIER_BYTES_PER_STEP = 32 << 20 };

struct tier;

struct tier_config {
    const char *path; /* in a folder that is there; nobody else's file. NULL: the machine's memory */
    uint64_t bytes;   /* at most; at least one block's */
    const struct kvpool *pool;
    uint32_t entry_blocks; /* that are evicted together, and of use only together: a step takes two such entries */
    void (*notify)(void *context); /* the tier's thread: tier_receive has something */
    void *context;
};

struct tier_result {
    uint64_t handle;
    uint32_t good; /* leading blocks that are there */
};

struct tier_counters {
    uint64_t put, passed_over, got, bad;
};

/* IO, NO_MEMORY: the file can't be made or has no room. */
MUST_CHECK enum status tier_open(const struct tier_config *config, struct tier **out, struct error *error);
void tier_close(struct tier *tier); /* waits for the get that runs; NULL is fine */
struct pull_link tier_link(struct tier *tier);
const struct tier_counters *tier_counters(const struct tier *tier);
struct tier_use tier_use(struct tier *tier); /* NULL: all 0 */

/* A new step: so many bytes may be put. Before the first, all may. */
void tier_step(struct tier *tier);
/* The block, which is sealed with this hash, is about to be overwritten. True: it is here now. */
bool tier_put(struct tier *tier, const uint8_t hash[KVPOOL_HASH_BYTES], uint32_t block);
/* How many of the leading hashes are here. They are wanted, and stay a while. */
uint32_t tier_leading(struct tier *tier, const uint8_t (*hashes)[KVPOOL_HASH_BYTES], uint32_t count);
/* How many blocks the waiting stream's hit would have with those that are here. NULL: 0. On the engine's thread. */
uint32_t tier_reach(struct tier *tier, struct engine *engine, uint64_t handle);
/* Gets those of them that are here, up to the first that isn't, into these blocks of the pool, which nobody else
 * touches until its result was received. */
void tier_begin(struct tier *tier, uint64_t handle, const uint8_t (*hashes)[KVPOOL_HASH_BYTES], uint32_t count,
                const uint32_t *blocks);
bool tier_receive(struct tier *tier, struct tier_result *out);

#endif
