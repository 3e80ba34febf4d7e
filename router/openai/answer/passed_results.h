/* router/openai/answer/passed_results: the results of passed tasks other than chats, from a server's to the client's. Pure. */
#ifndef SHOAL_ROUTER_OPENAI_ANSWER_PASSED_RESULTS_H
#define SHOAL_ROUTER_OPENAI_ANSWER_PASSED_RESULTS_H

#include "router/openai/answer/dialect.h"
#include "router/openai/answer/openai_ranking.h"

/* Sets those of a stream's results that the task has. The caller frees them. False: it is not an answer of that task. */
bool passed_results_read(enum passed_task task, const struct json *answer, float **vector, size_t *length,
                         struct json **details);
dialect_writer passed_results_write_list, passed_results_write_transcription; /* the first for scores and classes */

#endif
