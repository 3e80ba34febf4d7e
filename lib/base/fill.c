/* fill: see fill.h. */
#include "base/fill.h"

#include <string.h>

size_t fill_width_of(const char *text, size_t length)
{
    size_t width = 0;
    for (size_t i = 0; i < length; i++)
        width += ((unsigned char)text[i] & 0xC0) != 0x80;
    return width;
}

void fill_words(struct fill *fill, const char *text, size_t length)
{
    for (size_t at = 0; at < length;) {
        const char *blank = memchr(text + at, ' ', length - at);
        const size_t word = blank != NULL ? (size_t)(blank - text) - at : length - at;
        if (word == 0) {
            at++;
            continue;
        }
        const size_t width = fill_width_of(text + at, word);
        if (fill->column > fill->indent && fill->column + 1 + width > fill->width) {
            fprintf(fill->to, "\n%*s", (int)fill->indent, "");
            fill->column = fill->indent;
        } else if (fill->column > fill->indent) {
            fputc(' ', fill->to);
            fill->column++;
        }
        fprintf(fill->to, "%.*s", (int)word, text + at);
        fill->column += width;
        at += word + 1;
    }
}
