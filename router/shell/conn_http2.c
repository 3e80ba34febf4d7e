/* conn_http2: a connection that speaks HTTP/2: many exchanges at once. See conn.h.
 *
 *   the connection:   SERVING ──GOAWAY──▶ LEFT ──last answer, time──▶ CLOSING
 *   an exchange:      JUDGED ─▶ BODY ─whole─▶ BUSY ─▶ STREAMING ─▶ ANSWERED ─▶ gone
 *                        └─────────── refused ────────────────────▲
 *
 * As with HTTP/1.1 the core judges a head before any of its body is kept, and a refused request's body is dropped as it
 * comes, so that a client that looks for an answer only when it has sent everything gets to see it.
 *
 * What came is told to the core until there is no news; then what is to be said goes out, which may be news again
 * (`turn`). What the core has to say in between goes out at once. Frames are taken from net/http/http2 only as the connection's
 * queue has room, so what a client doesn't read waits with its stream.
 *
 * A router that ends says GOAWAY when a connection has nothing open: the official Python client gives up the answers that
 * it is still reading otherwise. What crosses it on its way is not lost: GOAWAY names the last request that was taken. Then
 * the client closes the connection. It is given time for that: one that finds it closed, and has read of no GOAWAY yet, takes
 * it for a failure. */
#include "base/format.h"
#include "router/shell/conn.h"

#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"
#include "net/http/http2.h"
#include "router/shell/headers.h"

enum {
    HEAD_US_MAX = 10000000,
    BUSY_US_MAX = 600000000,
    PIECE_BYTES = 64 << 10,
    PIECE_BYTES_MAX = PIECE_BYTES + (32 << 10), /* the last frame goes beyond */
    ALLOWED_BYTES_MAX = 64 << 10,
    RETRY_AFTER_S = 2,
};

enum state { SERVING, LEFT, CLOSING };

struct conn2 {
    struct conn base;
    struct http2 *http2;
    struct list calls;
    enum state state;
    uint64_t since_us; /* when the last exchange ended */
    uint64_t over_us;  /* since when there is nothing more to say; 0: there is */
    bool has_served;
    bool is_turning;
};

enum call_state { JUDGED, BODY, BUSY, STREAMING, ANSWERED };

/* An exchange on its stream. */
struct call {
    struct list node;
    struct conn2 *conn;
    struct http2_stream *stream;
    struct exchange exchange; /* its number is one until ANSWERED */
    enum call_state state;
    size_t waiting;    /* ANSWERED: of the answer, when it was looked at */
    uint64_t since_us; /* … and since when it is so much */
};

static struct call *call_of(struct exchange *exchange)
{
    return CONTAINER_OF(exchange, struct call, exchange);
}

static uint64_t now_us(const struct conn2 *conn)
{
    return loop_now_us(&conn->base.http->shell->loop);
}

/* ---- exchanges --------------------------------------------------------------------------------------------------- */

static void call_free(struct call *call)
{
    struct http *http = call->conn->base.http;
    exchange_abandon(&call->exchange);
    bodies_leave(&http->bodies, &call->exchange.body);
    exchange_free(&call->exchange);
    list_remove(&call->node);
    http->calls_count--;
    mem_free(call);
}

/* Its last word is said; the client may still be reading, or sending. */
static void call_answered(struct call *call)
{
    exchange_end(&call->exchange);
    call->state = ANSWERED;
    call->since_us = now_us(call->conn);
    call->waiting = http2_waiting(call->stream);
    bodies_leave(&call->conn->base.http->bodies, &call->exchange.body);
    body_begin(&call->exchange.body, call->since_us);
    if (!http2_is_whole(call->stream)) {
        http2_skip_body(call->stream);
    }
}

static void write_answer(struct call *call, struct http2_answer answer, const char *own_headers)
{
    struct buf headers;
    exchange_write_headers(&call->exchange, own_headers, &headers);
    answer.headers = buf_text(&headers);
    answer.head_only = call->exchange.head_only;
    http2_answer(call->stream, &answer);
    buf_free(&headers);
}

/* An answer in the API's own error body that the core knows nothing of. */
static void refuse(struct call *call, const struct openai_error *error)
{
    struct buf body;
    char headers[OPENAI_RETRY_HEADERS_MAX];
    buf_init(&body, 4096);
    exchange_refuse(&call->exchange, http2_target(call->stream), error, &body);
    openai_retry_headers(error->http_status, error->retry_after_s, headers, sizeof(headers));
    const struct http2_answer answer = {
        .status = error->http_status, .content_type = "application/json", .body = buf_bytes(&body)};
    write_answer(call, answer, headers);
    buf_free(&body);
    call_answered(call);
}

/* ---- leaving ----------------------------------------------------------------------------------------------------- */

/* A connection that is never quiet has to be told at last: before what it has open is cut, or, where nobody waits for this
 * process, when answers as long as that are none that anybody reads. */
static bool is_time_up(const struct shell *shell, uint64_t now)
{
    const uint64_t patience_us = shell->succeeded ? BUSY_US_MAX : (uint64_t)shell->options.drain_s * 1000000 / 2;
    return shell->stopping && now - shell->stopping_since_us >= patience_us;
}

/* True: there is something to say. A new connection isn't sent away unserved: its first request may be on its way, and
 * clients don't believe a GOAWAY that names none. */
static bool leave_in_time(struct conn2 *conn, uint64_t now)
{
    const struct http *http = conn->base.http;
    const bool is_silent = now - conn->since_us >= http_silence_us_max(http);
    const bool is_due = http2_is_quiet(conn->http2) ? is_silent || (http->shell->leaving && conn->has_served)
                                                    : is_time_up(http->shell, now);
    if (conn->state != SERVING || !is_due) {
        return false;
    }
    conn->state = LEFT;
    http2_leave(conn->http2);
    return true;
}

/* ---- turns ------------------------------------------------------------------------------------------------------- */

static void close_conn(struct conn2 *conn, bool after_write)
{
    if (conn->state == CLOSING) {
        return;
    }
    conn->state = CLOSING;
    LIST_FOR_EACH (node, &conn->calls) {
        struct call *call = LIST_ENTRY(node, struct call, node);
        exchange_abandon(&call->exchange);
        bodies_leave(&conn->base.http->bodies, &call->exchange.body);
    }
    if (after_write) {
        wire_close_after_write(conn->base.wire);
    } else {
        wire_close(conn->base.wire);
    }
}

/* True: something went out, which may be news to somebody. */
static bool write_piece(struct conn2 *conn)
{
    struct buf out;
    if (wire_queued(conn->base.wire) > CONN_QUEUE_BYTES_MAX / 2) {
        return false; /* conn_writable goes on */
    }
    buf_init(&out, PIECE_BYTES_MAX);
    http2_take(conn->http2, PIECE_BYTES, &out);
    CHECK(!out.overflow);
    /* Where that fails, the connection broke, and conn_ended is on its way. */
    const bool is_out = out.length > 0 && wire_write(conn->base.wire, buf_bytes(&out)) == STATUS_OK;
    buf_free(&out);
    return is_out;
}

static void tell(struct conn2 *conn, const struct http2_news *news);

/* Everything was said. */
static void part(struct conn2 *conn)
{
    const enum http2_fault fault = http2_fault(conn->http2);
    if (fault != HTTP2_FINE) {
        LOG_D("router", "http2_ended", "detail=%s", log_quoted(http2_fault_text(fault)));
        metric_add(conn->base.http->faults[fault], 1);
        close_conn(conn, true);
    } else if (conn->over_us == 0) {
        conn->over_us = now_us(conn);
    }
}

/* Until neither side has news. The core's actions, which come in the middle of it, leave what they write to the turn. */
static void turn(struct conn2 *conn)
{
    struct http2_news news;
    if (conn->is_turning) {
        return;
    }
    conn->is_turning = true;
    bool goes_on = true;
    while (goes_on && conn->state != CLOSING) {
        goes_on = http2_next(conn->http2, &news);
        if (goes_on) {
            tell(conn, &news);
        } else {
            (void)leave_in_time(conn, now_us(conn)); /* it may not be quiet for long */
            goes_on = write_piece(conn);
        }
    }
    conn->is_turning = false;
    if (conn->state != CLOSING && http2_is_over(conn->http2)) {
        part(conn);
    }
}

/* ---- for the core ------------------------------------------------------------------------------------------------ */

static void take_body(struct exchange *exchange)
{
    struct call *call = call_of(exchange);
    struct http *http = exchange->http;
    const uint64_t length = http2_request(call->stream)->body_length;
    call->state = BODY;
    http2_hold_body(call->stream,
                    !bodies_enter(&http->bodies, &exchange->body, exchange->tenant, length, now_us(call->conn)));
    http2_keep_body(call->stream);
    turn(call->conn);
}

static void hold(struct exchange *exchange)
{
    http2_hold_body(call_of(exchange)->stream, true);
}

static void take_piece(struct exchange *exchange)
{
    struct call *call = call_of(exchange);
    http2_hold_body(call->stream, false);
    if (call->state == JUDGED) {
        call->state = BODY;
        http2_keep_body(call->stream);
    } else if (call->state == BODY) {
        exchange_offer_piece(exchange, http2_body_received(call->stream), hold);
    }
    turn(call->conn);
}

static void read_on(struct exchange *exchange)
{
    struct call *call = call_of(exchange);
    http2_hold_body(call->stream, false);
    turn(call->conn);
}

static struct buf give_body(struct exchange *exchange)
{
    return http2_move_body(call_of(exchange)->stream);
}

static void answer_whole(struct exchange *exchange, const struct exchange_answer *answer)
{
    struct call *call = call_of(exchange);
    const struct http2_answer written = {
        .status = answer->status, .content_type = answer->content_type, .body = answer->body};
    write_answer(call, written, answer->headers);
    call_answered(call);
    turn(call->conn);
}

static void stream_begin(struct exchange *exchange, const char *file_type, size_t length)
{
    char sized[48];
    (void)format_into(sized, sizeof(sized), "Content-Length: %zu\r\n", length);
    struct call *call = call_of(exchange);
    const struct http2_answer answer = {
        .status = 200, .content_type = file_type != NULL ? file_type : EXCHANGE_EVENTS_TYPE, .is_stream = true};
    call->state = STREAMING;
    wire_gather(call->conn->base.wire);
    write_answer(call, answer, length == 0 ? EXCHANGE_STREAM_HEADERS : sized);
    turn(call->conn);
}

static void stream_data(struct exchange *exchange, struct bytes data, bool may_wait)
{
    struct call *call = call_of(exchange);
    struct conn2 *conn = call->conn;
    if (may_wait) {
        wire_gather(conn->base.wire);
    }
    const bool is_much = !http2_write(call->stream, data);
    if (is_much && !exchange->full) {
        exchange->full = true;
        exchange_tell(exchange, ROUTER_CLIENT_FULL);
    }
    turn(conn);
    if (!may_wait) {
        wire_flush(conn->base.wire);
    }
}

static void stream_end(struct exchange *exchange)
{
    struct call *call = call_of(exchange);
    struct conn2 *conn = call->conn;
    http2_end(call->stream);
    call_answered(call);
    turn(conn);
    wire_flush(conn->base.wire);
}

static void give_up(struct exchange *exchange)
{
    struct call *call = call_of(exchange);
    http2_reset(call->stream, HTTP2_BROKEN);
    call_answered(call);
    turn(call->conn);
}

static const struct exchange_carrier carrier = {
    .take_body = take_body,
    .take_piece = take_piece,
    .read_on = read_on,
    .give_body = give_body,
    .answer = answer_whole,
    .stream_begin = stream_begin,
    .stream_data = stream_data,
    .stream_end = stream_end,
    .abort = give_up,
};

/* ---- news -------------------------------------------------------------------------------------------------------- */

/* NULL: all exchanges that the router can have are taken. */
static struct call *call_new(struct conn2 *conn, struct http2_stream *stream)
{
    struct http *http = conn->base.http;
    if (http->calls_count >= (size_t)http->shell->options.connections_max) {
        http2_reset(stream, HTTP2_BUSY);
        return NULL;
    }
    struct call *call = mem_new(struct call);
    http->calls_count++;
    call->conn = conn;
    call->stream = stream;
    exchange_init(&call->exchange, http, &carrier);
    list_push_back(&conn->calls, &call->node);
    http2_set_owner(stream, call);
    conn->has_served = true;
    return call;
}

/* A browser asks for one of its pages, before the request proper. */
static void answer_browser(struct call *call)
{
    struct buf allowed;
    buf_init(&allowed, ALLOWED_BYTES_MAX);
    headers_write_allowed(&allowed, http2_request(call->stream));
    write_answer(call, (struct http2_answer){.status = 204}, buf_text(&allowed));
    buf_free(&allowed);
    call_answered(call);
}

static void head_came(struct call *call)
{
    const struct http_request *request = http2_request(call->stream);
    call->state = JUDGED;
    exchange_begin(&call->exchange, request);
    exchange_tell_head(&call->exchange, request);
}

static void request_came(struct call *call)
{
    struct http *http = call->conn->base.http;
    const struct http_request *request = http2_request(call->stream);
    const bool is_new = call->state != BODY;
    call->state = BUSY;
    bodies_leave(&http->bodies, &call->exchange.body);
    if (is_new) {
        exchange_begin(&call->exchange, request);
        if (http->shell->options.cors_origin != NULL && headers_ask_origin(request)) {
            answer_browser(call);
            return;
        }
    }
    exchange_tell_whole(&call->exchange, request);
}

static void body_came(struct call *call)
{
    struct exchange *exchange = &call->exchange;
    const uint64_t received = http2_body_received(call->stream);
    if (call->state == BODY && exchange->in_pieces) {
        exchange_offer_piece(exchange, received, hold);
    } else if (call->state == BODY &&
               !bodies_grow(&exchange->http->bodies, &exchange->body, received, now_us(call->conn))) {
        http2_hold_body(call->stream, true);
    }
}

static void refusal_came(struct call *call)
{
    struct openai_error error;
    const char *text = NULL;
    const unsigned status = http2_refusal(call->stream, &text);
    (void)openai_fail(&error, status, NULL, NULL, "%s", text);
    refuse(call, &error);
}

static void client_reads(struct call *call)
{
    if (call->exchange.full) {
        call->exchange.full = false;
        exchange_tell(&call->exchange, ROUTER_CLIENT_WRITABLE);
    }
}

static void tell(struct conn2 *conn, const struct http2_news *news)
{
    struct call *call = http2_owner(news->stream);
    if (call == NULL && (news->kind == HTTP2_GONE || (call = call_new(conn, news->stream)) == NULL)) {
        return;
    }
    switch (news->kind) {
    case HTTP2_REFUSED:
        refusal_came(call);
        return;
    case HTTP2_HEAD:
        head_came(call);
        return;
    case HTTP2_BODY:
        body_came(call);
        return;
    case HTTP2_WHOLE:
        request_came(call);
        return;
    case HTTP2_WRITABLE:
        client_reads(call);
        return;
    case HTTP2_GONE:
        call_free(call);
        conn->since_us = now_us(conn);
        return;
    }
}

/* ---- the connection's events ------------------------------------------------------------------------------------- */

static void conn_received(void *context, struct bytes data)
{
    struct conn2 *conn = context;
    if (conn->state != CLOSING) {
        http2_feed(conn->http2, data, now_us(conn));
        turn(conn);
    }
}

static void conn_writable(void *context)
{
    struct conn2 *conn = context;
    if (conn->state != CLOSING) {
        turn(conn);
    }
}

static void conn_ended(void *context)
{
    close_conn(context, false);
}

static void conn_closed(void *context)
{
    struct conn2 *conn = context;
    LIST_FOR_EACH (node, &conn->calls) {
        call_free(LIST_ENTRY(node, struct call, node));
    }
    list_remove(&conn->base.node);
    conn->base.http->conns_count--;
    metric_set(conn->base.http->open, (double)conn->base.http->conns_count);
    http2_free(conn->http2);
    mem_free(conn);
}

/* ---- time -------------------------------------------------------------------------------------------------------- */

static bool check_body(struct call *call, uint64_t now)
{
    struct openai_error error;
    switch (body_pace(&call->exchange.body, now)) {
    case BODY_STEADY:
        return false;
    case BODY_SLOW:
        (void)openai_fail(&error, 408, "request_timeout", NULL, "The request's body did not arrive in time.");
        break;
    case BODY_STARVED:
        openai_unavailable(&error, RETRY_AFTER_S, "Too many request bodies are being uploaded at once.");
        error.code = "overloaded";
        break;
    }
    refuse(call, &error);
    return true;
}

/* Whoever neither reads its answer nor goes on with its request is let go. */
static bool check_answered(struct call *call, uint64_t now)
{
    const uint64_t idle_us = (uint64_t)call->exchange.http->shell->options.idle_s * 1000000;
    const size_t waiting = http2_waiting(call->stream);
    if (waiting != call->waiting) {
        call->waiting = waiting;
        call->since_us = now;
    }
    body_progress(&call->exchange.body, http2_body_received(call->stream), now);
    const bool is_silent = !http2_is_whole(call->stream) && body_pace(&call->exchange.body, now) != BODY_STEADY;
    if (now - call->since_us < idle_us && (waiting > 0 || !is_silent)) {
        return false;
    }
    http2_reset(call->stream, waiting > 0 ? HTTP2_BROKEN : HTTP2_ENOUGH);
    return true;
}

/* True: there is something to say. */
static bool check_calls(struct conn2 *conn, uint64_t now)
{
    bool has_news = false;
    LIST_FOR_EACH (node, &conn->calls) {
        struct call *call = LIST_ENTRY(node, struct call, node);
        if (call->state == BODY) {
            has_news = check_body(call, now) || has_news;
        } else if (call->state == ANSWERED) {
            has_news = check_answered(call, now) || has_news;
        }
    }
    return has_news;
}

static void check_time(struct conn *base, uint64_t now)
{
    struct conn2 *conn = CONTAINER_OF(base, struct conn2, base);
    if (conn->state == CLOSING) {
        return;
    }
    const uint64_t head_us = http2_head_since_us(conn->http2);
    if ((head_us > 0 && now - head_us >= HEAD_US_MAX) ||
        (conn->over_us > 0 && now - conn->over_us >= http_silence_us_max(conn->base.http))) {
        close_conn(conn, true);
        return;
    }
    const bool has_news = check_calls(conn, now);
    if (leave_in_time(conn, now) || has_news) {
        turn(conn);
    }
}

/* ---- life -------------------------------------------------------------------------------------------------------- */

static void close_now(struct conn *base)
{
    close_conn(CONTAINER_OF(base, struct conn2, base), false);
}

void conn_open_http2(struct http *http, struct wire *wire, struct bytes data)
{
    static const struct conn_kind kind = {.close = close_now, .check_time = check_time};
    static const struct tcp_events events = {
        .received = conn_received, .writable = conn_writable, .ended = conn_ended, .closed = conn_closed};
    struct conn2 *conn = mem_new(struct conn2);
    conn->base = (struct conn){.http = http, .wire = wire, .kind = &kind};
    conn->http2 = http2_new((size_t)http->shell->options.body_mib_max << 20);
    http2_allow_uploads(conn->http2, API_UPLOAD_PATH);
    conn->since_us = now_us(conn);
    list_init(&conn->calls);
    list_push_back(&http->conns, &conn->base.node);
    wire_pass_on(wire, &events, conn);
    conn_received(conn, data);
}
