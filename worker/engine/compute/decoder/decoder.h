/* decoder: one rank of one stage of the model: executes plans against its weights and its KV pool.
 *
 * decoder_run is collective over the group: every rank calls it with an equal plan (rank 0 of stage 0 is given it by
 * the batch, the others by the group). It computes only; it allocates nothing but adapters, and waits for nothing but its group.
 * Results are a function of (weights, ids, sampling, seed, position) within a numerics class:
 * docs/internals/numerics.md. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_DECODER_DECODER_H
#define SHOAL_WORKER_ENGINE_COMPUTE_DECODER_DECODER_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/status.h"
#include "model/desc.h"
#include "worker/engine/compute/kv_format.h"
#include "worker/engine/compute/kvlayout.h"
#include "worker/engine/group/plan.h"
#include "worker/runner/device_warning.h"

struct adapter;
struct decoder;
struct device_products;
struct group;
struct kvpool;
struct onnx_settings;

/* The share of its context that a token reads: all, a quarter, a half or an eighth (decoder_sparse.c). */
enum decoder_attention { DECODER_DENSE, DECODER_SPARSE, DECODER_SPARSE_HALF, DECODER_SPARSE_EIGHTH };

enum { DECODER_DENSE_TOKENS = 2048 /* a stream's first ones read everything in any case */ };

/* Sees what a layer's matrices are multiplied with, [tokens][columns]: four calls a layer, in the order of layer.h, on the
 * thread that runs the plan. Only on the CPU. */
struct decoder_tap {
    void (*input)(void *context, const float *x, size_t tokens, size_t columns); /* NULL: nobody looks */
    void *context;
};

struct decoder_config {
    const struct model_desc *desc;
    struct group *group;  /* NULL: one rank, one stage */
    const char *cpu_path; /* "c", "avx2", …; NULL: SHOAL_CPU, else the best that the CPU has (cpu/cpu.h) */
    const char *device;   /* "cuda", "cuda-fast:N" (device.h); NULL: the CPU computes */
    unsigned device_next; /* this member's is so many behind the one that is named */
    unsigned threads;     /* of this rank; 0: the cores that the process may use */
    const struct device_products *device_probed; /* what probe_device found; NULL: decoder_open asks it */
    enum decoder_kv_type kv_type;
    enum decoder_attention attention;
    bool
        windows_apart; /* layers with a window keep it in blocks of their own, which plans name (kvlayout.h); CPU only */
    uint32_t blocks;   /* KV blocks in the pool */
    uint32_t slots;    /* streams at once */
    uint32_t tokens_max; /* tokens in one plan */
    uint32_t blocks_per_slot_max;
    struct group_progress *progress; /* where it tells what it does when its group has no place for that; may be NULL */
    int pool_file;                   /* memory file that keeps the KV pool beyond this process (kvpool.h); 0: none */
    bool pool_shared; /* it is one pool of all ranks of the stage; rank 0 says what it holds, the others map it */
    struct decoder_tap tap;
    const struct onnx_settings *onnx; /* for a model that is an ONNX graph; outlives the decoder */
    bool borrows; /* it packs no embedding and no output matrix: decoder_borrow gives it those of another */
};

struct decoder_info {
    uint64_t class_id;       /* numerics class: hash of a fixed probe of the kernels in use, and of sparse settings */
    uint8_t layout_hash[32]; /* what besides ids and class decides the pool's content: model hash, KV type, layout */
    char cpu_path[16];
    uint64_t block_bytes;   /* of one KV block over all layers of this rank's stage */
    uint64_t weights_bytes; /* packed, resident */
    /* A device's nominal time for reading a byte, and for one token's products on this rank; 0 on the CPU. */
    double byte_s, token_s;
    struct device_warning warning; /* of all ranks of the stage */
    const char
        *weights; /* "found" where another process had packed them, "shared" where others will find them, "own" */
};

/* UNSUPPORTED: the model or the device can't do what the configuration asks for. decoder_open checks that, too. */
MUST_CHECK enum status decoder_check(const struct decoder_config *config, struct error *error);
MUST_CHECK enum status decoder_open(const struct decoder_config *config, struct decoder **out, struct error *error);
/* Where a stage has several ranks, each calls this on its own thread before the first plan. Returns when all have. */
MUST_CHECK enum status decoder_meet(struct decoder *decoder, struct error *error);
void decoder_close(struct decoder *decoder);
/* `from` has one rank and one stage, and outlives it. Before the first plan. */
void decoder_borrow(struct decoder *decoder, const struct decoder *from);
void decoder_info(const struct decoder *decoder, struct decoder_info *out);
/* Bytes that decoder_open would take besides the blocks, and per block: for sizing the pool before anything is taken.
 */
void decoder_estimate(const struct decoder_config *config, uint64_t *fixed_bytes, uint64_t *block_bytes);
/* How many blocks the model's entries take, and the bytes of each slot's live state on this stage. They are not among the
 * fixed ones, since a slot that is never used takes no memory. */
struct kvlayout_kinds decoder_kinds(const struct decoder_config *config);
uint64_t decoder_state_bytes(const struct decoder_config *config);
/* Of the fixed ones, those of weights that other processes have packed already: decoder_open would share them. */
uint64_t decoder_present(const struct decoder_config *config, uint64_t *shareable); /* as weights_present */
/* At most what its group is asked for in all (group.h, shared). */
size_t decoder_shared_bytes(const struct decoder_config *config);
/* The pool's sealed blocks (kvpool.h). Sealing is for who knows the content's name, the head; a block that a plan
 * writes to loses its seal. Not during decoder_run. */
void decoder_seal(struct decoder *decoder, uint32_t block, const uint8_t hash[16], const uint8_t parent[16]);
void decoder_unseal(struct decoder *decoder, uint32_t block); /* and waits until no device saves to it */
bool decoder_sealed(const struct decoder *decoder, uint32_t block, uint8_t hash[16], uint8_t parent[16]);
/* A block that is what was sealed is ready to be read by all ranks that share the pool. */
bool decoder_verify(const struct decoder *decoder, uint32_t block);
/* Takes the seals back of all blocks that are not what was sealed. */
void decoder_sift(struct decoder *decoder);
/* The block came from elsewhere: whoever has copies of its kv heads gets them. */
void decoder_spread(struct decoder *decoder, uint32_t block);
const struct kvpool *decoder_pool(const struct decoder *decoder);
/* Holds this member's part of a LoRA adapter under a number of plan.h; NULL: none any more. Members that aren't told so
 * read the adapter when a plan names it. Not during decoder_run. */
MUST_CHECK enum status decoder_adapt(struct decoder *decoder, uint32_t number, const struct adapter *adapter,
                                     struct error *error);
MUST_CHECK enum status decoder_run(struct decoder *decoder, const struct plan *plan, struct plan_result *result,
                                   struct error *error);

#endif
