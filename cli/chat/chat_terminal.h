/* cli/chat/chat_terminal: a chat at the terminal: lines in, answers and /commands out, until the user leaves. */
#ifndef SHOAL_CLI_CHAT_CHAT_TERMINAL_H
#define SHOAL_CLI_CHAT_CHAT_TERMINAL_H

#include "cli/chat/chat_client.h"
#include "cli/chat/chat_screen.h"
#include "cli/chat/input_line.h"

/* `interrupted` is the flag that the handler of SIGINT sets; it is cleared here. */
MUST_CHECK enum status chat_terminal_run(struct chat *chat, struct chat_screen *screen, struct input_line *line,
                                         volatile sig_atomic_t *interrupted, struct error *error);

#endif
