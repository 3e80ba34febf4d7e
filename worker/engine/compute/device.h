/* device: a decoder's arithmetic on an accelerator that has memory of its own.
 *
 *   decoder: plans, block tables, the KV pool with its seals           │ device: weights, activations, KV blocks, sampling
 *                                                                      │
 *     blocks that came from elsewhere ── loads ───────────────────────▶│
 *     tokens, new table entries (or the residual stream) ─────────────▶│ layers, gathers between the ranks' devices
 *     ◀── tokens, some logits (or the residual stream), full blocks ───│
 *
 * What others see of an engine stays where it was: every full KV block is in the host's pool under the same number, so
 * sealing, lending, fetching, the tier below and the pool that outlives its engine know nothing of devices. The price
 * is host memory as large as the device's pool.
 *
 * A device is a module that is opened with dlopen (cuda/), so every program runs where no driver is. Calls of one
 * device come from one thread at a time, except `save`. Each returns when its work is done. A failed call ends the engine. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_DEVICE_H
#define SHOAL_WORKER_ENGINE_COMPUTE_DEVICE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/status.h"
#include "worker/engine/compute/device_products.h"
#include "worker/engine/compute/kvpool.h"
#include "worker/engine/compute/weights.h"
#include "worker/engine/group/group.h"
#include "worker/engine/group/plan.h"

struct device;

enum { DEVICE_RANKS_MAX = 16, DEVICE_ID_BYTES = 128 };

/* What the driver says of a device. Rates are its nominal peaks; a multiplication and an addition are two operations. */
struct device_facts {
    unsigned devices;                  /* of this machine */
    unsigned architecture, processors; /* 90 for sm_90; multiprocessors */
    double bytes_per_s;
    double float_ops_per_s, half_ops_per_s; /* F32 on the float lanes; BF16 on tensor cores, summed in F32 */
};

struct device_config {
    unsigned index;                                                           /* of this machine's devices */
    unsigned rank, ranks;                                                     /* of the stage: each has a device */
    size_t layers, hidden, ffn, q_heads, kv_heads, head_dim, rope_dim, vocab; /* layers: the stage's */
    size_t ropes;                                                             /* rotations: 1, or MODEL_ROPES */
    enum model_act act;
    bool post_norms; /* of what attention and feed-forward give */
    float epsilon, query_scale, embedding_scale, logit_cap;
    const struct weights *weights;                  /* on the host; only sizes are read behind `open` */
    struct weights_slices slices[DEVICE_RANKS_MAX]; /* of all ranks */
    const struct kvpool *pool; /* the host's, with all of the stage's kv heads that this rank has */
    struct group_slice places; /* of them this rank's, in the pool */
    struct group_slice saved;  /* of those the ones that it saves: the rank before may compute the first, too */
    size_t tokens_max, slots, blocks_per_slot_max;
    const struct device_products *products; /* outlives the device */
    struct device_warning *warning;         /* likewise; `open`, `join` and `pin` may add to it */
};

/* New entries of a slot's block table. */
struct device_entries {
    uint32_t slot, first, count;
    const uint32_t *blocks;
};

/* Tokens of one stream, one behind the other. */
struct device_row {
    uint32_t slot, token, count;
};

#define DEVICE_UNDRAWN UINT32_MAX

/* A token to draw. The device gives what sampler_draw_row would, or leaves the row to the host, as it does all rows with
 * a mask. */
struct device_draw {
    const struct plan_row *row;
    double random;     /* sampler_random's */
    bool wants_logits; /* even if the device draws */
    /* Results, of rank 0. */
    uint32_t id;   /* or DEVICE_UNDRAWN */
    float *logits; /* [vocab], capped, valid until the next step; NULL unless wanted or undrawn */
};

struct device_step {
    const struct device_entries *entries;
    size_t entries_count;
    const struct device_row *rows; /* all tokens, in order */
    size_t rows_count;
    size_t tokens;
    const uint32_t *ids, *positions;                        /* [tokens] */
    const float *cosines[MODEL_ROPES], *sines[MODEL_ROPES]; /* [tokens][rope_dim / 2] */
    const float *x_in;                                      /* [tokens][hidden]; NULL: the first stage, ids count */
    float *x_out;                                           /* likewise; NULL: not wanted */
    const uint32_t *wanted; /* [wanted_count]: tokens behind which one is drawn; last stage */
    size_t wanted_count;
    struct device_draw *draws; /* [wanted_count] */
    /* Told while the step runs, whenever it got further: which of the stage's layers is at work. */
    void (*at)(void *context, size_t layer);
    void *context;
};

struct device_ops {
    /* Free and all bytes of a device. NOT_FOUND: there is none of this number. */
    enum status (*memory)(unsigned index, uint64_t *free_bytes, uint64_t *total_bytes, struct error *error);
    enum status (*facts)(unsigned index, struct device_facts *out, struct error *error);
    /* Tests tensor cores on the listed shapes and fills in the rest. A library that fails is a lower rung, not an error. */
    enum status (*choose)(unsigned index, struct device_products *products, struct error *error);
    /* Takes all memory, and copies the weights. *weights: where their slab's copy begins. */
    enum status (*open)(const struct device_config *config, struct device **out, uint8_t **weights,
                        struct error *error);
    void (*close)(struct device *device);
    /* One rank makes a name for the group, all join by it. Returns when all are connected, which takes seconds. */
    enum status (*name)(struct device *device, uint8_t id[DEVICE_ID_BYTES], struct error *error);
    enum status (*join)(struct device *device, const uint8_t id[DEVICE_ID_BYTES], struct error *error);
    /* Pins the host's pool, which must have its final pages by now: see kvpool.h, `joined`. A failure is only a warning. */
    void (*pin)(struct device *device);
    /* This rank's kv heads of blocks: from the host's pool between steps, and to it from one other thread, beside steps. */
    enum status (*load)(struct device *device, const uint32_t *blocks, size_t count, struct error *error);
    enum status (*save)(struct device *device, const uint32_t *blocks, size_t count, struct error *error);
    enum status (*run)(struct device *device, const struct weights *weights, const struct device_step *step,
                       struct error *error);
};

/* The device of a group's member. `name`: "cuda"; "cuda:2" for the third one, behind which the other members' are; or "cuda:2,5",
 * one for each. "cuda-fast" takes the same numbers. INVALID, UNSUPPORTED: what is missing, by name.
 * With `out` NULL, the module is not loaded. */
MUST_CHECK enum status device_find(const char *name, unsigned member, const struct device_ops **out, unsigned *index,
                                   struct error *error);
/* UNSUPPORTED, by name, if the model has weights of a type that only CPUs run. */
MUST_CHECK enum status device_check_types(const char *name, const struct model_desc *desc, struct error *error);
/* Whether the name asks for tensor cores rather than the CPU's bits. */
bool device_is_fast(const char *name);
/* A function or table of a module that lies beside this program, or where the loader looks. The module stays. */
MUST_CHECK enum status device_symbol(const char *module, const char *symbol, void **out, struct error *error);

/* For the refusal of a model that only other servers run on GPUs. */
#define DEVICE_OTHER_SERVER                                                                                            \
    "`shoal model add REPOSITORY --engine vllm` (or sglang), with the model's Hugging Face repository or folder"

#define DEVICE_CUDA_SYMBOL "cuda_device"

#endif
