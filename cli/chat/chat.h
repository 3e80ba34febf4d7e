/* cli/chat/chat: a conversation at the terminal, or by lines through a pipe, with whatever answers a struct chat: a cluster's
 * router for `shoal chat`, a model in this process for `shoal run`. */
#ifndef SHOAL_CLI_CHAT_CHAT_H
#define SHOAL_CLI_CHAT_CHAT_H

#include "cli/chat/chat_client.h"

/* Until the user leaves. `chat` has its model; from here on Ctrl-C stops an answer. One for the process at a time. */
MUST_CHECK enum status chat_converse(struct chat *chat, struct error *error);

#endif
