/* terminal: what is behind a stream, and the standard descriptors that every program counts on. */
#ifndef SHOAL_BASE_OS_TERMINAL_H
#define SHOAL_BASE_OS_TERMINAL_H

#include <stdbool.h>
#include <stdio.h>

/* For the beginning of a main function: where descriptor 0, 1 or 2 was closed by the caller, it is /dev/null from now
 * on. Otherwise the next file or socket would take the number, and get what is meant for people. */
void terminal_fill_standard(void);
/* How many columns fit on a line; `otherwise` where the stream is not a terminal, or the terminal doesn't say. */
size_t terminal_columns(FILE *stream, size_t otherwise);
/* Whether to colour: a terminal that can, and no NO_COLOR (no-color.org). */
bool terminal_has_colour(FILE *stream);
/* Puts a text over the one that this function has put there before, or on an empty screen, as far as there are lines. */
void terminal_redraw(FILE *terminal, const char *text, bool is_first);
/* A line for people on standard error, "who: text"; on a terminal it is broken between words, so that a command in it can be
 * read and copied. The text is clean. */
void terminal_say(const char *who, const char *text);
/* The text with '?' for what a terminal would obey instead of showing it; line ends and tabs stay. In place. */
void terminal_clean(char *text);
void terminal_clean_line(char *text); /* without line ends and tabs, too */

#endif
