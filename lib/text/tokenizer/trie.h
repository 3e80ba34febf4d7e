/* text/tokenizer/trie: a byte trie over a vocabulary: the tokens that begin at a place of a text, shortest first.
 *
 * While it is filled, nodes are found by hashing (node, byte). trie_seal lays it out as a double array (Aoe 1989): the
 * child behind a byte stands at base ^ byte and says whose child it is, so that a step is one look at 12 bytes, and
 * siblings stand together. Then it is immutable. */
#ifndef SHOAL_TEXT_TOKENIZER_TRIE_H
#define SHOAL_TEXT_TOKENIZER_TRIE_H

#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

struct trie_unit {
    uint32_t parent; /* + 1; 0: free (and the root's) */
    uint32_t base;   /* of its children; 0: none */
    uint32_t value;  /* id + 1, or 0 */
};

struct trie_making;

struct trie {
    struct trie_unit *units; /* a whole number of blocks of 256 */
    uint32_t units_count;
    struct trie_making *making; /* until it is sealed */
};

enum { TRIE_ROOT = 0, TRIE_NONE = UINT32_MAX };

/* bytes_total: of all texts that will be put. */
void trie_init(struct trie *trie, size_t bytes_total);
void trie_free(struct trie *trie);
void trie_put(struct trie *trie, struct bytes text, uint32_t id); /* of equal texts the last counts */
void trie_seal(struct trie *trie);                                /* before anything below */
/* The node behind `byte`, or TRIE_NONE. */
static inline uint32_t trie_step(const struct trie *trie, uint32_t node, uint8_t byte)
{
    uint32_t child = trie->units[node].base ^ byte;
    return trie->units[child].parent == node + 1 ? child : TRIE_NONE;
}
uint32_t trie_walk(const struct trie *trie, uint32_t node, struct bytes text); /* along a whole text */
/* The id of the text that ends at the node, or -1. */
static inline int32_t trie_id(const struct trie *trie, uint32_t node)
{
    return (int32_t)trie->units[node].value - 1;
}

#endif
