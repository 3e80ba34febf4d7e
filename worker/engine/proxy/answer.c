/* worker/engine/proxy/answer.c: see answer.h. */
#include "worker/engine/proxy/answer.h"

void answer_init(struct answer *answer)
{
    *answer = (struct answer){0};
    buf_init(&answer->text, ANSWER_BYTES_MAX);
    sse_init(&answer->events, ANSWER_BYTES_MAX);
}

void answer_free(struct answer *answer)
{
    buf_free(&answer->text);
    sse_free(&answer->events);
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

static bool next_data(struct answer *answer, struct bytes *data)
{
    while (answer->taken < answer->text.length) {
        struct bytes rest = bytes_of(answer->text.data + answer->taken, answer->text.length - answer->taken);
        const enum sse_field field = sse_next(&answer->events, &rest, data);
        answer->skipped += answer->text.length - rest.length - answer->taken;
        answer->taken = answer->text.length - rest.length;
        if (field == SSE_DATA && data->length > 0 && !bytes_equal(*data, BYTES_LITERAL("[DONE]"))) {
            answer->skipped = 0;
            return true;
        }
    }
    buf_clear(&answer->text);
    answer->taken = 0;
    return false;
}

enum status answer_next(struct answer *answer, bool has_ended, struct json **out, struct error *error)
{
    struct bytes data;
    if (answer->has_events && !answer->text.overflow && next_data(answer, &data)) {
        return parse(data, out, error);
    }
    if (answer->text.overflow || answer->skipped > ANSWER_BYTES_MAX) {
        return error_set(error, STATUS_CORRUPT, "it sent more than %d KiB without an event", ANSWER_BYTES_MAX >> 10);
    }
    if (answer->text.length == 0 || !has_ended) {
        return STATUS_AGAIN;
    }
    const enum status status = parse(buf_bytes(&answer->text), out, error);
    buf_clear(&answer->text);
    return status;
}
