/* cuda/attention_plan: divides a step's attention among thread blocks. Pure; the division never changes a result.
 *
 * A row's tokens attend in tiles. Usually one thread block for each kv head takes a tile through all of its spans. A row
 * that would then end long after the others is split: each span gets its own thread blocks, which leave partial results
 * in scratch memory, and a second kernel merges those. When scratch memory is full, another round of both begins. Rows
 * beyond the limits below stay whole. Private to the CUDA module. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CUDA_ATTENTION_PLAN_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CUDA_ATTENTION_PLAN_H

#include "worker/engine/compute/cuda/kernels.h"
#include "worker/engine/compute/device.h"

enum { ATTENTION_PLAN_ROUNDS_MAX = 32, ATTENTION_PLAN_SPLITS_MAX = 32768 };

struct attention_plan {
    /* Set by the caller. */
    uint32_t window;       /* 0: none */
    uint32_t tile_tokens;  /* kernels_tile_tokens */
    uint32_t kv_heads;     /* of the rank */
    uint32_t scratch_rows; /* each holds one span's result for all heads of a token */

    struct kernels_round rounds[ATTENTION_PLAN_ROUNDS_MAX];
    size_t rounds_count;
};

/* Fills the rounds and the two lists that they refer to, and returns the number of works. Reads the step's rows and
 * positions. works: [tokens + ATTENTION_PLAN_SPLITS_MAX]; merges: [tokens]. */
size_t attention_plan_make(struct attention_plan *plan, const struct device_step *step, struct kernels_work *works,
                           struct kernels_merge *merges);

#endif
