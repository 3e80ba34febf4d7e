/* text/tokenizer/bpe_cuts: where no merge of a vocabulary can reach across, so that text may be cut there and its parts
 * be merged by themselves: shorter pieces, same result.
 *
 * A boundary between two characters goes only when some merge's left token ends with the one and its right token begins
 * with the other (or with a part of them, in byte-level vocabularies). All such pairs are a bitmap, exact for ASCII,
 * hashed for the rest; a collision costs a cut, never a result. Filled once, then immutable. */
#ifndef SHOAL_TEXT_TOKENIZER_BPE_CUTS_H
#define SHOAL_TEXT_TOKENIZER_BPE_CUTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

struct bpe_cuts {
    uint64_t ascii[128][2]; /* by left, then right */
    uint64_t edges[256][4]; /* for the rest: by the last byte of left, then the first of right; most pairs end here */
    uint64_t *bits;
    size_t mask;      /* over bits */
    uint16_t lengths; /* which lengths of left and right parts there are: bit 4 * (left - 1) + right - 1 */
    bool never;       /* nothing may be cut */
};

/* merges: how many pairs will be put at most. */
void bpe_cuts_init(struct bpe_cuts *cuts, size_t merges);
void bpe_cuts_free(struct bpe_cuts *cuts);
/* A merge of two tokens, by their texts, which are not empty. */
void bpe_cuts_put(struct bpe_cuts *cuts, struct bytes left, struct bytes right);
/* The first place behind `at`, which is not the text's end, where valid UTF-8 may be cut; the text's length if there is
 * none. */
size_t bpe_cuts_next(const struct bpe_cuts *cuts, struct bytes text, size_t at);

#endif
