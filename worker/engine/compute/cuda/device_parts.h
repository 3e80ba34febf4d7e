/* cuda/device_parts: what device_cuda.c (memory, meeting), blocks_cuda.c (copies of KV blocks) and step_cuda.c (the layers)
 * share. Private to the CUDA module. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_CUDA_DEVICE_PARTS_H
#define SHOAL_WORKER_ENGINE_COMPUTE_CUDA_DEVICE_PARTS_H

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

    /* Activations of a step; of `normed`, as many rows as tokens or slots. */
    float *x;               /* [tokens_max][hidden] */
    float *block;           /* [tokens_max][hidden]; of models that norm what a block gives */
    float *normed;          /* [][hidden] */
    float *attended;        /* [tokens_max][q_heads · head_dim] */
    float *gate;            /* [tokens_max][ffn] */
    float *up;              /* [tokens_max][rows of the slice] */
    float *q, *k, *v;       /* likewise */
    float *logits;          /* [slots][vocab]; last stage */
    uint32_t *drawn;        /* [slots] */
    struct backend_act act; /* [][the widest] */
    float *scratch;
    size_t scratch_floats;

    /* Pinned copies of `logits` and `drawn`, on rank 0. */
    float *host_logits;
    uint32_t *host_drawn;
};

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
