/* sched/engine/kv: which KV block is whose, and where a prefix is found again. Bookkeeping only: the bytes are the decoder's.
 *
 * A block is in one of four states:
 *
 *   FREE ──take──▶ PRIVATE ──claim──▶ COMPUTING ──publish──▶ FINDABLE ──(last drop)──▶ idle, still FINDABLE
 *     ▲               │ ▲  ────────────publish──────────────────▲ │                        │        │
 *     └─────drop──────┘ └── its hash was published elsewhere      └──────────share─────────┘        │
 *     └──────────────────────────────── evicted by take when nothing is free ───────────────────────┘
 *
 * PRIVATE belongs to one stream. COMPUTING does too, and tells other streams with the same prefix to wait for it.
 * FINDABLE is full, computed, named by its content's hash (sched/prefix) and may be held by many streams. Idle blocks
 * (FINDABLE, no holder) are evicted least recently used first.
 *
 * Only full blocks are shared. Sharing a partly filled one would save at most 15 tokens of prefill, and would cost a
 * copy of the whole block at the first write of each holder; so every write goes to a PRIVATE or COMPUTING block and
 * nothing is ever copied.
 *
 * A holder of a block holds all blocks before it in its chain, and drops them last to first. Hence a parent is never
 * dropped before its children, and the oldest idle block is always a leaf: eviction never cuts a chain in the middle.
 *
 * A *pinned* block (sched/engine/pins) is evicted only when no other idle one is left. The parent of a pinned block is pinned.
 *
 * Blocks that outlived an earlier engine are taken up idle and *unverified* (kv_adopt), before anything else is taken.
 * They are found like any other, but who wants to share one must first have its bytes compared with its seal: then it
 * is trusted for good (kv_trust), or it and everything behind it in its chain is forgotten (kv_forget).
 *
 * A block whose content is in doubt is *revoked*: nobody finds it any more. It stays FINDABLE in name until it is evicted, because a
 * pull may still hold it.
 *
 * Whoever waits for memory or a turn can say which contents it wants (kv_want). How many of them somebody will have to
 * compute is then known at any time: a content that a block has or is getting is not among them, and one that several
 * want counts once. It costs a look-up for each block that enters or leaves the index.
 *
 * Memory is taken once, in kv_init, but for what is wanted: a map entry for each content. Pure; one thread. */
#ifndef SHOAL_SCHED_ENGINE_KV_H
#define SHOAL_SCHED_ENGINE_KV_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/map.h"
#include "sched/prefix.h"

enum { KV_BLOCK_TOKENS = PREFIX_BLOCK_TOKENS };
#define KV_NONE UINT32_MAX

enum kv_state { KV_FREE, KV_PRIVATE, KV_COMPUTING, KV_FINDABLE };

struct kv_block {
    uint8_t hash[PREFIX_HASH_BYTES]; /* COMPUTING, FINDABLE */
    uint32_t holders;
    uint32_t parent;     /* FINDABLE: the block before it in its chain; KV_NONE: it is a first one */
    uint32_t children;   /* findable blocks whose parent it is */
    uint32_t next, prev; /* in the idle list; next alone in the free list */
    uint32_t bucket_next;
    enum kv_state state;
    bool unverified; /* FINDABLE: adopted, its bytes were not looked at yet; it has no holder */
    bool pinned;     /* FINDABLE */
    bool revoked;    /* FINDABLE: but not in the index */
};

/* A block became findable or went away, in order. */
struct kv_event {
    uint8_t hash[PREFIX_HASH_BYTES];
    bool stored;           /* else removed */
    bool revoked;          /* removed: its bytes must not be kept anywhere */
    uint32_t block;        /* that holds, or held it */
    uint32_t parent_block; /* stored: the block before it in its chain, or KV_NONE */
};

/* A block that an earlier engine left behind. */
struct kv_kept {
    uint32_t block;
    uint8_t hash[PREFIX_HASH_BYTES];
    uint8_t parent[PREFIX_HASH_BYTES]; /* all zeros: it is a first one */
};

struct kv {
    struct kv_block *blocks;
    uint32_t count;
    uint32_t *buckets; /* hash → block, chained */
    uint32_t bucket_mask;
    uint32_t free_first, free_count;
    struct kv_idle {
        uint32_t oldest, newest, count;
    } idle[2];           /* by `pinned` */
    uint32_t idle_count; /* of both */
    /* kv_take or kv_revoke needs this pinned block, which the callee must unpin. */
    void (*needs_pinned)(void *context, uint32_t block);
    void *context;
    struct map wanted; /* hash → how many want it */
    uint32_t missing;  /* of them, those that are neither COMPUTING nor FINDABLE */
    struct kv_event *events;
    size_t events_count, events_capacity;
};

void kv_init(struct kv *kv, uint32_t blocks);
void kv_free(struct kv *kv);

/* Blocks that kv_take can give: free ones and idle ones. */
uint32_t kv_available(const struct kv *kv);
/* Those of them that are not pinned. */
uint32_t kv_spare(const struct kv *kv);

/* How much of a chain of hashes is there. */
struct kv_match {
    uint32_t hits;   /* leading findable blocks */
    uint32_t idle;   /* how many of them have no holder, so that sharing them lowers kv_available */
    uint32_t spare;  /* how many of those are not pinned, so that it lowers kv_spare, too */
    uint32_t pinned; /* how many of the hits are pinned */
    bool computing;  /* the block behind the hits is being computed by another stream */
};
struct kv_match kv_match(const struct kv *kv, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count);

/* Somebody is computing this content. */
bool kv_is_computing(const struct kv *kv, const uint8_t hash[PREFIX_HASH_BYTES]);
/* How many leading blocks of the chain are there, or are being computed. */
uint32_t kv_covered(const struct kv *kv, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count);

/* Holds a findable block (kv_match has just seen it) and returns it. */
uint32_t kv_share(struct kv *kv, const uint8_t hash[PREFIX_HASH_BYTES]);
/* A PRIVATE block: a free one, else the least recently used idle one, which is then removed. KV_NONE: there is none. */
uint32_t kv_take(struct kv *kv);
/* The holder is about to compute this content: PRIVATE → COMPUTING. No effect when another has it already. */
void kv_claim(struct kv *kv, uint32_t block, const uint8_t hash[PREFIX_HASH_BYTES]);
/* The block is full and computed. Returns the block that the holder holds from now on: usually the same; another one,
 * with equal content, when that was published meanwhile (the given one is then free). `parent` is the holder's block
 * before it, published already, or KV_NONE. */
uint32_t kv_publish(struct kv *kv, uint32_t block, uint32_t parent, const uint8_t hash[PREFIX_HASH_BYTES]);
/* Takes up kept blocks whose whole chain is there, each hash and block once; the deepest are evicted first. Only on a
 * kv that nothing was taken from. Returns how many; each is an event. */
uint32_t kv_adopt(struct kv *kv, const struct kv_kept *kept, uint32_t count);
/* The first of the leading findable blocks that is unverified, KV_NONE: all are trusted. */
uint32_t kv_unverified(const struct kv *kv, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count);
void kv_trust(struct kv *kv, uint32_t block);
/* An unverified block turned out bad: it and all that follow it in their chains are free, and events say so. */
void kv_forget(struct kv *kv, uint32_t block);
/* Revokes and unpins the first block of a chain, if it is here, and all that follow it in any chain; NULL: all blocks. Their holders
 * must publish nothing after them. */
void kv_revoke(struct kv *kv, const uint8_t first[PREFIX_HASH_BYTES]);
/* Gives blocks[0..count) of one chain back, last to first. */
void kv_drop(struct kv *kv, const uint32_t *blocks, uint32_t count);
/* The same for blocks that are chains of their own and unlikely to be wanted again: they are the next to be evicted. */
void kv_discard(struct kv *kv, const uint32_t *blocks, uint32_t count);

/* Pins a block that the caller holds. A chain is unpinned from its last block to its first. */
void kv_pin(struct kv *kv, uint32_t block);
void kv_unpin(struct kv *kv, uint32_t block);

/* Somebody will want these contents, or does so no longer; in equal calls. kv->missing follows. */
void kv_want(struct kv *kv, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count);
void kv_unwant(struct kv *kv, const uint8_t (*hashes)[PREFIX_HASH_BYTES], uint32_t count);
size_t kv_wanted_by(const struct kv *kv, const uint8_t hash[PREFIX_HASH_BYTES]);

/* Events since the last kv_events_clear. */
void kv_events_clear(struct kv *kv);
/* Calls `each` for every findable block, in the order of block ids. */
void kv_each_findable(const struct kv *kv, void *context, void (*each)(void *context, const uint8_t hash[16]));
/* Aborts when an invariant of this file's head does not hold. Linear; for tests. */
void kv_check(const struct kv *kv);

#endif
