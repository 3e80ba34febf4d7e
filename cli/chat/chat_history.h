/* cli/chat/chat_history: what people typed into earlier chats, for the Up key: a file of JSON strings, one a line, the latest
 * last, which only its user can read.
 *
 * Chats that run at the same time add to it side by side. A history that can't be read or written is none: the chat goes
 * on without. */
#ifndef SHOAL_CLI_CHAT_CHAT_HISTORY_H
#define SHOAL_CLI_CHAT_CHAT_HISTORY_H

#include "base/bytes.h"

void chat_history_load(const char *path, void (*take)(void *owner, const char *text), void *owner);
void chat_history_add(const char *path, struct bytes text);

#endif
