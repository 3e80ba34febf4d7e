/* exchange: see exchange.h. */
#include "router/shell/exchange.h"

#include <string.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/crypto.h"
#include "router/dialects/dialects.h"
#include "router/shell/headers.h"
#include "router/shell/http.h"

enum { HEADERS_BYTES_MAX = 64 << 10 };

/* For ids and seeds: each request needs some bytes three times, and the kernel is asked once for many requests. */
static void draw(struct http *http, void *out, size_t length)
{
    CHECK(length <= sizeof(http->random));
    if (http->random_left < length) {
        crypto_random(http->random, sizeof(http->random));
        http->random_left = sizeof(http->random);
    }
    uint8_t *from = http->random + http->random_left - length;
    memcpy(out, from, length);
    crypto_wipe(from, length);
    http->random_left -= length;
}

static void draw_id(struct exchange *exchange, struct bytes clients)
{
    draw(exchange->http, &exchange->random, sizeof(exchange->random));
    headers_take_id(exchange->id, clients, exchange->random);
}

static void draw_trace(struct exchange *exchange, const struct http_request *request)
{
    uint8_t random[24];
    draw(exchange->http, random, sizeof(random));
    struct shell *shell = exchange->http->shell;
    headers_take_trace(&exchange->trace, request, random, shell->tracer != NULL ? shell->options.trace_share : 0);
    exchange->head_us = loop_now_us(&shell->loop);
    exchange->head_wall_us = clock_wall_us();
}

void exchange_init(struct exchange *exchange, struct http *http, const struct exchange_carrier *carrier)
{
    *exchange = (struct exchange){.http = http, .carrier = carrier};
    draw_id(exchange, (struct bytes){0}); /* for an answer to what is not a request */
    buf_init(&exchange->headers, HEADERS_BYTES_MAX);
    body_begin(&exchange->body, loop_now_us(&http->shell->loop));
}

void exchange_free(struct exchange *exchange)
{
    buf_free(&exchange->headers);
}

void exchange_begin(struct exchange *exchange, const struct http_request *request)
{
    struct http *http = exchange->http;
    exchange->number = ++http->request_last;
    exchange->head_only = bytes_equal(request->method, BYTES_LITERAL("HEAD"));
    draw_id(exchange, http_request_header(request, "x-request-id"));
    draw_trace(exchange, request);
    CHECK(map_put_u64(&http->exchanges, exchange->number, exchange) == STATUS_OK);
}

void exchange_end(struct exchange *exchange)
{
    (void)map_remove_u64(&exchange->http->exchanges, exchange->number);
    exchange->number = 0;
    exchange->full = exchange->in_pieces = exchange->wants_piece = false;
}

void exchange_abandon(struct exchange *exchange)
{
    if (exchange->number != 0) {
        (void)map_remove_u64(&exchange->http->exchanges, exchange->number);
        exchange_tell(exchange, ROUTER_CLIENT_GONE); /* before it is whole, the core does nothing */
        exchange->number = 0;
    }
}

void exchange_tell(struct exchange *exchange, enum router_event_kind kind)
{
    struct router_event event = {.kind = kind, .target = exchange->number};
    shell_step(exchange->http->shell, &event);
}

static struct bytes find_header(const void *request, const char *name)
{
    return http_request_header(request, name);
}

static struct api_http api_of(const struct exchange *exchange, const struct http_request *request)
{
    return (struct api_http){
        .method = request->method,
        .target = request->target,
        .content_type = http_request_header(request, "Content-Type"),
        .authorization = http_request_header(request, "Authorization"),
        .api_key = http_request_header(request, "x-api-key"),
        .timeout_ms = http_request_header(request, "x-request-timeout-ms"),
        .last_event_id = http_request_header(request, "Last-Event-ID"),
        .cache_control = http_request_header(request, "Cache-Control"),
        .wants_event_ids = http_request_header(request, "x-shoal-event-ids").length > 0,
        .find_header = find_header,
        .headers = request,
        .body = request->body,
        .body_length = request->body_length,
        .request_id = bytes_of_text(exchange->id),
        .trace = &exchange->trace,
        .head_us = exchange->head_us,
        .head_wall_us = exchange->head_wall_us,
    };
}

void exchange_tell_head(struct exchange *exchange, const struct http_request *request)
{
    const struct api_http api = api_of(exchange, request);
    struct router_event event = {
        .kind = ROUTER_HEAD, .target = exchange->number, .http = &api, .wall_s = clock_wall_us() / 1000000};
    shell_step(exchange->http->shell, &event);
}

void exchange_tell_whole(struct exchange *exchange, const struct http_request *request)
{
    const struct api_http api = api_of(exchange, request);
    struct router_event event = {
        .kind = ROUTER_REQUEST, .target = exchange->number, .http = &api, .wall_s = clock_wall_us() / 1000000};
    draw(exchange->http, event.random, sizeof(event.random));
    event.random[1] = exchange->random; /* the answer's id ends like x-request-id */
    shell_step(exchange->http->shell, &event);
}

void exchange_offer_piece(struct exchange *exchange, uint64_t received, void (*hold)(struct exchange *exchange))
{
    body_progress(&exchange->body, received, loop_now_us(&exchange->http->shell->loop));
    if (!exchange->wants_piece) {
        return;
    }
    struct buf piece = exchange->carrier->give_body(exchange);
    if (piece.length > 0) {
        struct router_event event = {.kind = ROUTER_PIECE, .target = exchange->number, .frame = buf_bytes(&piece)};
        exchange->wants_piece = false;
        hold(exchange);
        shell_step(exchange->http->shell, &event);
    }
    buf_free(&piece);
}

void exchange_write_headers(struct exchange *exchange, const char *extra, struct buf *out)
{
    buf_init(out, HEADERS_BYTES_MAX);
    headers_write(out, (int64_t)(clock_wall_us() / 1000000), exchange->id, exchange->http->shell->options.cors_origin);
    buf_append_bytes(out, buf_bytes(&exchange->headers));
    buf_append_text(out, extra);
    buf_clear(&exchange->headers);
}

void exchange_refuse(struct exchange *exchange, struct bytes target, const struct openai_error *error, struct buf *body)
{
    struct access access = {0};
    if (exchange->number == 0) { /* the id is the last request's */
        draw_id(exchange, (struct bytes){0});
        draw_trace(exchange, &(struct http_request){0});
    }
    const struct api_http http = {.request_id = bytes_of_text(exchange->id),
                                  .trace = &exchange->trace,
                                  .target = target,
                                  .head_us = exchange->head_us,
                                  .head_wall_us = exchange->head_wall_us};
    dialects_guess(&http, target)->error(body, error, exchange->id);
    access_begin(&access, &http, NULL);
    access_tell_answer(&access, error->http_status);
    if (target.length > 0) {
        router_note_unread(exchange->http->shell->router, &http, error);
    }
    metric_add(exchange->http->refused, 1);
    if (exchange->in_pieces) {
        exchange_abandon(exchange); /* the core has some of its body */
    }
    exchange_end(exchange);
    exchange->head_only = false;
}
