/* fill: words into lines of a width, as a paragraph is set. */
#ifndef SHOAL_BASE_FILL_H
#define SHOAL_BASE_FILL_H

#include <stddef.h>
#include <stdio.h>

struct fill {
    FILE *to;
    size_t indent; /* blanks before each line but the first, whose beginning is the caller's */
    size_t width;
    size_t column; /* where the next character goes; at `indent` there is no blank before a word */
};

/* The words of `text`, with one blank between them; a word that is longer than a line has one of its own. No line end
 * behind the last. */
void fill_words(struct fill *fill, const char *text, size_t length);
/* How many columns a text takes: its UTF-8 characters. */
size_t fill_width_of(const char *text, size_t length);

#endif
