/* optimise/corpus: a text as chunks of token IDs, to score a model on or to calibrate with.
 *
 * Plain text is cut as llama-perplexity cuts it, so that figures compare: whole chunks, each beginning with BOS if the
 * model has one, of which the second half is scored. A data set (base/input/dataset) holds texts, or chats, which go
 * through the chat template, and of which the last answer is scored. */
#ifndef SHOAL_OPTIMISE_CORPUS_H
#define SHOAL_OPTIMISE_CORPUS_H

#include "base/bytes.h"
#include "base/status.h"
#include "model/desc.h"
#include "text/tokenizer/tokenizer.h"

enum { CORPUS_TOKENS_MAX = 1 << 28, CORPUS_CONTEXT = 512 };

struct source;

struct corpus_chunk {
    size_t at; /* in the corpus's ids */
    uint32_t count;
    uint32_t scored_from; /* the tokens from this one on are predicted and scored; from 1 to count */
};

struct corpus {
    struct ids ids; /* of all chunks, one after the other */
    struct corpus_chunk *chunks;
    size_t count, capacity;
    size_t scored;    /* tokens, in all chunks */
    uint32_t longest; /* chunk */
};

/* The texts that ship with shoal, as JSON lines: a mix of prose, code, sums and chats, and other text of these kinds. */
struct bytes corpus_calibration(void);
struct bytes corpus_held_out(void);

void corpus_init(struct corpus *corpus);
void corpus_free(struct corpus *corpus);
/* Appends the file's first `chunks_max` chunks: of `context` tokens at most, or the model's own context if that is shorter.
 * `summary` is dataset_read's. */
MUST_CHECK enum status corpus_read(struct corpus *corpus, struct source *source, const struct model_desc *desc,
                                   uint32_t context, size_t chunks_max, struct buf *summary, struct error *error);
/* A text that went through a chat template: with its control tokens, and one BOS if the model has one. `out` is empty. */
MUST_CHECK enum status corpus_encode_rendered(const struct tokenizer *tokenizer, struct bytes text, struct ids *out,
                                              struct error *error);
/* Appends a copy of `chunk`, whose tokens begin at ids[chunk.at]. */
void corpus_add(struct corpus *corpus, const uint32_t *ids, struct corpus_chunk chunk);

#endif
