/* router/openai/answer/openai_dialect: OpenAI's chats, completions and embeddings, Cohere's reranking, and vLLM's /tokenize and
 * /detokenize, as a dialect.
 * The functions are for dialects that share its errors, headers and list of models. Pure. */
#ifndef SHOAL_ROUTER_OPENAI_ANSWER_OPENAI_DIALECT_H
#define SHOAL_ROUTER_OPENAI_ANSWER_OPENAI_DIALECT_H

#include "router/openai/answer/dialect.h"

extern const struct dialect openai_dialect;

void openai_dialect_end(struct buf *events, const struct openai_answer *answer, const struct openai_usage *usage);
void openai_dialect_failed(struct buf *events, const struct openai_answer *answer, const struct openai_error *error);
unsigned openai_dialect_status(const struct openai_error *error);
void openai_dialect_error(struct buf *out, const struct openai_error *error, const char *request_id);
void openai_dialect_too_long(struct openai_error *error, const char *param, uint64_t prompt, uint64_t wanted,
                             uint64_t capacity);
void openai_dialect_rate_limit(struct buf *headers, const struct dialect_rate_limit *limit);
bool openai_dialect_models(struct buf *out, const struct dialect_model *models, size_t count, struct bytes query,
                           struct openai_error *error);
void openai_dialect_model(struct buf *out, const struct dialect_model *model);

#endif
