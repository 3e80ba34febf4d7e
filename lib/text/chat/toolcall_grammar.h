/* text/chat/toolcall_grammar: a format's row, as the source of a grammar of tools says it (grammar/schema_tools.h).
 *
 * The source spells the format out, so a new row needs no change in engines. Pure. */
#ifndef SHOAL_TEXT_CHAT_TOOLCALL_GRAMMAR_H
#define SHOAL_TEXT_CHAT_TOOLCALL_GRAMMAR_H

#include "base/buf.h"
#include "text/chat/marks.h"

/* Appends the members that describe how an answer is written, without braces. With TOOLCALL_NONE it has no calls. */
void toolcall_grammar_write(struct buf *out, enum toolcall_format calls, enum reasoning_format thinking,
                            const struct marks *marks);

#endif
