/* Fuzz target: request bodies. The first byte chooses the endpoint. What is taken keeps its bounds and has what the
 * endpoint needs; what is refused has a status, a sentence, and a body that is JSON itself. */
#include <inttypes.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "router/anthropic/anthropic_relay.h"
#include "router/dialects/dialects.h"
#include "router/openai/openai_error.h"
#include "router/openai/openai_prompts.h"
#include "router/openai/openai_request.h"
#include "router/openai/passed/passed_body.h"
#include "router/openai/passed/passed_tasks.h"
#include "router/selection/defaults.h"
#include "router/selection/router_signals.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t length);

static void check_refusal(const struct openai_error *error)
{
    struct buf out;
    struct json *body;
    struct error why;
    CHECK(error->http_status == 400 && error->message[0] != 0);
    buf_init(&out, 1 << 16);
    openai_write_error(&out, error);
    CHECK(json_parse(buf_bytes(&out), &body, &why) == STATUS_OK);
    CHECK(json_text(json_get(json_get(body, "error"), "message")) != NULL);
    json_free(body);
    buf_free(&out);
}

/* A server's body is a form, or JSON without any member that is the proxy's to set. */
static void check_passed(struct openai_request request)
{
    static const char *const reserved[] = {"model", "priority", "cache_salt", "stream", "stream_options", "seed", "n"};
    const enum passed_task usual = request.kind == OPENAI_CHAT ? PASSED_CHAT : PASSED_EMBEDDINGS;
    struct passed_body body = {0};
    struct ids ids = {0};
    struct openai_error error;
    struct json *root = NULL;
    request.passed.task = request.passed.only != PASSED_NONE ? request.passed.only : usual;
    request.passed.shows_images = true;
    request.rerank.is_paired = request.passed.only == PASSED_SCORE;
    const bool is_written = passed_body_check(&request, request.passed.task, "m", &error) &&
                            passed_body_write(&request, 0, &body, &ids, &error);
    if (is_written && request.passed.only != PASSED_TRANSCRIPTION && json_depth(request.root) < JSON_DEPTH_MAX / 2) {
        CHECK(ids.count > 0 && json_parse(buf_bytes(&body.bytes), &root, &(struct error){0}) == STATUS_OK);
    }
    for (size_t i = 0; i < COUNT_OF(reserved); i++) {
        CHECK(json_get(root, reserved[i]) == NULL);
    }
    json_free(root);
    ids_free(&ids);
    buf_free(&body.bytes);
}

/* What goes to Anthropic's API is JSON, without the members that name an account's things or raise a price. */
static void check_relayed(const struct json *original)
{
    static const char *const kept_back[] = {"model",        "max_tokens", "metadata",
                                            "service_tier", "container",  "mcp_servers"};
    struct buf out;
    struct json *root = NULL;
    buf_init(&out, PASSED_BODY_BYTES_MAX);
    struct json_writer json = json_writer_of(&out, JSON_COMPACT);
    json_begin_object(&json, NULL);
    anthropic_relay(original, &json);
    json_end(&json);
    CHECK(json_parse(buf_bytes(&out), &root, NULL) == STATUS_OK);
    for (size_t i = 0; i < COUNT_OF(kept_back); i++) {
        CHECK(json_get(root, kept_back[i]) == NULL);
    }
    json_free(root);
    buf_free(&out);
}

static void check_request(const struct openai_request *request)
{
    check_relayed(request->original != NULL ? request->original : request->root);
    check_passed(*request);
    CHECK((request->model.length > 0 || request->wish != OPENAI_WISH_ANSWER) &&
          request->stop_count <= OPENAI_STOPS_MAX);
    CHECK(request->sampling.temperature >= 0 && request->sampling.temperature <= 2 && request->sampling.top_p > 0 &&
          request->sampling.top_p <= 1);
    CHECK(request->sampling.min_p >= 0 && request->sampling.min_p < 1);
    for (size_t i = 0; i < request->stop_count; i++) {
        CHECK(request->stop[i].length >= 1 && request->stop[i].length <= OPENAI_STOP_BYTES_MAX);
    }
    if (request->kind == OPENAI_CHAT) {
        CHECK(json_count(json_get(request->context, "messages")) > 0);
    } else {
        CHECK(request->prompts_count + request->passed.audio.length > 0 && request->max_tokens > 0);
    }
}

static void check_feedback(struct bytes body)
{
    struct feedback feedback;
    struct openai_error error = {0};
    if (signals_read_feedback(body, &feedback, &error)) {
        const struct bytes id = json_string(json_get(feedback.root, "id"));
        char digits[33];
        (void)snprintf(digits, sizeof(digits), "%016" PRIx64 "%016" PRIx64, feedback.id[0], feedback.id[1]);
        CHECK(id.length > 32 && memcmp(id.data + id.length - 32, digits, 32) == 0);
        CHECK(json_is_string(json_get(feedback.root, "rating"), feedback.is_bad ? "bad" : "good"));
        json_free(feedback.root);
    } else if (error.http_status != 413) {
        check_refusal(&error);
    }
}

/* The JSON ends at the first newline, and binary tensors follow it. */
static void check_kserve(const char *path, struct bytes body)
{
    const uint8_t *end = memchr(body.data, '\n', body.length);
    const struct dialect_head head = {.model = "m", .json_bytes = end != NULL ? (uint64_t)(end + 1 - body.data) : 0};
    struct openai_request request;
    struct openai_error error = {0};
    if (dialect_read_call(dialects_find_endpoint(bytes_of_text(path)), &head, &request, body, &error)) {
        check_request(&request);
        CHECK(request.n == 1 && bytes_equal(request.model, BYTES_LITERAL("m")));
        openai_request_free(&request);
    } else {
        check_refusal(&error);
    }
}

/* The body ends at the first newline, and what the store has loaded follows it. */
static void check_stored(struct bytes both)
{
    const uint8_t *end = memchr(both.data, '\n', both.length);
    const size_t length = end != NULL ? (size_t)(end - both.data) : both.length;
    const struct dialect_endpoint *endpoint = dialects_find_endpoint(BYTES_LITERAL("/v1/responses"));
    struct dialect_head head = {.reads_stored = true, .may_store = true};
    struct openai_request request;
    struct openai_error error = {0};
    bool is_read = dialect_read_call(endpoint, &head, &request, bytes_of(both.data, length), &error);
    head.has_stored = is_read && request.stored.wanted.length > 0;
    if (head.has_stored) {
        is_read =
            dialect_read_call(endpoint, &head, &request, bytes_of(both.data + length, both.length - length), &error);
    }
    if (is_read) {
        check_request(&request);
        openai_request_free(&request);
    }
}

static void check_defaults(struct bytes text)
{
    struct openai_request request;
    struct openai_error error;
    CHECK(openai_request_read(&request, OPENAI_CHAT,
                              BYTES_LITERAL("{\"model\":\"m\",\"messages\":[{\"role\":\"user\",\"content\":\"a\"}]}"),
                              &error));
    defaults_apply(&request, text);
    CHECK(request.defaults != NULL || text.length == 0 || !defaults_check(text, &error));
    check_request(&request);
    defaults_remove(&request);
    openai_request_free(&request);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t length)
{
    if (length == 0) {
        return 0;
    }
    (void)openai_salt_of_body(bytes_of(data, length));
    if (data[0] == 's' || data[0] == 'd') {
        (data[0] == 's' ? check_stored : check_defaults)(bytes_of(data + 1, length - 1));
        return 0;
    }
    if (data[0] == 'f') {
        check_feedback(bytes_of(data + 1, length - 1));
        return 0;
    }
    if (data[0] == 'g' || data[0] == 'i') {
        check_kserve(data[0] == 'g' ? "/v2/models/m/generate" : "/v2/models/m/infer", bytes_of(data + 1, length - 1));
        return 0;
    }
    struct openai_request request;
    struct openai_error error = {0};
    static const char *const paths[] = {"/v1/chat/completions", "/v1/completions", "/tokenize",   "/detokenize",
                                        "/v1/responses",        "/v1/embeddings",  "/v1/messages"}; /* '1' and up */
    const char *path = data[0] == 'r' ? "/v1/rerank" : data[0] == 'S' ? "/score" : paths[data[0] % COUNT_OF(paths)];
    const struct dialect_endpoint *endpoint = dialects_find_endpoint(bytes_of_text(path));
    const struct bytes body = bytes_of(data + 1, length - 1);
    if (data[0] == 'T' ? passed_tasks_read_form(&request, "multipart/form-data; boundary=b", body, &error)
                       : dialect_read(endpoint, &request, body, &error)) {
        check_request(&request);
        openai_request_free(&request);
    } else {
        check_refusal(&error);
    }
    return 0;
}
