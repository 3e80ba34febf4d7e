/* bench/response.c: see response.h. */
#include "bench/response.h"

#include <stdarg.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/json/json.h"
#include "base/os/terminal.h"

enum { HTTP_OK = 200, HTTP_TOO_MANY = 429, HTTP_UNAVAILABLE = 503, HTTP_OVERLOADED = 529 };

void response_init(struct response *response, const struct sample *sample)
{
    *response = (struct response){.sample = *sample, .heard_us = sample->sent_us};
    response->sample.end = SAMPLE_CANCELLED;
    sse_init(&response->events, RESPONSE_LINE_BYTES_MAX);
    buf_init(&response->error_body, RESPONSE_LINE_BYTES_MAX);
}

/* The first cause stands. */
PRINTF_LIKE(3, 4) static void fail(struct response *response, enum sample_end end, const char *format, ...)
{
    if (sample_has_failed(&response->sample)) {
        return;
    }
    va_list args;
    va_start(args, format);
    (void)vsnprintf(response->message, sizeof(response->message), format, args);
    va_end(args);
    terminal_clean_line(response->message);
    response->sample.end = end;
}

/* Servers say {"error": {"message"}}, {"error"}, {"message"} or {"detail"}. */
static const char *message_of(const struct json *root, const char *otherwise)
{
    const struct json *places[] = {json_get(json_get(root, "error"), "message"), json_get(root, "error"),
                                   json_get(root, "message"), json_get(root, "detail")};
    for (size_t i = 0; i < COUNT_OF(places); i++) {
        if (json_text(places[i]) != NULL) {
            return json_text(places[i]);
        }
    }
    return otherwise;
}

static bool has_output(const struct json *choice)
{
    const struct json *delta = json_get(choice, "delta");
    return json_string(json_get(delta, "content")).length > 0 || json_string(json_get(choice, "text")).length > 0 ||
           json_string(json_get(delta, "reasoning_content")).length > 0 ||
           json_string(json_get(delta, "reasoning")).length > 0 || json_count(json_get(delta, "tool_calls")) > 0;
}

static void take_output(struct sample *sample, uint64_t now_us)
{
    if (sample->events++ == 0) {
        sample->first_us = sample->last_us = now_us;
    }
    sample->pause_us = (uint32_t)MIN_OF(MAX_OF(now_us - sample->last_us, sample->pause_us), UINT32_MAX);
    sample->last_us = now_us;
}

static bool read_count(const struct json *object, const char *key, uint32_t *out)
{
    const int64_t count = json_integer(json_get(object, key), -1);
    if (count < 0 || count > UINT32_MAX) {
        return false;
    }
    *out = (uint32_t)count;
    return true;
}

static void take_event(struct response *response, const struct json *event, uint64_t now_us)
{
    struct sample *sample = &response->sample;
    const struct json *choice = json_at(json_get(event, "choices"), 0);
    const struct json *usage = json_get(event, "usage");
    if (json_kind(json_get(event, "error")) != JSON_NULL || json_is_string(json_get(event, "object"), "error")) {
        fail(response, SAMPLE_ERROR, "an error in the stream: %s", message_of(event, "no message"));
    }
    response->is_finished |= json_string(json_get(choice, "finish_reason")).length > 0;
    if (has_output(choice) || (response->is_finished && sample->events == 0)) { /* not every token has text */
        take_output(sample, now_us);
    }
    if (read_count(usage, "prompt_tokens", &sample->prompt_tokens) &&
        read_count(usage, "completion_tokens", &sample->answer_tokens)) {
        response->has_usage = true;
        response->tells_cached =
            read_count(json_get(usage, "prompt_tokens_details"), "cached_tokens", &sample->cached_tokens);
    }
}

/* What follows the first `text` in the event; NULL data: it is not there. */
static struct bytes after(struct bytes event, struct bytes text)
{
    const uint8_t *at = memmem(event.data, event.length, text.data, text.length);
    return at == NULL ? (struct bytes){0}
                      : bytes_of(at + text.length, event.length - text.length - (size_t)(at - event.data));
}

/* Nearly every event has some text and nothing else of interest. Searching tells that ten times as fast as parsing, and
 * can't be misled by the text, in which quotes are escaped. */
static bool is_only_text(struct bytes event)
{
    const struct bytes others[] = {BYTES_LITERAL("\"usage\""), BYTES_LITERAL("\"finish_reason\""),
                                   BYTES_LITERAL("\"error\"")};
    const struct bytes text = after(event, BYTES_LITERAL("\"delta\":{\"content\":\""));
    bool is_so = text.length > 0 && text.data[0] != '"';
    for (size_t i = 0; i < COUNT_OF(others) && is_so; i++) {
        const struct bytes value = after(event, others[i]);
        is_so = value.data == NULL || bytes_starts_with(value, BYTES_LITERAL(":null"));
    }
    return is_so;
}

static void take_data(struct response *response, struct bytes data, uint64_t now_us)
{
    struct json *event = NULL;
    struct error error;
    response->is_stream = true;
    if (bytes_equal(data, BYTES_LITERAL("[DONE]"))) {
        response->is_done = true;
        response->sample.end_us = now_us;
    } else if (is_only_text(data)) {
        take_output(&response->sample, now_us);
    } else if (json_parse(data, &event, &error) == STATUS_OK) {
        take_event(response, event, now_us);
        json_free(event);
    } else if (data.length > 0) {
        fail(response, SAMPLE_ERROR, "an event is not JSON: %s", error.text);
    }
}

void response_feed(struct response *response, unsigned status, struct bytes data, uint64_t now_us)
{
    response->status = status;
    response->heard_us = now_us;
    if (status != HTTP_OK) {
        buf_append_bytes(&response->error_body, data);
        return;
    }
    struct bytes value;
    for (enum sse_field field; (field = sse_next(&response->events, &data, &value)) != SSE_NONE;) {
        if (field == SSE_DATA && !response->is_done) {
            take_data(response, value, now_us);
        }
    }
}

static void end_with_status(struct response *response)
{
    const unsigned status = response->status;
    struct json *root = NULL;
    struct error ignored;
    const bool is_json = json_parse(buf_bytes(&response->error_body), &root, &ignored) == STATUS_OK;
    const char *text = buf_text(&response->error_body);
    const char *message = is_json ? message_of(root, text) : text[0] == '<' ? "" : text;
    const bool is_refusal = status == HTTP_TOO_MANY || status == HTTP_UNAVAILABLE || status == HTTP_OVERLOADED;
    fail(response, is_refusal ? SAMPLE_REFUSED : SAMPLE_ERROR, "HTTP %u%s%s", status, message[0] != '\0' ? ": " : "",
         message);
    json_free(root);
}

static void end_early(struct response *response, const struct error *error)
{
    static const enum sample_end ends[STATUS_COUNT] = {
        [STATUS_UNREACHABLE] = SAMPLE_UNREACHABLE, [STATUS_TIMEOUT] = SAMPLE_TIMEOUT, [STATUS_LIMIT] = SAMPLE_UNSENT,
        [STATUS_CORRUPT] = SAMPLE_ERROR,           [STATUS_CLOSED] = SAMPLE_BROKEN,
    };
    if (error->status != STATUS_CANCELLED) {
        CHECK(ends[error->status] != SAMPLE_OK);
        fail(response, ends[error->status], "%s", error->text);
    }
}

static void end_whole(struct response *response)
{
    if (response->events.overflow) {
        fail(response, SAMPLE_ERROR, "an event is longer than %d bytes", RESPONSE_LINE_BYTES_MAX);
    } else if (!response->is_stream) {
        fail(response, SAMPLE_ERROR, "the response is not a stream of server-sent events");
    } else if (!response->is_done && !response->is_finished) {
        fail(response, SAMPLE_BROKEN, "the stream ended without a finish_reason or [DONE]");
    } else if (!response->has_usage) {
        fail(response, SAMPLE_ERROR,
             "the stream has no `usage`, so its tokens can't be counted; the server must honor "
             "stream_options.include_usage");
    } else if (!sample_has_failed(&response->sample)) {
        response->sample.end = SAMPLE_OK;
    }
    if (response->sample.events == 0) {
        response->sample.first_us = response->sample.last_us = response->sample.end_us;
    }
}

void response_end(struct response *response, unsigned status, const struct error *error, uint64_t now_us)
{
    response->status = status != 0 ? status : response->status;
    if (error == NULL && response->status == HTTP_OK) { /* a last line without its end */
        response_feed(response, HTTP_OK, BYTES_LITERAL("\n"), now_us);
    }
    if (!response->is_done) {
        response->sample.end_us = now_us;
    }
    if (response->status != 0 && response->status != HTTP_OK) {
        end_with_status(response);
    } else if (error != NULL && !response->is_done) {
        end_early(response, error);
    } else {
        end_whole(response);
    }
    sse_free(&response->events);
    buf_free(&response->error_body);
}
