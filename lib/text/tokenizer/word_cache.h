/* text/tokenizer/word_cache: the ids of words seen lately, so that a word that comes again costs one look-up in memory
 * that fits a core's own cache.
 *
 * Direct-mapped and of a fixed size: no text can fill it, a new word takes the place of another. What a word gives must
 * depend on nothing but its text and `control`. Belongs to one scratch: one thread. */
#ifndef SHOAL_TEXT_TOKENIZER_WORD_CACHE_H
#define SHOAL_TEXT_TOKENIZER_WORD_CACHE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "text/tokenizer/word_hash.h"

enum { WORD_CACHE_ENTRIES = 2048, WORD_CACHE_LENGTH_MAX = 29, WORD_CACHE_IDS_MAX = 8, WORD_CACHE_CONTROL = 0x80 };

struct word_cache_entry { /* 64 bytes */
    uint8_t length;       /* 0: empty; with WORD_CACHE_CONTROL */
    uint8_t count;
    bool unknown; /* the last id is the unknown token, which may fuse with what follows */
    uint8_t word[WORD_CACHE_LENGTH_MAX];
    uint32_t ids[WORD_CACHE_IDS_MAX];
};

struct word_cache {
    struct word_cache_entry *entries; /* each is one line of the core's cache */
    void *memory;
};

void word_cache_free(struct word_cache *cache);
/* The word's place: its entry if *known, else where word_cache_put may enter it. NULL: too long to be kept. Not for an
 * empty word. Valid until the next call. */
struct word_cache_entry *word_cache_find(struct word_cache *cache, struct bytes word, bool control, bool *known);
/* Enters the word at its place, `unknown` false; too many ids are not kept, and false comes back. */
bool word_cache_put(struct word_cache_entry *entry, struct bytes word, bool control, const uint32_t *ids, size_t count);

/* word_cache_find in its three steps, for whoever looks for many words at a time. */
void word_cache_open(struct word_cache *cache);

static inline struct word_cache_entry *word_cache_place(const struct word_cache *cache, uint64_t hash)
{
    return &cache->entries[hash % WORD_CACHE_ENTRIES];
}

static inline bool word_cache_has(const struct word_cache_entry *entry, struct bytes word, bool control)
{
    return word.length <= WORD_CACHE_LENGTH_MAX &&
           entry->length == (word.length | (control ? WORD_CACHE_CONTROL : 0)) &&
           word_hash_same(entry->word, word.data, word.length);
}

#endif
