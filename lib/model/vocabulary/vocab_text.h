/* model/vocabulary/vocab_text: the two long lists of a tokenizer.json, model.vocab and model.merges, read without a tree.
 *
 * A vocabulary of 150,000 pieces is 99 % of its file; as JSON values it costs more time and memory than everything that
 * is made of it. vocab_text_split takes both lists out of the document: it walks to them, reads them into flat arrays,
 * and leaves {} and [] in their places, so that what is left is small and goes through base/json. Whatever it does not
 * find exactly as expected (other types, broken UTF-8, lone surrogates, numbers that are no small integers, bad JSON)
 * it leaves in the document, where base/json judges it: both refuse the same files, with one exception: a piece may
 * contain U+0000, since real vocabularies have such pieces and base/json has no keys with it. Keys that are there twice
 * are found by whoever builds the index. Pure. */
#ifndef SHOAL_MODEL_VOCABULARY_VOCAB_TEXT_H
#define SHOAL_MODEL_VOCABULARY_VOCAB_TEXT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/buf.h"
#include "base/bytes.h"

struct vocab_text_entry {
    struct bytes piece;
    uint32_t id;
};

struct vocab_text_merge {
    struct bytes left, right;
};

/* Views into the source text, or into the arena where a piece had escapes. */
struct vocab_text {
    bool has_vocab, has_merges; /* whether it was taken out */
    struct vocab_text_entry *vocab;
    size_t vocab_count;
    struct vocab_text_merge *merges;
    size_t merges_count;
};

/* Fills *out, and `rest` with the document without what was taken out; *out may have neither. rest->overflow or a full
 * arena: nothing was taken, and `rest` is to be ignored. Always vocab_text_free it. */
bool vocab_text_split(struct bytes text, struct arena *arena, struct vocab_text *out, struct buf *rest);
void vocab_text_free(struct vocab_text *lists);

#endif
