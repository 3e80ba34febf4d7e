/* cli/chat/chat_screen: how an answer looks: on a terminal broken into lines, thoughts dim, with a line about it below, and
 * something to see until it begins; anywhere else the bare text.
 *
 * What was not asked for (a stopped answer, a full context) goes to standard error where standard output is not a terminal. */
#ifndef SHOAL_CLI_CHAT_CHAT_SCREEN_H
#define SHOAL_CLI_CHAT_CHAT_SCREEN_H

#include <stdbool.h>

#include "cli/chat/chat_client.h"
#include "cli/common/waiting.h"
#include "cli/common/wrap.h"

struct chat_screen {
    bool is_terminal, has_colour;
    bool is_thinking; /* the last text was a thought */
    struct wrap wrap;
    struct waiting *waiting; /* for the answer's begin; NULL: nobody does */
};

void chat_screen_init(struct chat_screen *screen);
void chat_screen_free(struct chat_screen *screen);
/* struct chat's `show`; the owner is the screen. */
void chat_screen_show(void *owner, struct bytes text, bool is_thought);
/* chat_ask, whose `show` is the screen's. */
MUST_CHECK enum status chat_screen_ask(struct chat_screen *screen, struct chat *chat, struct bytes question,
                                       struct error *error);
/* The answer is over: ends its line and says what there is to say. */
void chat_screen_end(struct chat_screen *screen, const struct chat *chat);
/* "210 tokens · 41 tok/s · context 3 %", as far as it is known. Pure. */
void chat_screen_footer(const struct chat_answer *answer, int64_t context_tokens, struct buf *out);

#endif
