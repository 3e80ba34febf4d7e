/* router/anthropic/anthropic_request: the body of Anthropic's /v1/messages, as that of a chat.
 *
 * Thoughts come when they are asked for, as there: without `thinking` the model is told not to think, and what it thinks
 * all the same is not shown. An assistant's text at the end of the conversation is the beginning of the answer.
 * /v1/messages/count_tokens takes the same body, and wants no answer but the length of its prompt. Pure. */
#ifndef SHOAL_ROUTER_ANTHROPIC_ANTHROPIC_REQUEST_H
#define SHOAL_ROUTER_ANTHROPIC_ANTHROPIC_REQUEST_H

#include <stdbool.h>

#include "router/openai/openai_error.h"
#include "router/openai/openai_request.h"
#include "router/openai/openai_translate.h"

/* The request, whose root was parsed, becomes a chat; its root moves to `original`. False: *error says why not. */
bool anthropic_request_begin(struct openai_request *request, struct openai_error *error);
bool anthropic_request_begin_count(struct openai_request *request, struct openai_error *error);

extern const struct openai_translation anthropic_translation;

#endif
