/* cli/common/csv.c: see csv.h. */
#include "cli/common/csv.h"

#include <string.h>

static struct buf *begin_field(struct csv *csv)
{
    buf_append_text(&csv->text, csv->in_row ? "," : "");
    csv->in_row = true;
    return &csv->text;
}

static bool holds_any(struct bytes text, const char *of)
{
    for (size_t i = 0; i < text.length; i++) {
        if (text.data[i] != '\0' && strchr(of, text.data[i]) != NULL) {
            return true;
        }
    }
    return false;
}

void csv_text(struct csv *csv, struct bytes text)
{
    const bool is_formula = holds_any(bytes_of(text.data, text.length > 0), "=+-@\t\r");
    const bool is_quoted = holds_any(text, ",\"\r\n");
    struct buf *out = begin_field(csv);
    buf_append_text(out, is_quoted ? "\"" : "");
    buf_append_text(out, is_formula ? "'" : "");
    for (size_t i = 0; i < text.length; i++) {
        buf_append_text(out, text.data[i] == '"' ? "\"" : "");
        buf_append_u8(out, text.data[i]);
    }
    buf_append_text(out, is_quoted ? "\"" : "");
}

void csv_number(struct csv *csv, const char *number)
{
    buf_append_text(begin_field(csv), number);
}

void csv_end_row(struct csv *csv)
{
    buf_append_text(&csv->text, "\r\n");
    csv->in_row = false;
}
