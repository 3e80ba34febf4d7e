/* cli/chat/input_line: lines that people type at a terminal: edited, remembered, pasted; over libedit, whose header no other
 * file sees.
 *
 * One at a time for the process, from input_line_new to input_line_free. In between, keys that nobody reads yet don't
 * show up on the screen and wait for the next line, or for the program that reads the terminal afterwards. Ctrl-C is always
 * SIGINT, which the owner handles. A process that is ended by SIGTERM or SIGHUP leaves the terminal as it was. */
#ifndef SHOAL_CLI_CHAT_INPUT_LINE_H
#define SHOAL_CLI_CHAT_INPUT_LINE_H

#include <signal.h>

#include "base/buf.h"
#include "base/bytes.h"

struct input_line;

enum input_line_end {
    INPUT_LINE_TEXT,
    INPUT_LINE_INTERRUPTED, /* Ctrl-C; the text is what was typed before it */
    INPUT_LINE_CLOSED,      /* Ctrl-D on an empty line, or the terminal is gone */
};

/* NULL: standard input and output are not a terminal that can move its cursor. The owner's SIGINT handler sets
 * *is_interrupted, and the owner clears it. */
struct input_line *input_line_new(const volatile sig_atomic_t *is_interrupted);
void input_line_free(struct input_line *line);
/* Earlier texts for the Up key, the oldest first. */
void input_line_remember(struct input_line *line, const char *text);
/* Reads one text into *text, UTF-8 without a line end behind it. */
enum input_line_end input_line_read(struct input_line *line, struct buf *text);

#endif
