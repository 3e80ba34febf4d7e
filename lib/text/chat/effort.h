/* text/chat/effort: a request's reasoning_effort as the nearest level that a chat template knows.
 *
 * Templates refuse other words, or silently take their default, which is often the highest level. The known levels are found once, by
 * rendering each and comparing the prompt with that of a nonsense word. Pure. */
#ifndef SHOAL_TEXT_CHAT_EFFORT_H
#define SHOAL_TEXT_CHAT_EFFORT_H

#include "text/chat/template.h"
#include "text/chat/toolcall_format.h"

/* A set, for effort_fit. 0: efforts go to the template unchanged. */
unsigned effort_probe(const struct template *template, enum toolcall_format format);
/* A copy of the context with the nearest level, or the higher of two. NULL: nothing changes. */
struct json *effort_fit(const struct template *template, unsigned known, const struct json *context);
bool effort_is_level(const struct json *effort);

#endif
