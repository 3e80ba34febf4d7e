/* text/tokenizer/bpe: byte-pair encoding of one piece of text, byte-level or SentencePiece-style with byte fallback.
 *
 * Symbols (bytes, or characters) are merged pairwise, the pair of lowest rank first and of equals the leftmost, until
 * no pair is left: Sennrich et al. 2016, as tokenizers and SentencePiece do it. Short pieces are merged by scanning,
 * long ones with a heap: O(n log n), very long ones rank by rank: O(n). A piece that is one token by its merges is
 * found by one look-up; which tokens are is learnt at first use. Words seen lately are kept in the scratch. Immutable
 * but for those marks (atomic); may be shared by threads. */
#ifndef SHOAL_TEXT_TOKENIZER_BPE_H
#define SHOAL_TEXT_TOKENIZER_BPE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/status.h"
#include "model/vocab.h"
#include "text/tokenizer/tokenizer.h"
#include "text/tokenizer/word_cache.h"

struct bpe;

/* Work space of one encoding thread and one bpe; grows to the longest piece. */
struct bpe_scratch {
    uint32_t *ids; /* what is merged, and then the result */
    size_t capacity;
    struct bpe_symbol *symbols; /* of long pieces only, as is the heap */
    uint64_t *heap;
    size_t heap_capacity;
    /* Of very long pieces: which ranks have places (a bitmap), the last entry of each rank's list, the places of one.
     */
    uint64_t *ranked;
    uint32_t *last;
    uint32_t *places;
    size_t places_capacity, entries;
    uint32_t unused;
    uint64_t *late; /* a heap of pairs that turned up too late for their rank's list */
    size_t late_count, late_capacity;
    struct word_cache cache;
};
void bpe_scratch_free(struct bpe_scratch *scratch);

enum { BPE_PIECE_MAX = 1 << 30, BPE_PIECES_MAX = 16 };

/* Borrows both, which must outlive it. */
MUST_CHECK enum status bpe_new(const struct vocab *vocab, const struct vocab_tokenizer *from, struct bpe **out,
                               struct error *error);
void bpe_free(struct bpe *bpe);
/* Appends the ids of `piece` (valid UTF-8 for SentencePiece). `control`: the vocabulary itself may yield control ids.
 */
MUST_CHECK enum status bpe_encode(const struct bpe *bpe, struct bpe_scratch *scratch, struct bytes piece, bool control,
                                  struct ids *out);
/* The same for each of up to BPE_PIECES_MAX pieces, none empty: the memory that they are looked up in is fetched
 * for all at once. */
MUST_CHECK enum status bpe_encode_all(const struct bpe *bpe, struct bpe_scratch *scratch, const struct bytes *pieces,
                                      size_t count, bool control, struct ids *out);

#endif
