/* router/responses/openai_responses_input: the items of a conversation, as /v1/responses has them, as a chat's messages.
 *
 * What a model said in one turn (thoughts, text, calls) are several items, and one message of the assistant's, as chat
 * templates want it. What only the vendor could read back, such as its own tools' items or a file in a tool's output,
 * leaves a note for the model and is named among the ignored. Texts are shared with the client's body. Pure. */
#ifndef SHOAL_ROUTER_RESPONSES_OPENAI_RESPONSES_INPUT_H
#define SHOAL_ROUTER_RESPONSES_OPENAI_RESPONSES_INPUT_H

#include "base/json/json.h"
#include "router/openai/openai_error.h"
#include "router/openai/openai_request.h"

/* Of the original body's `instructions` and `input`; images join the request's. NULL: *error says why not. */
struct json *openai_responses_messages(struct openai_request *request, struct openai_error *error);
bool responses_is_reference(const struct json *item);   /* to an item of a stored response */
bool responses_is_instruction(const struct json *item); /* a compaction leaves these in place */
struct json *responses_json_as_text(const struct json *value);

#endif
