/* model/formats/gguf_words: the two kinds of a GGUF's tokenizer that are no byte-pair encoding: `bert` (WordPiece) and `t5`
 * (SentencePiece's Unigram).
 *
 * Neither says its rules in full. `bert` is BERT's normalizer and pre-tokenizer, with the pieces respelled: U+2581
 * begins a word, and what goes on in one has no ##; what is written [like this] stands as it is. Whether letter case
 * and accents are kept is in tokenizer.ggml.normalizer.*; a file without these keys is one that keeps its case if a
 * piece has a capital, since that could never match otherwise. `t5` has SentencePiece's normaliser as a compiled map.
 * Private to model/formats/gguf_vocab.c, which calls in this order. */
#ifndef SHOAL_MODEL_FORMATS_GGUF_WORDS_H
#define SHOAL_MODEL_FORMATS_GGUF_WORDS_H

#include "model/gguf.h"
#include "model/vocabulary/vocab_make.h"

/* Everything but the tokens; STATUS_UNSUPPORTED names what isn't known. */
MUST_CHECK enum status gguf_wordpiece_rules(const struct gguf *gguf, struct model_desc *desc, struct error *error);
MUST_CHECK enum status gguf_unigram_rules(const struct gguf *gguf, struct model_desc *desc, struct error *error);
/* Behind all vocab_make_put, in front of the index: pieces as WordPiece's rules know them, scores, and what a text may
 * become by itself. */
MUST_CHECK enum status gguf_wordpiece_tokens(const struct gguf *gguf, struct vocab_make *make, struct model_desc *desc,
                                             struct error *error);
MUST_CHECK enum status gguf_unigram_tokens(struct vocab_make *make, struct model_desc *desc, struct error *error);
/* Behind the index: the unknown token, and what a prompt gets in front and behind. */
MUST_CHECK enum status gguf_words_special(const struct gguf *gguf, const struct vocab_make *make,
                                          struct model_desc *desc, struct error *error);

#endif
