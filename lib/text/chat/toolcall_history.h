/* text/chat/toolcall_history: a chat's earlier calls, as the templates of a format expect them.
 *
 * Kimi's templates write a call's id in place of its name, so ids become "functions.NAME:NUMBER", in calls and in their
 * results. Harmony's expect the reasoning that led to a call under another name than the APIs use. Pure. */
#ifndef SHOAL_TEXT_CHAT_TOOLCALL_HISTORY_H
#define SHOAL_TEXT_CHAT_TOOLCALL_HISTORY_H

#include "base/json/json.h"
#include "text/chat/toolcall_format.h"

/* A new context that shares the old one's texts; the caller frees it. NULL: the format takes the context as it is. */
struct json *toolcall_history(enum toolcall_format format, const struct json *context);

#endif
