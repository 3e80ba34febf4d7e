/* cli/chat/chat_line: what somebody's line at the chat's prompt is: a message, a message in """ that goes on, or a /command.
 *
 * A command is one word of letters behind a slash, so that paths and comments stay messages. Pure. */
#ifndef SHOAL_CLI_CHAT_CHAT_LINE_H
#define SHOAL_CLI_CHAT_CHAT_LINE_H

#include <stdbool.h>
#include <stdio.h>

#include "base/buf.h"
#include "base/bytes.h"

enum chat_command {
    CHAT_NOTHING, /* an empty line */
    CHAT_MESSAGE,
    CHAT_HELP,
    CHAT_RESET,
    CHAT_SYSTEM,
    CHAT_MODEL,
    CHAT_SAVE,
    CHAT_QUIT,
    CHAT_UNKNOWN,
};

struct chat_line {
    enum chat_command command;
    struct bytes text;   /* the message, or what stands behind the command; of an unknown one, its name. In the line */
    const char *nearest; /* of an unknown one; NULL: it is like none */
};

struct chat_line chat_line_read(struct bytes line);
/* True while a """ at the line's start has no other behind it. */
bool chat_line_is_open(struct bytes line);
void chat_line_help(FILE *to);
/* What the Tab key adds to a command that has begun: "eset" to "/r"; NULL: there is none, or several go on differently. */
const char *chat_line_complete(struct bytes line);

/* What a terminal pastes, in place: lines end in \n alone, the last in nothing, and no control character is left but
 * tabs. */
void chat_line_clean_paste(struct buf *text);

#endif
