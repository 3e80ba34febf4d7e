/* grammar/vocab: a model's vocabulary as masks need it; the inside of struct grammar_vocab.
 *
 * Besides the trie of all tokens there are slices. A slice is a set C of characters that often stands under a star
 * (what a JSON string holds; letters and digits; small letters). `whole` are the tokens in C*, `tails` the trie of what
 * is left of all other tokens when the longest prefix in C* is taken off. A state that every character of C leads back
 * to allows exactly `whole` and the tokens whose tails it allows: a walk over a small trie instead of the whole
 * vocabulary. A state from which SLICE_REACH characters of C can't fail (a long counted string; any key but the
 * declared ones) allows `near`, the tokens in C* of at most so many bytes, and what walks over `rest` (the tokens not
 * in C*) and `far` (the longer ones in it) find. All these tries share their nodes. Immutable; reference-counted. */
#ifndef SHOAL_GRAMMAR_VOCAB_H
#define SHOAL_GRAMMAR_VOCAB_H

#include <stdatomic.h>

#include "grammar/automaton/program.h"
#include "grammar/grammar.h"
#include "grammar/trie.h"

enum {
    VOCAB_TEXT_MAX = 64 << 20 /* bytes of all tokens together */,
    VOCAB_TOKEN_BYTES_MAX = 1024 /* longer tokens are never allowed */,
    SLICES = 4,
    SLICE_LEVELS = 6,
    SLICE_REACH_MAX = 24
};

extern const unsigned slice_reach[SLICE_LEVELS];

struct slice {
    struct byte_set single; /* its one-byte characters */
    bool multi;             /* all longer characters of UTF-8, too */
    uint32_t *whole;        /* as a mask */
    uint32_t whole_count;
    uint32_t tails, rest; /* roots of tries */
    struct {
        uint32_t *near; /* as a mask */
        uint32_t near_count;
        uint32_t far; /* a trie's root */
    } levels[SLICE_LEVELS];
};

struct grammar_vocab {
    _Atomic uint32_t references;
    size_t ids; /* in a mask */
    size_t words;
    size_t tokens_count;
    uint32_t *text_at; /* by id, and one more: where in `text` its bytes begin */
    uint8_t *text;
    uint32_t eos[GRAMMAR_EOS_MAX];
    size_t eos_count;
    bool opening_space;
    struct alphabet alphabet;
    struct token_tries tries;
    uint32_t all; /* the root of the trie of all tokens */
    struct slice slices[SLICES];
    uint32_t token_bytes_max;
};

bool grammar_vocab_is_eos(const struct grammar_vocab *vocab, uint32_t id);

/* A token's bytes; empty: it matches none. */
static inline struct bytes grammar_vocab_text(const struct grammar_vocab *vocab, uint32_t id)
{
    if (id >= vocab->tokens_count)
        return (struct bytes){0};
    return (struct bytes){vocab->text + vocab->text_at[id], vocab->text_at[id + 1] - vocab->text_at[id]};
}

static inline void mask_set(uint32_t *bits, uint32_t id)
{
    bits[id >> 5] |= UINT32_C(1) << (id & 31);
}

#endif
