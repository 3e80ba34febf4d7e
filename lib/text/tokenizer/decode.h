/* text/tokenizer/decode: a tokenizer's decoders over a whole list of tokens, as `tokenizers` means them.
 *
 * text/tokenizer/detok is the stream; this is the exact reference for a finished list, where a decoder may look at a
 * token's place and neighbours. Pure; linear in the text and the number of decoders. */
#ifndef SHOAL_TEXT_TOKENIZER_DECODE_H
#define SHOAL_TEXT_TOKENIZER_DECODE_H

#include <stddef.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/status.h"
#include "model/vocab.h"

struct decoders;

/* Borrows `from`, which must outlive it. Immutable. */
MUST_CHECK enum status decoders_new(const struct vocab_tokenizer *from, struct decoders **out, struct error *error);
void decoders_free(struct decoders *decoders);
/* Appends the text of the tokens, each as its file spells it; overflow of `out` says that it is too long. */
MUST_CHECK enum status decoders_run(const struct decoders *decoders, const struct bytes *pieces, size_t count,
                                    struct buf *out, struct error *error);

#endif
