/* router/responses/decisions: POST /v1/decisions, which classifies an input by the first token of a chat's answer.
 *
 * The input is read as that of a response. Each question becomes one prompt of the chat: the input, and then the question with a
 * label for each option. Thinking is off, and one token is made. An option's probability is that of its label among the likeliest
 * first tokens, divided by that of all labels. If no label is among those tokens, the answer is a refusal.
 *
 * The other questions start when the first is answered, so they find the input cached. It is billed once (stream_billed_tokens). Pure. */
#ifndef SHOAL_ROUTER_RESPONSES_DECISIONS_H
#define SHOAL_ROUTER_RESPONSES_DECISIONS_H

#include "router/openai/answer/dialect.h"

extern const struct dialect decisions_dialect;

#endif
