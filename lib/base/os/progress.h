/* os/progress: a line on standard error that tells how far long work is.
 *
 * On a terminal it is redrawn in place, up to ten times a second, and erased at the end. Elsewhere, as in a CI log, a plain
 * line is added every ten seconds. The caller brings the text and the time. */
#ifndef SHOAL_BASE_OS_PROGRESS_H
#define SHOAL_BASE_OS_PROGRESS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/status.h"

#define PROGRESS_NEVER UINT64_MAX

enum { PROGRESS_REDRAW_US = 100000, PROGRESS_PLAIN_US = 10000000, PROGRESS_LEFT_BYTES = 32 };

struct progress_line {
    bool is_live, is_drawn; /* on a terminal; and on its screen now */
    uint64_t due_us;
};

/* Begins a zeroed line, or its next phase. It is due at once on a terminal, and elsewhere at `plain_at_us`. */
void progress_line_begin(struct progress_line *line, uint64_t plain_at_us);
/* True once in each period: show the line then. */
bool progress_line_take_turn(struct progress_line *line, uint64_t now_us);
/* Shows it, due or not. A terminal gets the first progress_line_columns() characters. */
void progress_line_show(struct progress_line *line, const char *format, ...) PRINTF_LIKE(2, 3);
/* Call it before anything else is printed. */
void progress_line_erase(struct progress_line *line);
size_t progress_line_columns(void);
/* ", 41 s left", ", 5 min left" or ", 1.7 h left". Returns `out`. */
const char *progress_time_left(double seconds, char out[PROGRESS_LEFT_BYTES]);

#endif
