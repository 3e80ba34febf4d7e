/* onnx_encoder: turns whole texts into vectors or scores with an ONNX graph, in the place of encoder.h.
 *
 * A graph takes rectangles, so texts of similar lengths are padded to the longest and masked. No rectangle has more than
 * tokens_max cells, which bounds the library's memory. Opening checks the graph's inputs and output, and tries it, so
 * that a model that can't work fails there and not at a request. Unlike our own encoder's, the last bits of a vector may
 * depend on the texts beside it. A dynamically quantized graph, where far more would, gets each text alone. One call at a time. */
#ifndef SHOAL_WORKER_ENGINE_COMPUTE_ENCODER_ONNX_ENCODER_H
#define SHOAL_WORKER_ENGINE_COMPUTE_ENCODER_ONNX_ENCODER_H

#include "base/options/opts.h"
#include "worker/engine/compute/encoder/encoder.h"

struct onnx_encoder;

/* What a node and the model's settings say. */
struct onnx_settings {
    const char *library;
    const char *device;         /* "cuda:N" or "cuda-fast:N"; NULL: the CPU */
    struct opts_list arguments; /* --engine-arg: --provider, --pooling, --output */
    uint64_t stall_us;          /* that a call may take before it counts as hung */
};

struct onnx_encoder_config {
    const struct model_desc *desc; /* needed while it opens */
    const struct onnx_settings *settings;
    unsigned threads;
    size_t context_tokens, tokens_max; /* of one text, and of all that are computed together */
};

MUST_CHECK enum status onnx_encoder_open(const struct onnx_encoder_config *config, struct onnx_encoder **out,
                                         struct error *error);
void onnx_encoder_close(struct onnx_encoder *encoder);             /* NULL is fine */
const char *onnx_encoder_name(const struct onnx_encoder *encoder); /* "onnx-cpu" */
/* Tells apart the releases of the library, and the arguments. */
uint64_t onnx_encoder_class(const struct onnx_encoder *encoder);
/* As encoder_run. The texts are not empty, and fit the context and the vocabulary. */
MUST_CHECK enum status onnx_encoder_run(struct onnx_encoder *encoder, const struct encoder_text *texts, size_t count,
                                        float *vectors, struct error *error);

#endif
