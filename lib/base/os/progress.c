/* os/progress: the text overwrites the old one and only the rest is erased, so nothing flickers. It stays out of the last
 * column, because a carriage return can't reach the start of a line that has wrapped. */
#include "base/os/progress.h"

#include <stdarg.h>
#include <stdio.h>
#include <unistd.h>

#include "base/os/terminal.h"

enum { TEXT_BYTES = 2048, COLUMNS_USUAL = 80 };

void progress_line_begin(struct progress_line *line, uint64_t plain_at_us)
{
    line->is_live = isatty(STDERR_FILENO);
    line->due_us = line->is_live ? 0 : plain_at_us;
}

bool progress_line_take_turn(struct progress_line *line, uint64_t now_us)
{
    if (now_us < line->due_us)
        return false;
    line->due_us = now_us + (line->is_live ? PROGRESS_REDRAW_US : PROGRESS_PLAIN_US);
    return true;
}

size_t progress_line_columns(void)
{
    return terminal_columns(stderr, COLUMNS_USUAL) - 1;
}

void progress_line_show(struct progress_line *line, const char *format, ...)
{
    char text[TEXT_BYTES];
    va_list args;
    va_start(args, format);
    (void)vsnprintf(text, sizeof(text), format, args);
    va_end(args);
    int length = 0;
    for (size_t room = progress_line_columns(); text[length] != '\0'; length++) {
        const bool begins_character = (text[length] & 0xc0) != 0x80;
        if (line->is_live && begins_character && room-- == 0)
            break;
    }
    (void)fprintf(stderr, line->is_live ? "\r%.*s\033[K" : "%.*s\n", length, text);
    line->is_drawn = line->is_live;
}

void progress_line_erase(struct progress_line *line)
{
    if (line->is_drawn)
        (void)fputs("\r\033[K", stderr);
    line->is_drawn = false;
}

const char *progress_time_left(double seconds, char out[PROGRESS_LEFT_BYTES])
{
    if (seconds < 100)
        (void)snprintf(out, PROGRESS_LEFT_BYTES, ", %.0f s left", seconds);
    else if (seconds < 6000)
        (void)snprintf(out, PROGRESS_LEFT_BYTES, ", %.0f min left", seconds / 60);
    else
        (void)snprintf(out, PROGRESS_LEFT_BYTES, ", %.1f h left", seconds / 3600);
    return out;
}
