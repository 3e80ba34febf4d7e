/* text/tokenizer/tokenizer_parts: what a tokenizer is made of. Private to text/tokenizer/tokenizer.c, which builds it
 * and encodes, and text/tokenizer/tokenizer_decode.c. */
#ifndef SHOAL_TEXT_TOKENIZER_TOKENIZER_PARTS_H
#define SHOAL_TEXT_TOKENIZER_TOKENIZER_PARTS_H

#include <stdatomic.h>

#include "base/check.h"
#include "model/vocab.h"
#include "text/tokenizer/added.h"
#include "text/tokenizer/tokenizer.h"

struct workspace;

/* An added token that the normaliser spells in another way: the reference decodes it as that. */
struct respelled {
    uint32_t id;
    struct bytes piece; /* owned; of the common families with spaces for U+2581 */
};

struct tokenizer {
    const struct vocab *vocab;
    const struct vocab_tokenizer *from;
    int32_t bos_id;          /* -1: no BOS in front of a prompt */
    bool lowers;             /* do_lower_case of sentence-transformers */
    struct added raw;        /* added tokens that match before normalisation */
    struct added normalised; /* and behind it */
    struct regex *regexes[COUNT_OF(((struct vocab_tokenizer *)0)->regexes)];
    size_t regexes_count;
    struct bpe *bpe;
    struct words *words;           /* instead of bpe */
    struct normalizer *normalizer; /* general rules */
    struct pretokenizer *pretokenizer;
    struct decoders *decoders;
    struct sentencepiece *sentencepiece; /* a tokenizer.model: instead of the normalizer, and the decoder */
    struct respelled *respelled;         /* by id */
    size_t respelled_count, respelled_capacity;
    uint32_t around[2][8]; /* ids in front of a whole text and behind */
    size_t around_count[2];
    _Atomic(struct workspace *) spare;
};

#endif
