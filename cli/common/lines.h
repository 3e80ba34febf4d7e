/* cli/common/lines: JSON lines on standard input, answered one by one on standard output: `tokenize`, `detokenize`, `render`.
 *
 * An answer is {"id": …, what the handler writes}, in the order of the lines; output is flushed whenever no whole line
 * waits any more, so a program may write one line and read its answer. A line that is no JSON object, or that the
 * handler refuses, is answered {"id", "error": "line N: …"} and makes the exit code 1 in the end. What people give
 * instead of lines is read, too: base/input/records. */
#ifndef SHOAL_CLI_COMMON_LINES_H
#define SHOAL_CLI_COMMON_LINES_H

#include "base/buf.h"
#include "base/json/json.h"
#include "base/status.h"

enum { LINES_LINE_BYTES_MAX = 64 << 20, LINES_OUTPUT_BYTES_MAX = 512 << 20 };

/* Appends the answer's members behind its id, each with a comma before it: `,"ids":[1,2]`. On failure what it appended
 * is dropped, and *kind (NULL as it comes) may name the error's kind, which is answered as "kind". */
typedef enum status lines_answer(void *owner, const struct json *line, struct buf *out, const char **kind,
                                 struct error *error);

/* Answers all lines of standard input; returns the command's exit code. */
int lines_run(const char *command, lines_answer *answer, void *owner);

/* All of standard input, decoded as it is marked, or the text when it is not NULL. The caller frees *out. */
MUST_CHECK enum status lines_read_text(const char *text, struct buf *out, struct error *error);

#endif
