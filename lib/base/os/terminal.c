/* terminal: see terminal.h. */
#include "base/os/terminal.h"

#include <fcntl.h>
#include <stdlib.h>
#include <string.h>
#include <sys/ioctl.h>
#include <unistd.h>

#include "base/fill.h"

void terminal_fill_standard(void)
{
    int fd = open("/dev/null", O_RDWR | O_CLOEXEC);
    while (fd >= 0 && fd <= STDERR_FILENO) {
        (void)fcntl(fd, F_SETFD, 0); /* the programs that this one starts count on it, too */
        fd = open("/dev/null", O_RDWR | O_CLOEXEC);
    }
    if (fd >= 0) {
        close(fd);
    }
}

size_t terminal_columns(FILE *stream, size_t otherwise)
{
    struct winsize size;
    const int fd = fileno(stream);
    return fd >= 0 && isatty(fd) && ioctl(fd, TIOCGWINSZ, &size) == 0 && size.ws_col > 0 ? size.ws_col : otherwise;
}

bool terminal_has_colour(FILE *stream)
{
    const char *refused = getenv("NO_COLOR"), *kind = getenv("TERM");
    const int fd = fileno(stream);
    return fd >= 0 && isatty(fd) && (refused == NULL || refused[0] == '\0') && kind != NULL &&
           strcmp(kind, "dumb") != 0;
}

void terminal_redraw(FILE *terminal, const char *text, bool is_first)
{
    struct winsize size = {0};
    const bool is_known = ioctl(fileno(terminal), TIOCGWINSZ, &size) == 0 && size.ws_row > 1;
    fputs(is_first ? "\033[2J\033[H" : "\033[H", terminal);
    for (size_t line = 1; *text != '\0' && (!is_known || line < size.ws_row); line++) {
        const size_t length = strcspn(text, "\n");
        fprintf(terminal, "%.*s\033[K\n", (int)length, text); /* nothing flickers: only the rest of a line is erased */
        text += length + (text[length] == '\n');
    }
    fputs("\033[J", terminal);
}

static void clean(char *text, const char *kept)
{
    for (unsigned char *at = (unsigned char *)text; *at != '\0'; at++) {
        const bool is_upper = at[0] == 0xC2 && at[1] >= 0x80 && at[1] < 0xA0; /* U+0080 to U+009F */
        if (is_upper || ((at[0] < 0x20 || at[0] == 0x7F) && strchr(kept, at[0]) == NULL)) {
            at[0] = '?';
            at[1] = is_upper ? '?' : at[1];
        }
    }
}

void terminal_say(const char *who, const char *text)
{
    struct fill fill = {.to = stderr, .width = terminal_columns(stderr, 0)};
    if (fill.width == 0) {
        fprintf(stderr, "%s: %s\n", who, text);
        return;
    }
    fprintf(stderr, "%s:", who);
    fill.column = fill_width_of(who, strlen(who)) + 1;
    fill_words(&fill, text, strlen(text));
    fputc('\n', stderr);
}

void terminal_clean(char *text)
{
    clean(text, "\n\t");
}

void terminal_clean_line(char *text)
{
    clean(text, "");
}
