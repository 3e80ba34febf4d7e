/* optimise/forward: a model's forward pass over the chunks of a corpus, with the engine's own kernels.
 *
 * It runs the whole model, or one layer alone, which then takes only that layer's memory. A layer runs as a pipeline stage
 * whose neighbours are an array: the residual stream of every token of the corpus. The bits are the same either way. */
#ifndef SHOAL_OPTIMISE_FORWARD_H
#define SHOAL_OPTIMISE_FORWARD_H

#include "optimise/corpus.h"
#include "worker/engine/compute/decoder/decoder.h"

enum { FORWARD_LOGITS_MAX = 64 /* tokens whose logits one call returns */ };

struct forward_config {
    const struct model_desc *desc;
    const struct corpus *corpus;
    enum decoder_kv_type kv_type;
    enum decoder_attention attention;
    unsigned threads; /* 0: all cores */
    /* For the whole model only: */
    const char *device;
    unsigned ranks, stages;   /* 0 means 1 */
    const char *adapter_path; /* of a LoRA adapter; NULL: none */
    const uint8_t *adapter_digest;
    /* For one layer. `stream` is [the corpus's tokens][hidden]: its input, unless it is layer 0, and its output. */
    float *stream; /* NULL: the whole model */
    size_t layer;
    bool has_head; /* the last layer goes on to the logits, and leaves the stream as it was */
    struct decoder_tap tap;
};

struct forward;

/* The corpus and the stream must outlive it. */
MUST_CHECK enum status forward_open(const struct forward_config *config, struct forward **out, struct error *error);
void forward_close(struct forward *forward); /* NULL is fine */

/* Computes the tokens [from, to) of a chunk, which follow those of the call before unless `from` is 0. With `logits`, which
 * is [to - from][vocab_size], it returns what each of them predicts. */
MUST_CHECK enum status forward_run(struct forward *forward, const struct corpus_chunk *chunk, uint32_t from,
                                   uint32_t to, float *logits, struct error *error);
/* Takes the whole corpus through the layers [config->layer, end), one at a time. */
MUST_CHECK enum status forward_layers(const struct forward_config *config, size_t end, struct error *error);
/* A stream for the corpus; mem_free. */
MUST_CHECK enum status forward_stream(const struct model_desc *desc, const struct corpus *corpus, float **out,
                                      struct error *error);

#endif
