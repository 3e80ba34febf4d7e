/* router/responses/responses_dialect: OpenAI's Responses API as a dialect. Its errors and headers are those of chats. Pure. */
#ifndef SHOAL_ROUTER_RESPONSES_RESPONSES_DIALECT_H
#define SHOAL_ROUTER_RESPONSES_RESPONSES_DIALECT_H

#include "router/openai/answer/dialect.h"

extern const struct dialect responses_dialect;

#endif
