/* text/chat/tools_text: a chat with tools, in words, for templates that have no place for them.
 *
 * What the tools are is said in the system message, or in front of the first user's; earlier calls stand in the
 * assistant's text, in Hermes' form; results are a user's message. So models that were never taught calls can be asked for
 * one, and tool loops work with them. Where the format's row has an example, that form is
 * taught instead, and the template writes earlier calls and results itself. */
#ifndef SHOAL_TEXT_CHAT_TOOLS_TEXT_H
#define SHOAL_TEXT_CHAT_TOOLS_TEXT_H

#include <stdbool.h>

#include "base/json.h"
#include "text/chat/toolcall_format.h"

/* The context (messages, tools) has something of the kind. */
bool tools_text_is_wanted(const struct json *context);
/* The same context with words instead: a new one, which shares the old one's texts. */
struct json *tools_text_build(const struct json *context, enum toolcall_format format);

#endif
