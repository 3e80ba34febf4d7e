/* encoder: turns whole texts into vectors, with models like BERT, whose tokens see those behind them, too.
 *
 * There is no cache and nothing is left of a text: encoder_run takes one or several whole, computes them together, and
 * gives for each the pooled vector, of length 1. That is a function of weights and ids alone: the same bits for any
 * number of threads and whatever texts are computed beside it. One call at a time.
 *
 * A reranker's text is a query and a document with the tokenizer's separator between them. Only the first number of its
 * vector counts: the score, as a logit. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_ENCODER_ENCODER_H
#define SHOAL_WORKER_ENGINE_COMPUTE_ENCODER_ENCODER_H

#include <stddef.h>
#include <stdint.h>

#include "base/status.h"
#include "model/desc.h"
#include "worker/engine/threads/pool.h"

struct encoder;
struct group_progress;

enum { ENCODER_TEXTS_MAX = 64 /* of a call */ };
/* Of texts that pass the layers as a group: more leave the caches between two phases. Threads compute groups without waiting for
 * each other only if tokens_max has so many for each. */
enum { ENCODER_GROUP_TOKENS = 128 };

struct encoder_config {
    const struct model_desc *desc;   /* an encoder; needed while it opens */
    const char *cpu_path;            /* as in decoder.h */
    struct pool *pool;               /* whose threads compute; outlives the encoder */
    size_t tokens_max;               /* of all texts of a call; 0: one text as long as the model's context */
    struct group_progress *progress; /* gets a beat for each part that is done (group.h); NULL: nobody watches */
};

/* With its special tokens. */
struct encoder_text {
    const uint32_t *ids;
    size_t count;
    size_t unpooled; /* leading tokens that pooling leaves out */
    bool keeps_norm; /* its vector is not scaled to length 1 */
};

MUST_CHECK enum status encoder_open(const struct encoder_config *config, struct encoder **out, struct error *error);
void encoder_close(struct encoder *encoder); /* NULL is fine */
/* What encoder_open would take. */
uint64_t encoder_bytes(const struct encoder_config *config);
/* vectors: [count][hidden]. Refuses (INVALID) an empty text, one longer than the context, more texts or tokens than a call
 * may have, and ids that the model doesn't have. */
MUST_CHECK enum status encoder_run(struct encoder *encoder, const struct encoder_text *texts, size_t count,
                                   float *vectors, struct error *error);

#endif
