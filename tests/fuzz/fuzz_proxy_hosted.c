/* Fuzzes a provider's answer. Whatever comes, the router gets pieces of JSON and at most one end, no error has the key, and a call that
 * has delivered something is never called unserved. The first byte chooses the API (bits 0 and 1) and the HTTP status (the others). */
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "worker/proxy/answer.h"
#include "worker/proxy/hosted.h"

#define KEY "sk-0123456789"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void hear(struct proxy_stream *stream, unsigned http_status, struct bytes text)
{
    struct answer answer;
    struct error error = {0};
    struct json *value;
    enum proxy_next next = PROXY_READ;
    answer_init(&answer, proxy_stream_value_max(stream));
    answer_add(&answer, text);
    while (next == PROXY_READ && answer_next(&answer, true, &value, &error) == STATUS_OK) {
        next = hosted_path.hear(stream, http_status, value, &error);
        json_free(value);
    }
    CHECK(next != PROXY_FAILED || strstr(error.text, KEY) == NULL);
    CHECK(!stream->call.is_unserved || proxy_stream_made(stream) == 0);
    (void)hosted_path.release_end(stream);
    answer_free(&answer);
}

static void check_results(struct list *results)
{
    bool has_ended = false;
    LIST_FOR_EACH (node, results) {
        struct proxy_result *result = LIST_ENTRY(node, struct proxy_result, node);
        struct json *piece = NULL;
        CHECK(!has_ended);
        has_ended = result->event.kind == BATCH_FINISHED;
        CHECK(has_ended || json_parse(buf_bytes(&result->piece.json), &piece, NULL) == STATUS_OK);
        json_free(piece);
        proxy_result_free(result);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const unsigned statuses[] = {200, 200, 200, 400, 401, 429, 500, 504};
    if (size == 0) {
        return 0;
    }
    const bool is_relayed = (data[0] & 3) == 1;
    const struct target target = {.kind = kind_find(bytes_of_text(is_relayed ? "anthropic" : "openai")),
                                  .task = (data[0] & 3) == 2 ? PASSED_EMBEDDINGS : PASSED_CHAT,
                                  .key = KEY};
    const struct engine_request request = {
        .stream = {.ids = (const uint32_t[]){7}, .ids_count = 1, .prompt_tokens = 1, .max_tokens = 16}};
    const struct request_extras extras = {.body = mem_new(struct request_body)};
    struct proxy_stream stream;
    struct list results;
    struct buf body;
    buf_init(&extras.body->bytes, PASSED_BODY_BYTES_MAX);
    buf_append_text(&extras.body->bytes, is_relayed ? "{\"" PASSED_RELAYED "\":\"m\",\n\"messages\":[]}"
                                                    : "{\"temperature\":1,\n\"messages\":[]}");
    buf_init(&body, PASSED_BODY_BYTES_MAX);
    list_init(&results);
    proxy_stream_init(&stream, &target, &request, &extras, &results);
    CHECK(hosted_path.call(&stream, "salt", &body, NULL) == PROXY_READ);
    hear(&stream, statuses[(data[0] >> 2) % COUNT_OF(statuses)], bytes_of(data + 1, size - 1));
    check_results(&results);
    buf_free(&body);
    proxy_stream_free(&stream);
    return 0;
}
