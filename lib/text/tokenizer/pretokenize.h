/* text/tokenizer/pretokenize: a tokenizer's pre-tokenizers: cuts a normalised piece into words, which a callback takes
 * one by one.
 *
 * Each step hands its pieces to the next one at once, so nothing is collected; time is linear but for what a regex
 * does. Built from vocab_rules, which it borrows; immutable; a scratch serves one thread. */
#ifndef SHOAL_TEXT_TOKENIZER_PRETOKENIZE_H
#define SHOAL_TEXT_TOKENIZER_PRETOKENIZE_H

#include <stdbool.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "base/status.h"
#include "model/vocab.h"
#include "text/tokenizer/regex.h"

struct pretokenizer;

struct pretokenize_scratch {
    struct regex_scratch *regex;
    struct buf *buffers; /* two a step */
    size_t buffers_count;
    size_t max;
};
void pretokenize_scratch_init(struct pretokenize_scratch *scratch, size_t max);
void pretokenize_scratch_free(struct pretokenize_scratch *scratch);
size_t pretokenize_scratch_capacity(const struct pretokenize_scratch *scratch);

typedef enum status pretokenize_sink(void *owner, struct bytes word, struct error *error);

MUST_CHECK enum status pretokenizer_new(const struct vocab_rules *rules, struct pretokenizer **out,
                                        struct error *error);
void pretokenizer_free(struct pretokenizer *pretokenizer);
/* first: the piece starts where the whole text does (Metaspace's scheme "first"). Words are never empty. */
MUST_CHECK enum status pretokenizer_run(const struct pretokenizer *pretokenizer, struct pretokenize_scratch *scratch,
                                        struct bytes piece, bool first, pretokenize_sink *sink, void *owner,
                                        struct error *error);

#endif
