/* cli/common/piped: a prompt's text from standard input: all of it, or what a pipe adds to a prompt on the command line.
 *
 * A text is UTF-8, or marked as what it is; a mark before it and its last line end are not part of it. */
#ifndef SHOAL_CLI_COMMON_PIPED_H
#define SHOAL_CLI_COMMON_PIPED_H

#include <stdbool.h>

#include "base/status.h"

/* All of standard input: mem_free. `command` is the name for errors on standard error: "run". */
MUST_CHECK enum status piped_read(const char *command, char **out, struct error *error);
/* `prompt`, an empty line, and what a pipe or a file on standard input holds; without either, just the prompt: mem_free.
 * A file that somebody has begun to read is not ours: `while read line; do shoal chat "$line"; done <questions`. */
MUST_CHECK enum status piped_join(const char *command, const char *prompt, char **out, struct error *error);
/* Nobody can answer it: it has nothing but blanks. */
bool piped_is_blank(const char *prompt);

#endif
