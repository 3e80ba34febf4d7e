/* kvpool: the paged memory of keys and values of one rank's stage.
 *
 * A block holds 16 tokens of all the stage's layers and the rank's kv heads, contiguously:
 *   block[layer][kv head]{ keys [head_dim][16], values [16][head_dim_padded], int8: key scales [16], value scales [16]
 * } so that (block, layer, kv head) is one range of bytes: the unit of checksums and pulls. Every unit starts at a
 * multiple of 64 bytes, and may end with a summary of its keys. Who uses which block is not known here: plans say it. Opening fails with NO_MEMORY.
 *
 * The ranks of a stage may share one pool, in a memory file: a block then is that of a single rank, bit for bit, and
 * each rank writes the kv heads that it computes. Where q heads are dealt so that a kv head is computed by two ranks,
 * the later one has *copies*, units of its own behind the block's, which nobody but it reads or writes while a plan
 * runs:
 *
 *   block[layer][kv head]{…} | [layer][copy]{…}
 *
 * Copies are not sealed, lent or fetched: kvpool_spread makes them from what they are copies of. A *place* is a kv
 * head, or behind these a copy.
 *
 * A block whose content is complete is *sealed* with the hash of its content's chain (sched/prefix), its parent's hash
 * and one checksum per unit:
 *
 *   unsealed ──payload written──▶ unsealed ──kvpool_seal──▶ sealed ──kvpool_unseal, before the next write──▶ unsealed
 *
 * The seal's state word is the last thing written and the first thing taken back, so a process that dies at any moment
 * leaves no block that claims what it does not hold. In a memory file (memfd) that somebody else keeps open, pool and
 * seals outlive the engine: the next one finds, under the same name and shape, what was sealed. A kept block is
 * believed only once kvpool_verify has compared its checksums.
 *
 * Whoever brings a payload may bring its checksums, and kvpool_seal then hashes nothing. A device's payload may even come after
 * kvpool_seal: each rank announces its part with kvpool_expect, and the block counts as sealed when the last has delivered.
 *
 *   file: header [4096] | seals [blocks][seal_bytes] | payload [blocks][block_bytes], at multiples of 4096 */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_KVPOOL_H
#define SHOAL_WORKER_ENGINE_COMPUTE_KVPOOL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/status.h"
#include "worker/engine/compute/backend.h"

enum { KVPOOL_HASH_BYTES = 16, KVPOOL_NAME_BYTES = 32, KVPOOL_COPIES_MAX = 64 };

struct kvpool {
    uint8_t *mapping;
    size_t mapping_bytes;
    int file; /* that is mapped; it is kvpool_open's caller's. 0: none */
    uint8_t *seals;
    size_t seal_bytes;
    bool kept; /* the file held this very pool before */
    uint8_t *memory;
    uint32_t blocks;
    size_t block_bytes;  /* what is sealed and travels: all but the copies */
    size_t stride_bytes; /* from a block to the next */
    size_t unit_bytes;
    bool is_opaque;     /* the shape gave unit_bytes: no part of a block means anything to a stage of other layers */
    size_t first_layer; /* of the model; the stage's own are counted from 0 everywhere else */
    size_t layers, kv_heads, copies;
    uint32_t copy_of[KVPOOL_COPIES_MAX]; /* [copies]: kv heads */
    struct backend_kv view;              /* of layer 0, head 0 */
};

struct kvpool_shape {
    size_t first_layer, layers, kv_heads, head_dim;
    size_t value_dim;  /* 0: head_dim */
    size_t unit_bytes; /* not 0: units are only equal parts of a block, whose content kvlayout.h knows */
    enum decoder_kv_type type;
    bool has_summaries;                  /* of each unit's keys, for sparse attention (backend.h) */
    size_t copies;                       /* per layer; of a pool that ranks share */
    uint32_t copy_of[KVPOOL_COPIES_MAX]; /* [copies]: kv heads */
    bool
        joined; /* another rank opens the file as its pool: it is mapped as it will be. No access before that is done */
};

/* Fills the offsets of one kv head's 16 tokens, and returns their size. */
size_t kvpool_unit_layout(const struct kvpool_shape *shape, struct backend_kv *view);
/* Of one block with its copies. */
size_t kvpool_block_bytes(const struct kvpool_shape *shape);
/* `file`: descriptor of a memory file, which stays the caller's; 0: memory that ends with the process. `name`: what
 * besides the shape decides the meaning of the bytes; a file of another name or shape is emptied. */
MUST_CHECK enum status kvpool_open(struct kvpool *pool, const struct kvpool_shape *shape, uint32_t blocks, int file,
                                   const uint8_t name[KVPOOL_NAME_BYTES], struct error *error);
void kvpool_close(struct kvpool *pool);
struct backend_kv kvpool_view(const struct kvpool *pool, size_t layer, size_t place);
/* The block's content came from elsewhere than a plan: makes its copies. Who holds the block calls it, between plans.
 */
void kvpool_spread(const struct kvpool *pool, uint32_t block);
/* How often that was so: who keeps the pool's blocks in other memory, too, knows by it which to take anew. */
uint64_t kvpool_arrivals(const struct kvpool *pool, uint32_t block);
/* What is sealed and travels of a block: [block_bytes]. */
uint8_t *kvpool_block(const struct kvpool *pool, uint32_t block);
/* One unit's bytes: [unit_bytes]. */
uint8_t *kvpool_unit(const struct kvpool *pool, uint32_t block, size_t layer, size_t kv_head);

/* Those who fill this unsealed block write all of its kvpool_checksums, too. Any thread. */
void kvpool_vouch(const struct kvpool *pool, uint32_t block);
/* Announces a part of the payload with its checksums, and tells that it has come. Any thread or process. */
void kvpool_expect(const struct kvpool *pool, uint32_t block);
void kvpool_deliver(const struct kvpool *pool, uint32_t block);
bool kvpool_is_expected(const struct kvpool *pool, uint32_t block);
/* Returns when no part is expected. A rank that has died delivers nothing, and its supervisor ends the others. */
void kvpool_await(const struct kvpool *pool, uint32_t block);

/* The block's payload is complete, or expected. A first block's parent is all zeros. */
void kvpool_seal(struct kvpool *pool, uint32_t block, const uint8_t hash[KVPOOL_HASH_BYTES],
                 const uint8_t parent[KVPOOL_HASH_BYTES]);
void kvpool_unseal(struct kvpool *pool, uint32_t block);
/* False: it is not sealed. `hash` and `parent` may be NULL. */
bool kvpool_sealed(const struct kvpool *pool, uint32_t block, uint8_t hash[KVPOOL_HASH_BYTES],
                   uint8_t parent[KVPOOL_HASH_BYTES]);
/* A sealed block's checksums, [layers · kv_heads], unit by unit. */
uint64_t *kvpool_checksums(const struct kvpool *pool, uint32_t block);
/* What the unit's checksum is by its bytes; any thread that may read them. */
uint64_t kvpool_checksum(const struct kvpool *pool, uint32_t block, size_t unit);
/* What it would be with these bytes, [unit_bytes]. */
uint64_t kvpool_checksum_of(const struct kvpool *pool, size_t unit, const void *data);
/* It is sealed, and its payload is what was sealed. */
bool kvpool_verify(const struct kvpool *pool, uint32_t block);

#endif
