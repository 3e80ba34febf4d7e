/* text/tokenizer/words: the models that need no merges: Unigram, WordPiece and WordLevel, over one piece of text.
 *
 * Unigram (Kudo 2018) takes the segmentation whose scores add up to the most, by Viterbi from left to right; on a tie
 * the path found first stays, as in the reference. WordPiece takes the longest token again and again. All are linear in
 * the text times the longest token. Words seen lately are kept in the scratch. Immutable; a scratch serves one thread.
 */
#ifndef SHOAL_TEXT_TOKENIZER_WORDS_H
#define SHOAL_TEXT_TOKENIZER_WORDS_H

#include <stdbool.h>
#include <stddef.h>

#include "base/bytes.h"
#include "base/status.h"
#include "model/vocab.h"
#include "text/tokenizer/tokenizer.h"
#include "text/tokenizer/word_cache.h"

struct words;

struct words_scratch {
    struct words_node *nodes;
    size_t capacity;
    struct word_cache cache;
};
void words_scratch_free(struct words_scratch *scratch);

/* Borrows both, which must outlive it. */
MUST_CHECK enum status words_new(const struct vocab *vocab, const struct vocab_tokenizer *from, struct words **out,
                                 struct error *error);
void words_free(struct words *words);
/* Appends the ids of `piece`, valid UTF-8. `control`: the vocabulary itself may yield control ids. STATUS_INVALID: the
 * model has no unknown token and would need it. */
MUST_CHECK enum status words_encode(const struct words *words, struct words_scratch *scratch, struct bytes piece,
                                    bool control, struct ids *out, struct error *error);

#endif
