/* model/vocabulary/vocab_files: vocabularies in the files that older models have instead of a tokenizer.json: vocab.json and
 * merges.txt (byte-level BPE: GPT-2's, RoBERTa's and Qwen2's), and vocab.txt (BERT's WordPiece).
 *
 * They hold no rules: the class that tokenizer_config.json names does, as the package `transformers` turns these
 * classes into a tokenizer.json. That is done here, too: the composed document goes through model/vocabulary/tokenizer_json. A
 * class that isn't known is refused by its name; without one, vocab.json is GPT-2's and vocab.txt BERT's. Added tokens
 * are those of tokenizer_config.json (added_tokens_decoder), or else of added_tokens.json and of the class, as far as
 * the vocabulary has them. */
#ifndef SHOAL_MODEL_VOCABULARY_VOCAB_FILES_H
#define SHOAL_MODEL_VOCABULARY_VOCAB_FILES_H

#include "base/buf.h"
#include "base/json/json.h"
#include "base/status.h"

/* Both write a tokenizer.json into `out`; config and added (added_tokens.json) may be NULL. */
MUST_CHECK enum status vocab_files_bpe(struct bytes vocab, struct bytes merges, const struct json *config,
                                       const struct json *added, struct buf *out, struct error *error);
MUST_CHECK enum status vocab_files_wordpiece(struct bytes vocab, const struct json *config, const struct json *added,
                                             struct buf *out, struct error *error);

#endif
