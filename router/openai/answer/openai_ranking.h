/* router/openai/answer/openai_ranking: the response of /v1/rerank, whose request openai_rerank.h reads. Pure. */
#ifndef SHOAL_ROUTER_OPENAI_ANSWER_OPENAI_RANKING_H
#define SHOAL_ROUTER_OPENAI_ANSWER_OPENAI_RANKING_H

#include "router/openai/answer/openai_answer.h"
#include "router/openai/openai_request.h"

struct openai_vector {
    const float *values;
    size_t length;
};

/* vectors: one for each prompt. Equal scores keep the documents' order. */
void openai_rerank_write(struct buf *out, const struct openai_request *request, const struct openai_answer *answer,
                         const struct openai_vector *vectors, uint64_t prompt_tokens);

#endif
