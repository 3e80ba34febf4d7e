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
/* Appends further members for a thinking section in tags: one that the prompt has opened, after which the grammar begins, or else one
 * that the model may write first. Either may be followed by a blank line. */
void toolcall_grammar_write_section(struct buf *out, enum reasoning_format thinking, bool is_open);

#endif
