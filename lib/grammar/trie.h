/* grammar/trie: token bytes as tries, laid out for walking them with an automaton.
 *
 * A vocabulary has some thirty tries: of all its tokens, and of parts of them (grammar/vocab.h). Most of what they
 * consist of is the same, so they stand in one table of nodes, and a part's trie has nodes of its own only down to where
 * what follows is as in the trie of all tokens.
 *
 * A node's children lie side by side, sorted by byte. Their bytes have an array of their own, which is all that a walk
 * touches of children that it doesn't enter. Immutable when finished. */
#ifndef SHOAL_GRAMMAR_TRIE_H
#define SHOAL_GRAMMAR_TRIE_H

#include <stdbool.h>

#include "base/bytes.h"

enum { TRIE_TOKENS_MAX = 1 << 20 };

struct token_trie_node {
    uint32_t first : 31; /* child; 0: there is none */
    uint32_t many : 1;   /* several tokens end here: `token` is where their list begins */
    uint32_t more : 8;   /* children besides the first */
    uint32_t one : 1;    /* `token` is the id that ends here */
    uint32_t token : 23; /* 0: none */
};

struct token_tries {
    const uint8_t *text; /* of all tokens; entries point into it */
    struct token_trie_node *nodes;
    uint8_t *bytes;  /* by node: the byte that leads to it */
    uint32_t *lists; /* each: how many, then the ids */
    uint32_t *under; /* by node: tokens that end there or further down; until finished */
    size_t count, capacity, lists_count, lists_capacity;
};

struct token_trie_entry {
    uint32_t at; /* where its bytes begin */
    uint32_t length;
    uint32_t id; /* less than TRIE_TOKENS_MAX */
};

/* By text, then id. The first `sorted` ones are so already. */
void token_trie_sort(const uint8_t *text, struct token_trie_entry *entries, size_t count, size_t sorted);
/* Returns the root's node. The entries are sorted; no text is empty. The first trie is that of all tokens. Another
 * `shares` its nodes if, for any beginning, it has only entries that the first one has, too, or all of these. */
uint32_t token_tries_add(struct token_tries *tries, const struct token_trie_entry *entries, size_t count, bool shares);
void token_tries_finish(struct token_tries *tries);
void token_tries_free(struct token_tries *tries);

/* The node behind a node's last child. */
static inline uint32_t token_trie_end(const struct token_trie_node *node)
{
    return node->first == 0 ? 0 : node->first + node->more + 1u;
}

/* Flips the bits of the tokens that end at the node; returns how many. */
static inline uint32_t token_trie_flip(const struct token_tries *tries, const struct token_trie_node *node,
                                       uint32_t *bits)
{
    if (!node->many) { /* without a branch on whether there is one, which nobody could predict */
        bits[node->token >> 5] ^= (uint32_t)node->one << (node->token & 31);
        return node->one;
    }
    const uint32_t *list = tries->lists + node->token;
    for (uint32_t i = 1; i <= list[0]; i++)
        bits[list[i] >> 5] ^= UINT32_C(1) << (list[i] & 31);
    return list[0];
}

#endif
