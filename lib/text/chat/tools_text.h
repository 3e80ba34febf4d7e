/* text/chat/tools_text: a chat with tools, in words, for templates that have no place for them.
 *
 * What the tools are is said in the system message, or in front of the first user's; earlier calls stand in the
 * assistant's text, as the model is to write them; results are a user's message. So models that were never taught calls
 * can be asked for one, and tool loops work with them. Pure. */
#ifndef SHOAL_TEXT_CHAT_TOOLS_TEXT_H
#define SHOAL_TEXT_CHAT_TOOLS_TEXT_H

#include <stdbool.h>

#include "base/buf.h"
#include "base/json/json.h"
#include "text/chat/toolcall_format.h"

/* Which of them become words; the template writes the others itself. */
struct tools_text {
    enum toolcall_format format; /* of calls; NONE: Hermes' */
    bool tools, calls, results;
};

/* The same context (messages, tools) with words instead: a new one, which shares the old one's texts. */
struct json *tools_text_build(const struct json *context, const struct tools_text *how);
/* Appends a tool's message, as a user would pass it on. */
void tools_text_write_result(struct buf *out, const struct json *message);

#endif
