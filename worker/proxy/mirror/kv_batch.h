/* worker/proxy/mirror/kv_batch: reads a batch of KV events as vLLM 0.35 and SGLang 1.0 publish them.
 *
 * A batch is msgpack: [time, [event…], …]. An event is a map whose `type` is BlockStored, BlockRemoved or
 * AllBlocksCleared; unknown keys are skipped. The two servers differ in the hashes' sign, and in where the salt is:
 * SGLang has `cache_salt` in every event, vLLM has it in `extra_keys` of a chain's first block.
 *
 * Allocates nothing: an event points into the payload, and its lists have been checked. Pure. */
#ifndef SHOAL_WORKER_PROXY_MIRROR_KV_BATCH_H
#define SHOAL_WORKER_PROXY_MIRROR_KV_BATCH_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/status.h"

/* Of the LoRA adapters that shoal loads. Their requests have salts of their own, so their blocks count like any others. */
#define KV_BATCH_ADAPTER_PREFIX "shoal-"

enum kv_batch_type {
    KV_BATCH_STORED,
    KV_BATCH_REMOVED,
    KV_BATCH_CLEARED,
    KV_BATCH_CHECKPOINTS, /* stored blocks of a sliding window or of recurrent layers, which it keeps only at some places */
    /* An unknown type, or blocks that are more than ids: those of an adapter or an image. An event is cut before its first image. */
    KV_BATCH_OTHER
};

struct kv_batch_list {
    struct cursor cursor;
    uint32_t left;
};

struct kv_batch_event {
    enum kv_batch_type type;
    struct kv_batch_list hashes; /* STORED, CHECKPOINTS, REMOVED */
    uint64_t group;              /* of layers: each has blocks of its own under the same hashes */
    bool is_host;                /* in host memory, not the device's; such events have no salt */
    uint64_t window_tokens;      /* CHECKPOINTS; 0: one block has the whole state */
    /* STORED: */
    struct kv_batch_list ids; /* block_tokens for each of hashes */
    uint64_t block_tokens;
    bool has_parent;
    uint64_t parent;
    struct bytes salt; /* empty: none was told */
};

MUST_CHECK enum status kv_batch_open(struct bytes payload, struct kv_batch_list *events, struct error *error);
/* While events->left > 0. STATUS_INVALID: damaged; STATUS_UNSUPPORTED: the form of an older server. */
MUST_CHECK enum status kv_batch_next(struct kv_batch_list *events, struct kv_batch_event *out, struct error *error);
/* The next of an event's hashes or ids, while list->left > 0. */
uint64_t kv_batch_number(struct kv_batch_list *list);

#endif
