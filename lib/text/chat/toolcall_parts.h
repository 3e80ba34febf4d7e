/* text/chat/toolcall_parts: what the parser's files share. toolcall.c finds triggers and reads calls that are JSON
 * objects; toolcall_named.c reads calls that start with their name. */
#ifndef SHOAL_TEXT_CHAT_TOOLCALL_PARTS_H
#define SHOAL_TEXT_CHAT_TOOLCALL_PARTS_H

#include "text/chat/toolcall.h"

/* toolcall.c */
void toolcall_feed(struct toolcall *toolcall, uint8_t byte);
void toolcall_begin_call(struct toolcall *toolcall, struct bytes name);
void toolcall_end_call(struct toolcall *toolcall); /* drops the held bytes */
void toolcall_clear_held(struct toolcall *toolcall);
/* Feeds `before`, and then the held bytes from `from` on, in the current state. Drops the other held bytes. */
void toolcall_replay(struct toolcall *toolcall, const char *before, size_t from);
/* The held bytes before `from` are content; the others are read again, outside of any call. */
void toolcall_read_again(struct toolcall *toolcall, size_t from);

/* toolcall_named.c: the states NAME to AFTER */
void toolcall_named_feed(struct toolcall *toolcall, uint8_t byte);
/* The text is over. Leaves held only what toolcall_finish has to decide about. */
void toolcall_named_finish(struct toolcall *toolcall, bool is_cut);

#endif
