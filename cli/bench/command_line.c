/* cli/bench/command_line.c: see command_line.h. */
#include "cli/bench/command_line.h"

#include <string.h>

#include "base/os/quote.h"

enum { LINE_BYTES_MAX = 1 << 20 };

void command_line_write(struct buf *out, int argc, char *const *argv)
{
    buf_init(out, LINE_BYTES_MAX);
    buf_printf(out, "shoal %s", argv[0]);
    for (int i = 1; i < argc; i++) {
        const char *word = argv[i];
        const size_t length = strcspn(word, "=");
        buf_append_u8(out, ' ');
        if (strncmp(word, "--", 2) == 0 && length >= strlen("--key") && strncmp(word + length - 4, "-key", 4) == 0) {
            buf_printf(out, "%.*s \"$KEY\"", (int)length, word);
            i += word[length] == '\0';
        } else {
            quote_word(out, word);
        }
    }
}
