/* worker/kinds/onnx: ONNX Runtime, for embedding models and rerankers.
 *
 * It is not a server but a library, which shoal's own engine loads (worker/engine/compute/encoder/onnx_encoder). So its row says
 * only how a node finds it, and which arguments it has. */
#include "worker/kinds/parts.h"

static const char *const allowed_arguments[] = {"--provider", "--pooling", "--output", NULL};

const struct kind kind_onnx = {
    .name = "onnx",
    .program = "libonnxruntime.so",
    .allowed_arguments = allowed_arguments,
    .features = KIND_LIBRARY,
};
