/* router/openai/openai_rerank: /v1/rerank: documents in the order of their relevance to a query, in the format that Cohere, Jina
 * and vLLM share.
 *
 * It is an embedding request with a prompt for each document, so keys, limits, budgets, usage and the cache treat it as one.
 *
 *   a reranker           reads the query with each document, and its vector is one number: the score
 *   an embedding model   reads the query as one more prompt, and the score is the cosine of two vectors
 *
 * Pure. */
#ifndef SHOAL_ROUTER_OPENAI_OPENAI_RERANK_H
#define SHOAL_ROUTER_OPENAI_OPENAI_RERANK_H

#include "router/openai/openai_request.h"
#include "router/openai/text_model.h"

enum { OPENAI_DOCUMENTS_MAX = 2000 };

/* For the table of endpoints. Cohere's second version truncates long documents, and does not return them. */
openai_translator openai_rerank_begin, openai_rerank_begin_v2;

/* For openai_request's table. */
bool openai_read_query(struct openai_request *request, const char *name, const struct json *value,
                       struct openai_error *error);
bool openai_read_top_n(struct openai_request *request, const char *name, const struct json *value,
                       struct openai_error *error);
bool openai_read_document_tokens(struct openai_request *request, const char *name, const struct json *value,
                                 struct openai_error *error);
bool openai_read_return_documents(struct openai_request *request, const char *name, const struct json *value,
                                  struct openai_error *error);
bool openai_read_activation(struct openai_request *request, const char *name, const struct json *value,
                            struct openai_error *error);
/* After all other fields: makes the prompts of the documents and the query. */
bool openai_rerank_check(struct openai_request *request, struct openai_error *error);

/* Once the model is known. Other requests stay as they are. */
void openai_rerank_settle(struct openai_request *request, const struct model_desc *desc);
/* For a reranker: puts the query into each of the encoded documents, [documents_count]. Where a pair is to be truncated,
 * the longer text loses tokens first. */
bool openai_rerank_pair(const struct text_model *text, const struct openai_request *request, struct ids *documents,
                        struct openai_error *error);

#endif
