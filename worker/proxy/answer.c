/* worker/proxy/answer.c: see answer.h. */
#include "worker/proxy/answer.h"

#include <string.h>

#include "base/mem.h"

void answer_init(struct answer *answer, size_t bytes_max)
{
    *answer = (struct answer){0};
    buf_init(&answer->text, bytes_max);
    sse_init(&answer->events, bytes_max);
}

void answer_free(struct answer *answer)
{
    buf_free(&answer->text);
    sse_free(&answer->events);
    *answer = (struct answer){0};
}

void answer_add(struct answer *answer, struct bytes part)
{
    buf_append_bytes(&answer->text, part);
    answer->has_events = answer->has_events || (answer->text.length > 0 && answer->text.data[0] != '{');
}

enum { ESCAPE_BYTES = 6 };
enum surrogate { SURROGATE_NONE, SURROGATE_HIGH, SURROGATE_LOW };

static enum surrogate surrogate_at(struct bytes text, size_t at)
{
    if (at + ESCAPE_BYTES > text.length || memcmp(text.data + at, "\\u", 2) != 0 ||
        bytes_hex_digit(text.data[at + 2]) != 0xd) {
        return SURROGATE_NONE;
    }
    const int digit = bytes_hex_digit(text.data[at + 3]);
    if (digit < 0x8) {
        return SURROGATE_NONE;
    }
    return digit < 0xc ? SURROGATE_HIGH : SURROGATE_LOW;
}

/* Python writes a lone surrogate as an escape, which no UTF-8 text can hold. */
static enum status parse_mended(struct bytes text, struct json **out)
{
    static const uint8_t replacement[] = {'f', 'f', 'f', 'd'};
    uint8_t *mended = mem_dup(text.data, text.length);
    for (size_t at = 0; at < text.length; at += text.data[at] == '\\' ? 2 : 1) {
        if (surrogate_at(text, at) == SURROGATE_HIGH && surrogate_at(text, at + ESCAPE_BYTES) == SURROGATE_LOW) {
            at += ESCAPE_BYTES;
        } else if (surrogate_at(text, at) != SURROGATE_NONE) {
            memcpy(mended + at + 2, replacement, sizeof(replacement));
        }
    }
    const enum status status = json_parse(bytes_of(mended, text.length), out, NULL);
    mem_free(mended);
    return status;
}

/* The parser's own message may quote the output, which must not get into a log. */
static enum status parse(struct bytes text, struct json **out, struct error *error)
{
    const bool is_read = json_parse(text, out, NULL) == STATUS_OK || parse_mended(text, out) == STATUS_OK;
    return is_read ? STATUS_OK : error_set(error, STATUS_CORRUPT, "it sent malformed JSON");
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
    if (answer->text.overflow || answer->skipped > answer->text.max) {
        return error_set(error, answer->has_events ? STATUS_CORRUPT : STATUS_NO_MEMORY,
                         "it sent more than %zu KiB without an event", answer->text.max >> 10);
    }
    if (answer->text.length == 0 || !has_ended) {
        return STATUS_AGAIN;
    }
    const enum status status = parse(buf_bytes(&answer->text), out, error);
    buf_clear(&answer->text);
    return status;
}
