/* Fuzzes a passed request's body and its server's answer, which a zero byte separates. Whatever comes, the
 * router gets pieces of JSON at positions that never fall or exceed the limit, and at most one end. The first byte chooses the kind (bits 0
 * and 1), the task (bit 2), an older router (bit 3) and what the template lacks (the others). */
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "worker/proxy/answer.h"
#include "worker/proxy/passed.h"

enum { MAX_TOKENS = 16 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static bool is_json(struct bytes text)
{
    struct json *value = NULL;
    struct error error = {0};
    const bool is = json_parse(text, &value, &error) == STATUS_OK;
    json_free(value);
    return is;
}

static void hear(struct proxy_stream *stream, struct bytes text)
{
    struct answer answer;
    struct error error;
    struct json *value;
    enum proxy_next next = PROXY_READ;
    answer_init(&answer, proxy_stream_value_max(stream));
    answer_add(&answer, text);
    while (next == PROXY_READ && answer_next(&answer, true, &value, &error) == STATUS_OK) {
        next = passed_path.hear(stream, 200, value, &error);
        json_free(value);
    }
    (void)passed_path.release_end(stream);
    answer_free(&answer);
}

static void check_results(struct list *results)
{
    uint32_t made = 0;
    bool has_ended = false;
    LIST_FOR_EACH (node, results) {
        struct proxy_result *result = LIST_ENTRY(node, struct proxy_result, node);
        CHECK(!has_ended);
        has_ended = result->event.kind == BATCH_FINISHED;
        made += result->piece.tokens;
        CHECK(made > 0 && made <= MAX_TOKENS);
        CHECK(has_ended || (result->event.position == 1 + made && is_json(buf_bytes(&result->piece.json))));
        proxy_result_free(result);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const char *const kinds[] = {"vllm", "sglang", "llama.cpp", "vllm"};
    const uint8_t *end = size > 1 ? memchr(data + 1, 0, size - 1) : NULL;
    if (end == NULL || end == data + 1) {
        return 0;
    }
    const struct target target = {.kind = kind_find(bytes_of_text(kinds[data[0] & 3])),
                                  .task = data[0] & 4 ? PASSED_EMBEDDINGS : PASSED_CHAT,
                                  .probes = {.lacks = data[0] >> 4}};
    const struct engine_request request = {
        .stream = {.ids = (const uint32_t[]){7}, .ids_count = 1, .prompt_tokens = 1, .max_tokens = MAX_TOKENS}};
    const struct request_extras extras = {.body = mem_new(struct request_body)};
    struct proxy_stream stream;
    struct list results;
    struct buf body;
    buf_init(&extras.body->bytes, PASSED_BODY_BYTES_MAX);
    buf_append(&extras.body->bytes, data + 1, (size_t)(end - data) - 1);
    buf_init(&body, PASSED_BODY_BYTES_MAX);
    list_init(&results);
    proxy_stream_init(&stream, &target, &request, &extras, &results);
    if (passed_path.check(&target, &request, &extras, NULL) == STATUS_OK) {
        CHECK(passed_path.call(&stream, "salt", &body, NULL) == PROXY_READ);
        hear(&stream, bytes_of(end + 1, size - (size_t)(end + 1 - data)));
        check_results(&results);
    }
    buf_free(&body);
    proxy_stream_free(&stream);
    return 0;
}
