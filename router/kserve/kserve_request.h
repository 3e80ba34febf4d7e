/* router/kserve/kserve_request: the bodies of `generate` and `infer`, read as completions or embeddings.
 *
 * Clients put a parameter at the top of the body, in `parameters`, in `sampling_parameters` or in a tensor of its own. All
 * are gathered into one object, whose members go to the completion under their own names unless a table says otherwise.
 * request->original keeps what the answer depends on: the client's `id`, the text tensor's `shape`, and whether the output
 * is to be `binary`. Pure. */
#ifndef SHOAL_ROUTER_KSERVE_KSERVE_REQUEST_H
#define SHOAL_ROUTER_KSERVE_KSERVE_REQUEST_H

#include "router/openai/answer/dialect.h"

/* The names of tensors. */
#define KSERVE_PROMPT     "text_input"
#define KSERVE_COMPLETION "text_output"
#define KSERVE_TO_EMBED   "input_text"
#define KSERVE_EMBEDDING  "embedding"

#define KSERVE_JSON_LENGTH_HEADER "Inference-Header-Content-Length"

bool kserve_read_head(const struct api_http *http, struct bytes model, struct dialect_head *head,
                      struct openai_error *error);
dialect_reader kserve_read_generate, kserve_read_generate_stream, kserve_read_infer;

#endif
