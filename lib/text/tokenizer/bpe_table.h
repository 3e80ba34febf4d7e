/* text/tokenizer/bpe_table: the tables of text/tokenizer/bpe, and how pairs are looked up in them.
 *
 * Private to bpe.c, which builds the tables, and bpe_merge.c, which merges by them. */
#ifndef SHOAL_TEXT_TOKENIZER_BPE_TABLE_H
#define SHOAL_TEXT_TOKENIZER_BPE_TABLE_H

#include <stdatomic.h>

#include "text/tokenizer/bpe.h"
#include "text/tokenizer/bpe_cuts.h"
#include "text/tokenizer/word_hash.h"

enum {
    SCAN_MAX = 64, /* symbols of a piece whose ranks are scanned */
    SCORED_PIECE_MAX = 1024,
    CONTROL_BIT = 1 << 30,
    ID_BITS = 20,    /* of an id in a merge's slot */
    MERGE_BITS = 22, /* of a merge's number there */
    MERGES_MAX = (1 << MERGE_BITS) - 1
};
static const uint32_t NO_RANK = UINT32_MAX;
static const uint32_t NO_ID = UINT32_MAX;
static const uint64_t NO_SLOT = UINT64_MAX;

/* Whether BPE turns a token's own text into that token alone; a token that is no normal one is not asked. */
enum reach { REACH_UNKNOWN, REACH_YES, REACH_NO, REACH_OTHER };

/* A token's text: up to eight bytes it is all in `check`, of a longer one that is the hash. So most words are found, or
 * known to be none, by one look into memory. */
struct word_slot {
    uint64_t check;
    uint32_t id_plus_1;    /* 0: empty */
    uint16_t length;       /* UINT16_MAX: or more */
    _Atomic uint8_t reach; /* enum reach */
};

struct bpe {
    const struct vocab *vocab;
    const struct vocab_tokenizer *from;
    uint64_t *merges; /* left, right (ID_BITS each) and the merge's number (MERGE_BITS); NO_SLOT: empty */
    size_t merges_mask;
    uint32_t *merged;     /* by number: the id it gives, with CONTROL_BIT when that is a control token's */
    uint32_t *ranks;      /* by number; NULL: the number is the rank */
    bool control_merges;  /* some merge gives a control token */
    uint64_t *maybe;      /* a bit for each hash of a pair that merges */
    size_t maybe_mask;    /* over bits */
    size_t ranks_count;   /* no rank is higher */
    uint32_t *byte_ranks; /* byte-level: by left << 8 | right */
    struct word_slot *words;
    size_t words_mask;
    struct bytes *keys;                 /* by id: what the words table finds it by */
    uint32_t byte_ids[256];             /* byte-level: the byte's token; SentencePiece: <0xNN>; or NO_ID */
    struct word_slot *two_bytes[0x800]; /* characters of two bytes, in which bytes may be spelled; or NULL */
    bool spm;
    struct bpe_cuts cuts;
};

static inline uint64_t hash_pair(uint32_t left, uint32_t right)
{
    return word_hash_mix((uint64_t)left << 32 | right, 0);
}

static inline uint64_t slot_of(uint32_t left, uint32_t right)
{
    return ((uint64_t)left << ID_BITS | right) << MERGE_BITS;
}

/* The number of the pair's merge; NO_RANK: it has none. */
static inline uint32_t find_merge(const struct bpe *bpe, uint32_t left, uint32_t right)
{
    uint64_t hash = hash_pair(left, right);
    size_t bit = (size_t)(hash >> 32) & bpe->maybe_mask;
    if ((bpe->maybe[bit / 64] >> bit % 64 & 1) == 0)
        return NO_RANK;
    uint64_t pair = slot_of(left, right) >> MERGE_BITS;
    for (size_t i = hash & bpe->merges_mask;; i = (i + 1) & bpe->merges_mask) {
        uint64_t slot = bpe->merges[i];
        if (slot >> MERGE_BITS == pair)
            return (uint32_t)slot & MERGES_MAX;
        if (slot == NO_SLOT)
            return NO_RANK;
    }
}

/* The rank of a pair, NO_RANK when it doesn't merge (for this text). */
static inline uint32_t pair_rank(const struct bpe *bpe, uint32_t left, uint32_t right, bool control)
{
    uint32_t number = find_merge(bpe, left, right);
    if (number == NO_RANK || (bpe->control_merges && !control && (bpe->merged[number] & CONTROL_BIT) != 0))
        return NO_RANK;
    return bpe->ranks == NULL ? number : bpe->ranks[number];
}

/* What a pair of that rank gives. */
static inline uint32_t merged_id(const struct bpe *bpe, uint32_t left, uint32_t right, uint32_t rank)
{
    uint32_t number = bpe->ranks == NULL ? rank : find_merge(bpe, left, right);
    return bpe->merged[number] & ~(uint32_t)CONTROL_BIT;
}

/* Merges the `count` ids in scratch->ids; returns how many are left. */
size_t bpe_merge(const struct bpe *bpe, struct bpe_scratch *scratch, size_t count, bool control);
/* The same for at most SCAN_MAX ids, whose pairs' ranks are known. */
size_t bpe_merge_ranked(const struct bpe *bpe, uint32_t *ids, uint32_t *ranks, size_t count, bool control);

#endif
