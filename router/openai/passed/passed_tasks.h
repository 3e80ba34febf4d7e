/* router/openai/passed/passed_tasks: the requests of the endpoints that only passed models have: scores, classes and transcriptions.
 *
 * Like an embedding request, each has one stream for each input and is answered whole. Pure; any thread. */
#ifndef SHOAL_ROUTER_OPENAI_PASSED_PASSED_TASKS_H
#define SHOAL_ROUTER_OPENAI_PASSED_PASSED_TASKS_H

#include "router/openai/openai_request.h"

openai_translator passed_tasks_begin_score, passed_tasks_begin_classify;
/* As openai_request_read. */
bool passed_tasks_read_form(struct openai_request *request, const char *content_type, struct bytes body,
                            struct openai_error *error);
/* The form for the server, which is asked for JSON whatever the client wants: only that tells the audio's length. */
void passed_tasks_write_form(const struct openai_request *request, struct buf *out);
/* The input tokens that a transcription's recording is likely to count as, by its headers or else by its size. Other requests have 0.
 * It may read the whole file. */
uint64_t passed_tasks_audio_tokens(const struct openai_request *request);

#endif
