/* router/openai/answer/openai_tasks: the answers of passed tasks other than chats, from a server's to the client's. Pure. */
#ifndef SHOAL_ROUTER_OPENAI_ANSWER_OPENAI_TASKS_H
#define SHOAL_ROUTER_OPENAI_ANSWER_OPENAI_TASKS_H

#include "router/openai/answer/openai_answer.h"
#include "router/openai/answer/openai_ranking.h"

/* The numbers in a server's answer to one input, for mem_free: an embedding, a score, or each class's probability. A transcription
 * has one zero. NULL: it is not an answer of that task. */
float *openai_tasks_read(enum passed_task task, const struct json *answer, size_t *length);
/* For an endpoint that only passed models have, from each input's numbers and answer. Returns the content type. */
const char *openai_tasks_write(struct buf *out, const struct openai_request *asked, const struct openai_answer *answer,
                               const struct openai_vector *vectors, const struct json *const *answers,
                               uint64_t input_tokens);

#endif
