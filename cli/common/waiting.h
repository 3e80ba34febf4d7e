/* cli/common/waiting: a sign of life on the terminal while a model reads: "reading about 3,200 tokens … 4 s".
 *
 * It comes after half a second, counts the seconds, and is gone before anything else is written. A thread of its own writes
 * it, because whoever waits is busy: with a socket, or with computing. No signal is delivered to that thread. */
#ifndef SHOAL_CLI_COMMON_WAITING_H
#define SHOAL_CLI_COMMON_WAITING_H

#include <stddef.h>
#include <stdint.h>

struct waiting;

/* For an answer on standard output to about so many new tokens. NULL, and nothing happens, where that is not a terminal. */
struct waiting *waiting_begin(size_t tokens);
/* Erases the line; before this nobody else may write there. NULL: does nothing. */
void waiting_end(struct waiting *waiting);

enum { WAITING_TEXT_BYTES = 80 };
/* What is shown after so many seconds, in at most 60 columns. */
void waiting_text(size_t tokens, uint64_t seconds, char out[WAITING_TEXT_BYTES]);

#endif
