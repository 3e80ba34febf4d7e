/* text/tokenizer/sentencepiece: SentencePiece's own normaliser and decoder, as its library has them for a
 * tokenizer.model.
 *
 * Normalising replaces by the compiled map (longest prefix), leaves user-defined pieces as they are, and puts and
 * removes spaces. Borrows vocabulary and rules; immutable. Linear in the text. */
#ifndef SHOAL_TEXT_TOKENIZER_SENTENCEPIECE_H
#define SHOAL_TEXT_TOKENIZER_SENTENCEPIECE_H

#include <stdbool.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/status.h"
#include "model/vocab.h"

struct sentencepiece;

MUST_CHECK enum status sentencepiece_new(const struct vocab *vocab, const struct vocab_tokenizer *from,
                                         struct sentencepiece **out, struct error *error);
void sentencepiece_free(struct sentencepiece *sentencepiece);
/* Appends the normalised text (valid UTF-8 in and out). */
void sentencepiece_normalise(const struct sentencepiece *sentencepiece, struct bytes text, struct buf *out);
/* Appends the text of ids; show_control: control pieces come out as they are spelled, as the library never does. */
void sentencepiece_decode(const struct sentencepiece *sentencepiece, const uint32_t *ids, size_t count,
                          bool show_control, struct buf *out);

#endif
