/* pull_wire: what two engines say to each other when KV blocks travel, as bytes. net/link carries it.
 *
 *   ask     what the puller wants: its cache salt, a run of the model's layers, a chain's hashes from its begin, and
 *           from which block on it needs the bytes
 *   offer   of these the leading ones that are there: for each a key to get its bytes by, their place in the pool
 *           for a read over the fabric, and the checksum of each unit. If they are as many as an offer holds, the
 *           puller asks again for the rest
 *   reach   an empty offer with tag 0, whose `units` says how long a chain may be. Until it has come, a chain
 *           has at most PULL_ROUND_BLOCKS
 *   done    the puller needs them no more. With one byte of data: one was damaged, and the owner should check them
 *   card    how to read the owner's pool over the fabric (tag 1), or why that is not possible (tag 0)
 *
 * And what the stages of one replica tell each other about that, as notes: the head decides, each stage moves what it
 * has of the layers.
 *
 *   head ──fetch, cancel, pinned──▶ stage        stage ──pulled, pin, unpin──▶ head
 *
 * Little endian. Readers compare every count with the bytes that are there before they believe it, and copy nothing:
 * the views live as long as the data. Pure. */
#ifndef SHOAL_WORKER_ENGINE_LINKS_PULL_WIRE_H
#define SHOAL_WORKER_ENGINE_LINKS_PULL_WIRE_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"

enum {
    PULL_ASK = 64,
    PULL_OFFER = 65,
    PULL_DONE = 66,
    PULL_CARD = 67
}; /* link message kinds; the tag is the puller's number */
enum { PULL_BLOCKS_MAX = 1 << 16, PULL_UNITS_MAX = 1 << 16 };
enum { PULL_ROUND_BLOCKS = 4096, PULL_MESSAGE_MAX = 4 << 20, PULL_REACH_TAG = 0 };

/* salt [32] │ first u32 │ count u32 │ first layer u32 │ layers u32 │ hashes [count][16] */
struct pull_ask {
    const uint8_t *salt;
    uint32_t first; /* below count */
    uint32_t count; /* 1 … PULL_BLOCKS_MAX */
    uint32_t first_layer, layers;
    const uint8_t (*hashes)[16];
};
void pull_ask_write(struct buf *out, const struct pull_ask *ask);
bool pull_ask_read(struct bytes data, struct pull_ask *out);

/* count u32 │ units u32 │ count × { key u64 │ place u64 │ checksums u64 [units] } */
struct pull_offer {
    uint32_t count; /* 0: nothing of it is here */
    uint32_t units;
    const uint8_t *entries;
};
size_t pull_offer_bytes(uint32_t count, uint32_t units);
uint32_t pull_offer_most(uint32_t units); /* blocks in one offer */
void pull_offer_begin(struct buf *out, uint32_t count, uint32_t units);
void pull_offer_add(struct buf *out, uint64_t key, uint64_t place, const uint64_t *checksums, uint32_t units);
bool pull_offer_read(struct bytes data, struct pull_offer *out);
uint64_t pull_offer_key(const struct pull_offer *offer, uint32_t block);
uint64_t pull_offer_place(const struct pull_offer *offer, uint32_t block);
uint64_t pull_offer_checksum(const struct pull_offer *offer, uint32_t block, uint32_t unit);

enum pull_note_kind {
    PULL_NOTE_FETCH,
    PULL_NOTE_CANCEL,
    PULL_NOTE_PINNED,
    PULL_NOTE_PULLED,
    PULL_NOTE_PIN,
    PULL_NOTE_UNPIN
};

/* kind u32 │ value u32 │ id u64 │ hashes u32 │ blocks u32 │ hashes [][16] │ blocks [] u32 │ name, to the end */
struct pull_note {
    enum pull_note_kind kind;
    uint64_t id;    /* the pull's handle, or the lend's number at its stage */
    uint32_t value; /* FETCH: the first block that is missing; PULLED: how many are good; UNPIN: 1 if any is damaged */
    const uint8_t (*hashes)[16];
    uint32_t hashes_count, blocks_count; /* at most PULL_BLOCKS_MAX each */
    const uint8_t *blocks;               /* [blocks_count] u32; read: pull_note_blocks */
    struct bytes name;                   /* FETCH: the sibling's, below 256 bytes */
};
void pull_note_write(struct buf *out, const struct pull_note *note, const uint32_t *blocks); /* not note->blocks */
bool pull_note_read(struct bytes data, struct pull_note *out);
/* False: one of them is none of a pool of `most`. */
bool pull_note_blocks(const struct pull_note *note, uint32_t most, uint32_t *out);

#endif
