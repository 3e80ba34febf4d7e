/* text/chat/toolcall_detect: the format of a model's tool calls, from its chat template.
 *
 * The template renders a sample call, and the format is the one whose parser reads that call back. A template that
 * renders no calls, or fails on the sample, is judged by the triggers that its text mentions. Pure. */
#ifndef SHOAL_TEXT_CHAT_TOOLCALL_DETECT_H
#define SHOAL_TEXT_CHAT_TOOLCALL_DETECT_H

#include "text/chat/template.h"
#include "text/chat/toolcall_format.h"

/* `template` is `source` parsed, or NULL if that failed. */
enum toolcall_format toolcall_detect(const struct template *template, struct bytes source);
/* The format that a chat template's text mentions. */
enum toolcall_format toolcall_format_of(struct bytes source);

/* For the warnings about a template that takes tools and has no known format. */
#define TOOLCALL_UNREADABLE                                                                                            \
    "its chat template has no known format of tool calls. Set --tool-calls FORMAT or --chat-template, or --pass chat " \
    "with another engine; --tool-calls none returns calls as text"
bool toolcall_is_unreadable(const char *source); /* NULL: false */

#endif
