/* router/openai/answer/openai_embeddings: the answer of /v1/embeddings: a vector for each text, as numbers or as base64 of 32-bit
 * floats (the official client's choice). Asked for fewer dimensions, the first ones are answered, with length 1 again
 * unless normalize is false. Pure. */
#ifndef SHOAL_ROUTER_OPENAI_ANSWER_OPENAI_EMBEDDINGS_H
#define SHOAL_ROUTER_OPENAI_ANSWER_OPENAI_EMBEDDINGS_H

#include "router/openai/answer/openai_ranking.h"

/* Takes the floats of a `finished` message, little endian; NULL: they are none. */
float *openai_vector_read(struct bytes bytes, size_t *length);

/* Its numbers alone, between commas or as little-endian floats; returns how many. */
size_t openai_write_vector(struct buf *out, const float *vector, size_t length, const struct openai_request *asked,
                           bool is_binary);

void openai_write_embeddings(struct buf *out, const struct openai_request *asked, const struct openai_answer *answer,
                             const struct openai_vector *vectors, uint64_t prompt_tokens);

#endif
