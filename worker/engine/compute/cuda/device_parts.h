/* cuda/device_parts: what device_cuda.c (memory, meeting), blocks_cuda.c (copies of KV blocks) and step_cuda.c (the layers)
 * share. Private to the CUDA module. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CUDA_DEVICE_PARTS_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CUDA_DEVICE_PARTS_H

#include "worker/engine/compute/cuda/attention_plan.h"
#include "worker/engine/compute/cuda/fast.h"
#include "worker/engine/compute/cuda/kernels.h"
#include "worker/engine/compute/cuda/ranks_nccl.h"
#include "worker/engine/compute/device.h"

/* A step's small inputs go over in one copy: `host` is pinned memory, `device` what becomes of it. */
struct inputs {
    uint8_t *host, *device;
    size_t bytes, used;
};

/* Room in `inputs` for adjusted logits, on average. The host draws the rows whose adjustments don't fit. */
enum { ADJUSTS_PER_SLOT = 2048 };

/* The step's attention in the layers that have one window. The lists are in the device's `inputs`. */
struct window_work {
    struct attention_plan plan;
    const struct kernels_work *works;
    const struct kernels_merge *merges;
};

struct device {
    struct device_config config; /* `weights` only until it is open */
    struct cuda_ranks ranks;     /* all work of a step goes to its stream */
    struct fast fast;
    struct cuda_ranks saving; /* a stream and an error for the thread that saves blocks */
    cudaEvent_t saved;
    size_t pinned_blocks; /* the leading ones of the host's pool */
    void *memory[24];     /* all that was taken */
    size_t memory_count;
    cudaEvent_t *layer_done; /* [layers] */

    uint8_t *blocks;    /* [pool's blocks][block_bytes]: this rank's kv heads, layer by layer */
    size_t block_bytes; /* [layers][kv heads][unit_bytes] */
    uint32_t *tables;   /* [slots][blocks_per_slot_max] */
    struct inputs inputs;

    /* Which columns the ranks compute: rank i from first[i] to first[i + 1]. */
    size_t attended_first[DEVICE_RANKS_MAX + 1], hidden_first[DEVICE_RANKS_MAX + 1], ffn_first[DEVICE_RANKS_MAX + 1],
        vocab_first[DEVICE_RANKS_MAX + 1];

    struct window_work *windows;
    size_t windows_count;

    /* Activations of a step, with a row for each token or slot. */
    float *x;               /* [][hidden]: the residual stream */
    float *normed;          /* likewise */
    uint16_t *f16, *bf16;   /* the same, rounded for tensor cores */
    float *y;               /* the results of the latest products */
    void *middle;           /* the rank's columns of what attention or the gate gives */
    void *whole;            /* the result of the latest gather */
    uint32_t *drawn;        /* [slots] */
    struct backend_act act; /* [][the widest] */
    float *scratch;

    /* Pinned copies of the logits and of `drawn`, on rank 0. */
    float *host_logits;
    uint32_t *host_drawn;
};

/* NULL: the window is not listed. */
static inline const struct window_work *device_window(const struct device *device, size_t window)
{
    for (size_t i = 0; i < device->windows_count; i++) {
        if (device->windows[i].plan.window == (uint32_t)window)
            return &device->windows[i];
    }
    return NULL;
}

/* Puts a module's error into words for people. */
enum status device_failed(struct device *device, struct error *error);
enum status device_run(struct device *device, const struct weights *weights, const struct device_step *step,
                       struct error *error);

/* blocks_cuda.c. Opening tests the stream for saves, and needs neither pool. The last three are in struct device_ops. */
void blocks_open(struct device *device);
void blocks_close(struct device *device);
void blocks_pin(struct device *device);
enum status blocks_load(struct device *device, const uint32_t *blocks, size_t count, struct error *error);
enum status blocks_save(struct device *device, const uint32_t *blocks, size_t count, struct error *error);

#endif
