/* wrap: see wrap.h. */
#include "cli/common/wrap.h"

#include "base/check.h"
#include "base/os/terminal.h"
#include "base/utf8.h"
#include "text/unicode/unicode.h"

enum { WORD_BYTES_MAX = 64 << 10, TAB_COLUMNS = 8 };

void wrap_init(struct wrap *wrap, size_t columns)
{
    *wrap = (struct wrap){.columns = columns, .begins_line = true};
    buf_init(&wrap->blanks, WORD_BYTES_MAX);
    buf_init(&wrap->word, WORD_BYTES_MAX);
}

void wrap_free(struct wrap *wrap)
{
    buf_free(&wrap->blanks);
    buf_free(&wrap->word);
}

static bool breaks_lines(const struct wrap *wrap)
{
    return wrap->columns > 0 && !wrap->is_code;
}

/* The terminal breaks what is longer than a line. */
static void advance(struct wrap *wrap, size_t width)
{
    wrap->column += width;
    if (wrap->columns > 0 && wrap->column > wrap->columns)
        wrap->column = (wrap->column - 1) % wrap->columns + 1;
}

/* The blanks before a word that goes to the next line vanish. */
static void place_blanks(struct wrap *wrap, struct buf *out)
{
    const bool fits = wrap->column + wrap->blanks_width + wrap->word_width <= wrap->columns;
    if (breaks_lines(wrap) && !fits && wrap->column > 0 && wrap->blanks_width > 0) {
        buf_append_u8(out, '\n');
        wrap->column = 0;
    } else {
        buf_append_bytes(out, buf_bytes(&wrap->blanks));
        advance(wrap, wrap->blanks_width);
    }
    buf_clear(&wrap->blanks);
    wrap->blanks_width = 0;
}

static void place_word(struct wrap *wrap, struct buf *out)
{
    if (wrap->word.length == 0)
        return;
    if (wrap->begins_line && bytes_starts_with(buf_bytes(&wrap->word), BYTES_LITERAL("```")))
        wrap->is_code = !wrap->is_code;
    wrap->begins_line = false;
    place_blanks(wrap, out);
    buf_append_bytes(out, buf_bytes(&wrap->word));
    advance(wrap, wrap->word_width);
    buf_clear(&wrap->word);
    wrap->word_width = 0;
}

static void push_blank(struct wrap *wrap, uint8_t blank)
{
    const size_t column = wrap->column + wrap->blanks_width;
    buf_append_u8(&wrap->blanks, blank);
    wrap->blanks_width += blank == '\t' ? TAB_COLUMNS - column % TAB_COLUMNS : 1;
}

static void push_line_end(struct wrap *wrap, struct buf *out)
{
    buf_clear(&wrap->blanks);
    buf_append_u8(out, '\n');
    wrap->column = wrap->blanks_width = 0;
    wrap->begins_line = true;
}

/* A word that is too long for the rest of its line need not wait any more, and texts without blanks break anywhere. */
static void push_character(struct wrap *wrap, struct bytes character, uint32_t point, struct buf *out)
{
    const size_t width = unicode_columns(point);
    if (width > 1)
        place_word(wrap, out);
    buf_append_bytes(&wrap->word, character);
    wrap->word_width += width;
    if (width > 1 || (breaks_lines(wrap) && wrap->word_width >= wrap->columns) ||
        wrap->word.length > WORD_BYTES_MAX / 2)
        place_word(wrap, out);
}

static void push_clean(struct wrap *wrap, struct bytes text, struct buf *out)
{
    for (size_t at = 0; at < text.length;) {
        const uint8_t byte = text.data[at];
        uint32_t point = byte;
        const int length = utf8_decode(bytes_of(text.data + at, text.length - at), &point);
        const size_t taken = length > 0 ? (size_t)length : 1;
        if (byte == ' ' || byte == '\t' || byte == '\n')
            place_word(wrap, out);
        if (byte == '\n')
            push_line_end(wrap, out);
        else if (byte == ' ' || byte == '\t')
            push_blank(wrap, byte);
        else if (length > 0)
            push_character(wrap, bytes_of(text.data + at, taken), point, out);
        at += taken;
    }
}

void wrap_clean(struct bytes text, struct buf *out)
{
    const size_t before = out->length;
    for (size_t i = 0; i < text.length; i++) {
        const bool ends_line = text.data[i] == '\r' && i + 1 < text.length && text.data[i + 1] == '\n';
        if (!ends_line)
            buf_append_u8(out, text.data[i] != 0 ? text.data[i] : '?');
    }
    if (out->length > before)
        terminal_clean((char *)out->data + before);
}

void wrap_push(struct wrap *wrap, struct bytes text, struct buf *out)
{
    struct buf clean;
    buf_init(&clean, text.length + 1);
    wrap_clean(text, &clean);
    push_clean(wrap, buf_bytes(&clean), out);
    buf_free(&clean);
}

void wrap_finish(struct wrap *wrap, struct buf *out)
{
    place_word(wrap, out);
    buf_clear(&wrap->blanks);
    wrap->column = wrap->blanks_width = 0;
    wrap->is_code = false;
    wrap->begins_line = true;
}
