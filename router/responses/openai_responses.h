/* router/responses/openai_responses: the body of /v1/responses, as that of a chat.
 *
 * The two endpoints ask for the same with other words: `input` and `instructions` are messages, `text.format` is
 * `response_format`, functions stand without their wrapper. What is written here is a body that openai_request's table
 * reads, checks and settles like any chat's; the client's own is kept for the answer to repeat. A reference to a stored
 * response that responses_stored has not replaced is a 400. Pure. */
#ifndef SHOAL_ROUTER_RESPONSES_OPENAI_RESPONSES_H
#define SHOAL_ROUTER_RESPONSES_OPENAI_RESPONSES_H

#include <stdbool.h>
#include <stddef.h>

#include "router/openai/openai_error.h"
#include "router/openai/openai_request.h"
#include "router/openai/openai_translate.h"

/* The request, whose root was parsed, becomes a chat; its root moves to `original`. False: *error says why not. */
bool openai_responses_begin(struct openai_request *request, struct openai_error *error);
/* Of /v1/responses/input_tokens: the same body, and no answer but the length of its prompt. */
openai_translator openai_responses_begin_count;
openai_translator openai_responses_begin_compact; /* of /v1/responses/compact */

extern const struct openai_translation openai_responses;

#endif
