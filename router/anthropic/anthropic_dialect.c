/* anthropic_dialect: see anthropic_dialect.h. */
#include "router/anthropic/anthropic_dialect.h"

#include <inttypes.h>

#include "base/check.h"
#include "base/utc.h"
#include "router/anthropic/anthropic_answer.h"
#include "router/anthropic/anthropic_error.h"
#include "router/anthropic/anthropic_models.h"
#include "router/anthropic/anthropic_relay.h"
#include "router/anthropic/anthropic_request.h"

static const struct dialect_endpoint endpoints[] = {
    {.path = "/v1/messages",
     .dialect = &anthropic_dialect,
     .kind = OPENAI_CHAT,
     .translate = anthropic_request_begin,
     .id_prefix = "msg_",
     .is_resumable = true,
     .record_kind = 6},
    {.path = "/v1/messages/count_tokens",
     .dialect = &anthropic_dialect,
     .kind = OPENAI_CHAT,
     .translate = anthropic_request_begin_count,
     .id_prefix = "msg_"},
};

/* By its own paths; and where the APIs have the same, by the header that its clients always send. */
static bool claims(const struct api_http *http, struct bytes path)
{
    return bytes_starts_with(path, BYTES_LITERAL("/v1/messages")) ||
           bytes_starts_with(path, BYTES_LITERAL("/v1/streams/msg_")) ||
           (bytes_starts_with(path, BYTES_LITERAL("/v1/models")) && api_header(http, "anthropic-version").length > 0);
}

static void *open_state(const struct openai_request *asked, const char *request_id)
{
    return anthropic_new(asked, request_id);
}

static void close_state(void *state)
{
    anthropic_free(state);
}

/* Its text is then the server's own events, or its whole answer. */
static bool is_relayed(const struct openai_answer *answer)
{
    return ((const struct anthropic *)answer->state)->asked->passed.relayed_as.length > 0;
}

static void write_begin(struct buf *events, const struct openai_answer *answer, size_t index)
{
    (void)index;
    if (!is_relayed(answer)) {
        anthropic_begin(answer->state, answer, events);
    }
}

static void write_part(struct buf *events, const struct openai_answer *answer, const struct openai_choice *choice,
                       const struct part *part)
{
    if (is_relayed(answer)) {
        buf_append_bytes(events, parts_bytes(choice->parts, part));
    } else {
        anthropic_part(answer->state, answer, part->kind, part->call, parts_bytes(choice->parts, part), events);
    }
}

static void write_finish(struct buf *events, const struct openai_answer *answer, const struct openai_choice *choice)
{
    if (!is_relayed(answer)) {
        anthropic_finish(answer->state, answer, choice, events);
    }
}

static void write_end(struct buf *events, const struct openai_answer *answer, const struct openai_usage *usage)
{
    if (!is_relayed(answer)) {
        anthropic_write_end(answer->state, usage, events);
    }
}

static void write_failed(struct buf *events, const struct openai_answer *answer, const struct openai_error *error)
{
    anthropic_write_failed(answer->state, error, events);
}

static void write_whole(struct buf *out, const struct openai_answer *answer, const struct openai_choice *choices,
                        size_t count, const struct openai_usage *usage)
{
    (void)count; /* the API has no `n` */
    for (size_t i = 0; i < choices->parts->count; i++) {
        write_part(is_relayed(answer) ? out : NULL, answer, choices, &choices->parts->list[i]);
    }
    if (!is_relayed(answer)) {
        write_finish(NULL, answer, choices);
        anthropic_write_whole(answer->state, answer, usage, out);
    }
}

/* Agents look for these words, and then shorten their history. */
static void too_long(struct openai_error *error, const char *param, uint64_t prompt, uint64_t wanted, uint64_t capacity)
{
    (void)wanted;
    openai_fail(error, 400, "context_length_exceeded", param,
                "prompt is too long: %" PRIu64 " tokens > %" PRIu64 " maximum", prompt, capacity - 1);
}

static void write_rate_limit(struct buf *headers, const struct dialect_rate_limit *limit)
{
    buf_printf(headers,
               "anthropic-ratelimit-%s-limit: %" PRIu64 "\r\nanthropic-ratelimit-%s-remaining: %" PRIu64
               "\r\nanthropic-ratelimit-%s-reset: ",
               limit->unit, limit->limit, limit->unit, limit->remaining, limit->unit);
    utc_write(headers, limit->reset_wall_s);
    buf_append_text(headers, "\r\n");
}

const struct dialect anthropic_dialect = {
    .endpoints = endpoints,
    .endpoints_count = COUNT_OF(endpoints),
    .claims = claims,
    .translation = &anthropic_translation,
    .clamps_max_tokens = true, /* its clients always ask for a lot */
    .relays_to = "anthropic",
    .relay = anthropic_relay,
    .open = open_state,
    .close = close_state,
    .begin = write_begin,
    .part = write_part,
    .finish = write_finish,
    .end = write_end,
    .failed = write_failed,
    .ping = anthropic_write_ping,
    .whole = write_whole,
    .status = anthropic_status,
    .error = anthropic_write_error,
    .too_long = too_long,
    .rate_limit = write_rate_limit,
    .request_id_header = "request-id",
    .models = anthropic_write_models,
    .model = anthropic_write_model,
};
