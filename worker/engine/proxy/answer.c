/* worker/engine/proxy/answer.c: see answer.h. */
#include "worker/engine/proxy/answer.h"

#include <string.h>

void answer_init(struct answer *answer)
{
    *answer = (struct answer){0};
    buf_init(&answer->text, ANSWER_BYTES_MAX);
}

void answer_free(struct answer *answer)
{
    buf_free(&answer->text);
    answer_init(answer);
}

void answer_add(struct answer *answer, struct bytes part)
{
    buf_append_bytes(&answer->text, part);
    answer->has_events = answer->has_events || (answer->text.length > 0 && answer->text.data[0] != '{');
}

/* The parser's own message may quote the output, which must not get into a log. */
static enum status parse(struct bytes text, struct json **out, struct error *error)
{
    struct error ignored;
    return json_parse(text, out, &ignored) == STATUS_OK ? STATUS_OK
                                                        : error_set(error, STATUS_CORRUPT, "it sent malformed JSON");
}

/* Empty: the line has none. */
static struct bytes data_of(struct bytes line)
{
    const struct bytes field = BYTES_LITERAL("data:");
    if (!bytes_starts_with(line, field)) {
        return (struct bytes){0};
    }
    const size_t from = field.length + (line.length > field.length && line.data[field.length] == ' ');
    const struct bytes data = bytes_of(line.data + from, line.length - from - (line.data[line.length - 1] == '\r'));
    return bytes_equal(data, BYTES_LITERAL("[DONE]")) ? (struct bytes){0} : data;
}

static enum status next_event(struct answer *answer, struct json **out, struct error *error)
{
    const uint8_t *text = answer->text.data;
    for (const uint8_t *end; (end = memchr(text + answer->scanned, '\n', answer->text.length - answer->scanned));) {
        const struct bytes line = bytes_of(text + answer->line, (size_t)(end - text) - answer->line);
        const struct bytes data = data_of(line);
        answer->line += line.length + 1;
        answer->scanned = answer->line;
        answer->skipped = data.length > 0 ? 0 : answer->skipped + line.length + 1;
        if (data.length > 0) {
            return parse(data, out, error);
        }
    }
    buf_consume(&answer->text, answer->line);
    answer->line = 0;
    answer->scanned = answer->text.length;
    return STATUS_AGAIN;
}

enum status answer_next(struct answer *answer, bool has_ended, struct json **out, struct error *error)
{
    if (answer->text.overflow || answer->skipped > ANSWER_BYTES_MAX) {
        return error_set(error, STATUS_CORRUPT, "it sent more than %d KiB without an event", ANSWER_BYTES_MAX >> 10);
    }
    if (answer->text.length == 0 || (!answer->has_events && !has_ended)) {
        return STATUS_AGAIN;
    }
    if (answer->has_events) {
        return next_event(answer, out, error);
    }
    const enum status status = parse(buf_bytes(&answer->text), out, error);
    buf_clear(&answer->text);
    return status;
}
