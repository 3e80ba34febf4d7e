/* model/vocabulary/sentencepiece: a SentencePiece model (tokenizer.model) as a vocabulary and its rules.
 *
 * A bounded reader of our own for the wire format of protocol buffers: it knows the fields it needs, passes over all
 * others, and follows no length out of the file. Models of type unigram and bpe are read, word and char are refused by
 * name, and so is what changes ids and is not done: a suffix for spaces, unused pieces of bpe, a denormaliser. */
#ifndef SHOAL_MODEL_VOCABULARY_SENTENCEPIECE_H
#define SHOAL_MODEL_VOCABULARY_SENTENCEPIECE_H

#include "base/bytes.h"
#include "base/json/json.h"
#include "base/status.h"
#include "model/desc.h"

/* config: tokenizer_config.json (add_bos_token), or NULL. Copies what it keeps. */
MUST_CHECK enum status sentencepiece_read(struct bytes text, const struct json *config, struct model_desc *desc,
                                          struct error *error);

#endif
