/* input/sse: a line that arrives whole is read in place; only a divided one is copied. */
#include "base/input/sse.h"

void sse_init(struct sse *sse, size_t line_bytes_max)
{
    *sse = (struct sse){0};
    buf_init(&sse->line, line_bytes_max);
}

void sse_free(struct sse *sse)
{
    const size_t line_bytes_max = sse->line.max;
    buf_free(&sse->line);
    sse_init(sse, line_bytes_max);
}

/* False: it has not ended yet, or can't be read. */
static bool take_line(struct sse *sse, struct bytes *input, struct bytes *line)
{
    const uint8_t *end = memchr(input->data, '\n', input->length);
    *line = bytes_of(input->data, end != NULL ? (size_t)(end - input->data) : input->length);
    const size_t taken = line->length + (end != NULL);
    *input = bytes_of(input->data + taken, input->length - taken);
    if (!sse->is_in_line)
        buf_clear(&sse->line);
    sse->overflow |= line->length > sse->line.max - sse->line.length;
    if (sse->is_in_line || end == NULL) {
        buf_append_bytes(&sse->line, *line);
        *line = buf_bytes(&sse->line);
    }
    sse->is_in_line = end == NULL;
    return end != NULL && !sse->overflow;
}

static bool read_field(struct bytes line, struct bytes name, struct bytes *value)
{
    if (!bytes_starts_with(line, name))
        return false;
    const size_t begin = name.length + (line.length > name.length && line.data[name.length] == ' ');
    *value = bytes_of(line.data + begin, line.length - begin - (line.data[line.length - 1] == '\r'));
    return true;
}

enum sse_field sse_next(struct sse *sse, struct bytes *input, struct bytes *value)
{
    for (struct bytes line; input->length > 0;) {
        if (!take_line(sse, input, &line))
            continue;
        if (read_field(line, BYTES_LITERAL("data:"), value))
            return SSE_DATA;
        if (read_field(line, BYTES_LITERAL("id:"), value))
            return SSE_ID;
    }
    return SSE_NONE;
}
