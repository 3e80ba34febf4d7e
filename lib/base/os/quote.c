/* base/os/quote.c: see quote.h. */
#include "base/os/quote.h"

#include <string.h>

#include "base/input/input.h"

static bool is_plain(const char *word)
{
    static const char plain[] = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_./:@%+,-";
    return word[0] != '\0' && word[strspn(word, plain)] == '\0';
}

/* Whole UTF-8 without control characters (U+0080 to U+009F are some, too). */
static bool is_printable(const char *word)
{
    for (const char *at = word; *at != '\0'; at++) {
        const unsigned char byte = (unsigned char)at[0], next = (unsigned char)at[1];
        if (byte < 0x20 || byte == 0x7F || (byte == 0xC2 && next < 0xA0)) {
            return false;
        }
    }
    struct error ignored;
    return input_check_utf8(bytes_of_text(word), &ignored) == STATUS_OK;
}

void quote_word(struct buf *out, const char *word)
{
    if (is_plain(word)) {
        buf_append_text(out, word);
        return;
    }
    const bool printable = is_printable(word);
    buf_append_text(out, printable ? "'" : "$'");
    for (const char *at = word; *at != '\0'; at++) {
        const unsigned char byte = (unsigned char)*at;
        if (printable && byte == '\'') {
            buf_append_text(out, "'\\''");
        } else if (printable || (byte >= 0x20 && byte < 0x7F && byte != '\'' && byte != '\\')) {
            buf_append_u8(out, byte);
        } else {
            buf_printf(out, "\\%03o", byte);
        }
    }
    buf_append_u8(out, '\'');
}
