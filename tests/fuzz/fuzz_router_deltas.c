/* Fuzzes a server's chat deltas, one JSON value in each line, through the normaliser and the three dialects. Whatever comes, the whole
 * answer is JSON, and so is each event of the stream. */
#include <string.h>

#include "base/check.h"
#include "base/input/sse.h"
#include "router/dialects/dialects.h"
#include "router/openai/answer/deltas.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

struct heard {
    struct parts parts;
    struct openai_answer answer;
};

static void put(void *owner, enum part_kind kind, size_t call, struct bytes text, const struct json *id)
{
    struct heard *heard = owner;
    CHECK(text.length > 0);
    if (kind == PART_CALL) {
        openai_keep_call_id(&heard->answer, 0, call, id);
    }
    parts_put(&heard->parts, kind, call, text);
}

static void check_json(struct bytes text)
{
    struct json *value = NULL;
    struct error error = {0};
    CHECK(json_parse(text, &value, &error) == STATUS_OK || strstr(error.text, "nested deeper") != NULL);
    json_free(value);
}

static void check_stream(const struct openai_answer *answer, const struct openai_choice *choice, struct buf *out)
{
    struct sse events;
    struct bytes data;
    answer->dialect->begin(out, answer, 0);
    for (size_t i = 0; i < choice->parts->count; i++) {
        answer->dialect->part(out, answer, choice, &choice->parts->list[i]);
    }
    answer->dialect->finish(out, answer, choice);
    answer->dialect->end(out, answer, &(struct openai_usage){0});
    sse_init(&events, JSON_LENGTH_MAX);
    for (struct bytes rest = buf_bytes(out); rest.length > 0;) {
        if (sse_next(&events, &rest, &data) == SSE_DATA && !bytes_is(data, "[DONE]")) {
            check_json(data);
        }
    }
    sse_free(&events);
}

static void check_dialect(struct heard *heard, const char *path, const char *body, bool streams)
{
    const struct dialect_endpoint *endpoint = dialects_find_endpoint(bytes_of_text(path));
    const struct dialect *dialect = endpoint->dialect;
    const struct openai_choice choice = {.parts = &heard->parts, .finish = "stop"};
    struct openai_request asked;
    struct buf out;
    CHECK(dialect_read(endpoint, &asked, bytes_of_text(body), &(struct openai_error){0}));
    buf_init(&out, JSON_LENGTH_MAX);
    heard->answer.dialect = dialect;
    heard->answer.state = dialect->open != NULL ? dialect->open(&asked, "req") : NULL;
    if (streams) {
        check_stream(&heard->answer, &choice, &out);
    } else {
        dialect->whole(&out, &heard->answer, &choice, 1, &(struct openai_usage){0});
        check_json(buf_bytes(&out));
    }
    if (dialect->close != NULL) {
        dialect->close(heard->answer.state);
    }
    buf_free(&out);
    openai_request_free(&asked);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char chat[] =
        "{\"model\":\"m\",\"thinking\":{\"type\":\"adaptive\"},\"messages\":[{\"role\":\"user\",\"content\":\"a\"}]}";
    static const char response[] =
        "{\"model\":\"m\",\"input\":\"a\",\"tools\":[{\"type\":\"custom\",\"name\":\"g\"},{\"type\":\"apply_patch\"}]}";
    struct heard heard = {.answer = {.id = "id-1"}};
    const struct deltas_sink sink = {&heard, put};
    struct deltas deltas = {0};
    const char *why = NULL;
    parts_init(&heard.parts, &(struct parts_options){0});
    for (size_t at = 0; at < size && why == NULL;) {
        const uint8_t *end = memchr(data + at, '\n', size - at);
        const size_t length = end != NULL ? (size_t)(end - data) - at : size - at;
        struct json *delta;
        if (json_parse(bytes_of(data + at, length), &delta, NULL) == STATUS_OK) {
            why = deltas_add(&deltas, delta, &sink);
            json_free(delta);
        }
        at += length + 1;
    }
    if (why == NULL) {
        (void)deltas_end(&deltas, size % 2, &sink);
    }
    for (int streams = 0; streams < 2; streams++) {
        check_dialect(&heard, "/v1/chat/completions", chat, streams);
        check_dialect(&heard, "/v1/messages", chat, streams);
        check_dialect(&heard, "/v1/responses", response, streams);
    }
    json_free(heard.answer.call_ids);
    parts_free(&heard.parts);
    deltas_free(&deltas);
    return 0;
}
