/* conn_http1: a connection that speaks HTTP/1.1: one exchange after the other. See conn.h.
 *
 *   IDLE ──request without a body─▶ BUSY ──whole answer──▶ FLUSHING ──out──▶ IDLE (and the next pipelined request)
 *     └─head─▶ JUDGED ─▶ BODY ─whole─▲ └──head──▶ STREAMING ──end──▶ ▲ │
 *                 └─────────────── refused ──────────────────────────┘ └─▶ SKIPPING ─▶ IDLE, or CLOSING
 *
 * The core judges a head before any of its body is kept. A refused request's body is read on and dropped, so that the
 * client, which may look for an answer only when it has sent everything, gets to see it (SKIPPING: the answer is out,
 * the body is not over). Bodies share one limit, and have to come steadily: router/request/bodies.h.
 *
 * It is read from all the while, so that a client's end is seen in the middle of a stream, unless it pipelines more than
 * a request's worth. What a client does not read waits in the connection's queue; above half of it the core hears
 * CLIENT_FULL. A whole answer that is larger is held here and handed on in pieces. */
#include "net/http/backlog.h"
#include "router/shell/conn.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/check.h"
#include "base/mem.h"
#include "net/http/http1.h"
#include "net/http/http2.h"
#include "router/shell/headers.h"

enum {
    HEAD_US_MAX = 10000000, /* from a head's first byte to its last; for a TLS handshake */
    PIECE_BYTES = 64 << 10,
    ALLOWED_BYTES_MAX = 64 << 10,
    RETRY_AFTER_S = 2,
};

enum state { IDLE, JUDGED, BODY, BUSY, STREAMING, FLUSHING, SKIPPING, CLOSING };

struct conn1 {
    struct conn base;
    struct http1 *http1;
    enum state state;
    struct exchange exchange; /* its number is one from JUDGED to STREAMING */
    uint64_t since_us;        /* IDLE: since when; FLUSHING: when something last went out */
    bool keep_alive;          /* after this request */
    bool until_close;         /* HTTP/1.0 client: a stream has no chunks */
    bool has_chunks;          /* STREAMING */
    bool has_begun;           /* it speaks HTTP/1.1 */
    size_t preface;           /* until then: so much of HTTP/2's preface came */
    struct backlog rest;      /* of a whole answer, behind what the queue took */
};

static void process(struct conn1 *conn, enum http1_result result);
static void conn_free(struct conn1 *conn);

static struct conn1 *conn_of(struct exchange *exchange)
{
    return CONTAINER_OF(exchange, struct conn1, exchange);
}

/* ---- writing ----------------------------------------------------------------------------------------------------- */

/* As much of rest as the queue takes; conn_writable comes back for more. */
static void write_rest(struct conn1 *conn)
{
    for (struct bytes piece; (piece = backlog_bytes(&conn->rest)).length > 0;) {
        piece.length = MIN_OF(piece.length, (size_t)PIECE_BYTES);
        if (wire_write(conn->base.wire, piece) != STATUS_OK) {
            return;
        }
        backlog_take(&conn->rest, piece.length);
        conn->since_us = loop_now_us(&conn->base.http->shell->loop);
    }
}

/* Bytes that must all go out. */
static void write_all(struct conn1 *conn, struct bytes data)
{
    enum status status = backlog_bytes(&conn->rest).length == 0 ? wire_write(conn->base.wire, data) : STATUS_FULL;
    if (status == STATUS_FULL) {
        buf_append_bytes(&conn->rest.buffer, data);
        write_rest(conn);
    }
    /* Anything else is a connection that broke: conn_ended is on its way. */
}

static void write_piece(struct conn1 *conn)
{
    struct buf *piece = &conn->base.http->piece;
    write_all(conn, buf_bytes(piece));
    if (piece->capacity > PIECE_BYTES) {
        buf_free(piece);
    }
    buf_clear(piece);
}

static void close_conn(struct conn1 *conn, bool after_write)
{
    if (conn->state != CLOSING) {
        conn->state = CLOSING;
        bodies_leave(&conn->base.http->bodies, &conn->exchange.body);
        http1_free(conn->http1); /* what lingers takes little */
        conn->http1 = NULL;
        if (after_write && backlog_bytes(&conn->rest).length == 0) {
            wire_close_after_write(conn->base.wire);
        } else {
            wire_close(conn->base.wire);
        }
    }
}

/* With the lines that all answers have; `extra` are those of this one. */
static void write_head(struct conn1 *conn, struct http1_answer answer, const char *extra)
{
    struct buf headers;
    conn->keep_alive =
        conn->keep_alive && !conn->base.http->shell->leaving; /* so the client's next request goes elsewhere */
    answer.keep_alive = answer.keep_alive && conn->keep_alive;
    exchange_write_headers(&conn->exchange, extra, &headers);
    answer.extra_headers = buf_text(&headers);
    answer.head_only |= conn->exchange.head_only;
    http1_write_answer(&conn->base.http->piece, &answer);
    write_piece(conn);
    buf_free(&headers);
}

/* What the last request left is out: the next one, or the end. */
static void go_on(struct conn1 *conn)
{
    if (!conn->keep_alive) {
        close_conn(conn, true);
        return;
    }
    conn->since_us = loop_now_us(&conn->base.http->shell->loop);
    wire_read_pause(conn->base.wire, false);
    if (!http1_is_whole(conn->http1)) {
        conn->state = SKIPPING;
        return;
    }
    conn->state = IDLE;
    process(conn, http1_next(conn->http1));
}

static void request_done(struct conn1 *conn)
{
    exchange_end(&conn->exchange);
    conn->state = FLUSHING;
    conn->since_us = loop_now_us(&conn->base.http->shell->loop);
    if (backlog_bytes(&conn->rest).length == 0) {
        go_on(conn);
    }
}

/* The head was enough for an answer: the body is nobody's. A client that waits for 100 Continue may send it or not, so
 * nothing can follow on this connection. */
static void skip_body(struct conn1 *conn)
{
    conn->keep_alive = conn->keep_alive && !http1_request(conn->http1)->expect_continue;
    body_begin(&conn->exchange.body, loop_now_us(&conn->base.http->shell->loop));
    if (http1_skip_body(conn->http1) == HTTP1_BAD) {
        conn->keep_alive = false;
    }
}

/* ---- for the core ------------------------------------------------------------------------------------------------ */

static void answer_whole(struct exchange *exchange, const struct exchange_answer *answer)
{
    struct conn1 *conn = conn_of(exchange);
    if (answer->status == 101) {
        conn_open_socket(conn->base.http, conn->base.wire, http1_request(conn->http1), exchange);
        exchange_end(exchange);
        conn_free(conn);
        return;
    }
    if (conn->state == JUDGED || conn->state == BODY) {
        skip_body(conn);
    }
    const struct http1_answer written = {.status = answer->status,
                                         .content_type = answer->content_type,
                                         .keep_alive = conn->keep_alive,
                                         .body = answer->body};
    write_head(conn, written, answer->headers);
    request_done(conn);
}

static void stream_begin(struct exchange *exchange, const char *file_type, size_t length)
{
    struct conn1 *conn = conn_of(exchange);
    const struct http1_answer answer = {
        .status = 200,
        .content_type = file_type != NULL ? file_type : EXCHANGE_EVENTS_TYPE,
        .keep_alive = conn->keep_alive,
        .chunked = length == 0 && !conn->until_close,
        .until_close = length == 0 && conn->until_close,
        .body.length = length,
        .head_only = length > 0,
    };
    conn->state = STREAMING;
    conn->has_chunks = answer.chunked;
    conn->keep_alive = conn->keep_alive && !answer.until_close;
    wire_gather(conn->base.wire);
    write_head(conn, answer, length == 0 ? EXCHANGE_STREAM_HEADERS : "");
}

static void stream_data(struct exchange *exchange, struct bytes data, bool may_wait)
{
    struct conn1 *conn = conn_of(exchange);
    if (may_wait) {
        wire_gather(conn->base.wire);
    }
    if (!conn->has_chunks) {
        write_all(conn, data);
    } else {
        http1_write_chunk(&conn->base.http->piece, data);
        write_piece(conn);
    }
    if (!may_wait) {
        wire_flush(conn->base.wire);
    }
    if (!exchange->full &&
        wire_queued(conn->base.wire) + backlog_bytes(&conn->rest).length > CONN_QUEUE_BYTES_MAX / 2) {
        exchange->full = true;
        exchange_tell(exchange, ROUTER_CLIENT_FULL);
    }
}

static void stream_end(struct exchange *exchange)
{
    struct conn1 *conn = conn_of(exchange);
    if (conn->has_chunks) {
        http1_write_last_chunk(&conn->base.http->piece);
        write_piece(conn);
    }
    wire_flush(conn->base.wire);
    request_done(conn);
}

static void give_up(struct exchange *exchange)
{
    struct conn1 *conn = conn_of(exchange);
    exchange_end(exchange);
    close_conn(conn, false);
}

static void take_body(struct exchange *exchange)
{
    struct conn1 *conn = conn_of(exchange);
    struct http *http = conn->base.http;
    conn->state = BODY;
    const uint64_t length = http1_request(conn->http1)->body_length;
    const bool room =
        bodies_enter(&http->bodies, &exchange->body, exchange->tenant, length, loop_now_us(&http->shell->loop));
    wire_read_pause(conn->base.wire, !room);
    process(conn, http1_keep_body(conn->http1));
}

static void take_piece(struct exchange *exchange)
{
    struct conn1 *conn = conn_of(exchange);
    if (conn->state == JUDGED || conn->state == BODY) {
        const enum http1_result result = conn->state == JUDGED ? http1_keep_body(conn->http1) : HTTP1_MORE;
        conn->state = BODY;
        wire_read_pause(conn->base.wire, false);
        process(conn, result);
    }
}

static void hold(struct exchange *exchange)
{
    wire_read_pause(conn_of(exchange)->base.wire, true);
}

static void read_on(struct exchange *exchange)
{
    wire_read_pause(conn_of(exchange)->base.wire, false);
}

static struct buf give_body(struct exchange *exchange)
{
    return http1_move_body(conn_of(exchange)->http1);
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

/* ---- reading ----------------------------------------------------------------------------------------------------- */

static void begin(struct conn1 *conn, enum state state)
{
    const struct http_request *request = http1_request(conn->http1);
    conn->state = state;
    conn->keep_alive = request->keep_alive;
    conn->until_close = request->version_minor == 0;
    exchange_begin(&conn->exchange, request);
}

/* It asks for one of its pages, before the request proper. */
static void answer_browser(struct conn1 *conn)
{
    struct buf allowed;
    buf_init(&allowed, ALLOWED_BYTES_MAX);
    headers_write_allowed(&allowed, http1_request(conn->http1));
    write_head(conn, (struct http1_answer){.status = 204, .keep_alive = conn->keep_alive}, buf_text(&allowed));
    buf_free(&allowed);
    request_done(conn);
}

static void dispatch(struct conn1 *conn)
{
    struct http *http = conn->base.http;
    const struct http_request *request = http1_request(conn->http1);
    if (conn->state == BODY) {
        bodies_leave(&http->bodies, &conn->exchange.body);
        wire_read_pause(conn->base.wire, false); /* to see its end */
        conn->state = BUSY;
    } else {
        begin(conn, BUSY);
        if (http->shell->options.cors_origin != NULL && headers_ask_origin(request)) {
            answer_browser(conn);
            return;
        }
    }
    exchange_tell_whole(&conn->exchange, request);
}

/* An answer in the API's own error body that the core knows nothing of; then the connection ends. */
static void refuse(struct conn1 *conn, const struct openai_error *error)
{
    struct buf body;
    char extra[OPENAI_RETRY_HEADERS_MAX];
    buf_init(&body, 4096);
    exchange_refuse(&conn->exchange, http1_target(conn->http1), error, &body);
    openai_retry_headers(error->http_status, error->retry_after_s, extra, sizeof(extra));
    const struct http1_answer answer = {
        .status = error->http_status, .content_type = "application/json", .body = buf_bytes(&body)};
    write_head(conn, answer, extra);
    buf_free(&body);
    close_conn(conn, true);
}

static void refuse_bad(struct conn1 *conn)
{
    struct openai_error error;
    (void)openai_fail(&error, http1_error_status(conn->http1), NULL, NULL, "%s", http1_error_text(conn->http1));
    refuse(conn, &error);
}

static void refuse_clear(struct conn1 *conn)
{
    struct openai_error error;
    (void)openai_fail(&error, 400, "https_required", NULL, "%s",
                      "This port serves HTTPS, but the request was plain HTTP: use https:// in the URL.");
    refuse(conn, &error);
}

/* The body goes on: is there room for more of it? */
static void body_came(struct conn1 *conn)
{
    struct http *http = conn->base.http;
    if (http1_wants_continue(conn->http1)) {
        http1_write_continue(&conn->base.http->piece);
        write_piece(conn);
    }
    if (conn->exchange.in_pieces) {
        exchange_offer_piece(&conn->exchange, http1_body_received(conn->http1), hold);
    } else if (!bodies_grow(&http->bodies, &conn->exchange.body, http1_body_received(conn->http1),
                            loop_now_us(&http->shell->loop))) {
        wire_read_pause(conn->base.wire, true);
    }
}

/* IDLE and BODY: what the bytes so far come to. */
static void process(struct conn1 *conn, enum http1_result result)
{
    switch (result) {
    case HTTP1_MORE:
        if (conn->state == BODY) {
            body_came(conn);
        }
        return;
    case HTTP1_HEAD:
        begin(conn, JUDGED);
        exchange_tell_head(&conn->exchange, http1_request(conn->http1));
        return;
    case HTTP1_REQUEST:
        dispatch(conn);
        return;
    case HTTP1_BAD:
        refuse_bad(conn);
        return;
    }
}

static void conn_free(struct conn1 *conn)
{
    list_remove(&conn->base.node);
    http1_free(conn->http1);
    buf_free(&conn->rest.buffer);
    exchange_free(&conn->exchange);
    mem_free(conn);
}

static void received(struct conn1 *conn, struct bytes data);

/* The preface isn't kept while it comes: everybody knows it. Only its first letter is one of HTTP/1.1's, too. */
static void look_for_http2(struct conn1 *conn, struct bytes data)
{
    const struct bytes preface = HTTP2_PREFACE;
    const size_t length = MIN_OF(preface.length - conn->preface, data.length);
    if (memcmp(preface.data + conn->preface, data.data, length) != 0) {
        const struct bytes begun = bytes_of(preface.data, conn->preface);
        conn->has_begun = true;
        if (begun.length > 0) {
            received(conn, begun);
        }
        received(conn, data);
        return;
    }
    conn->preface += length;
    if (conn->preface == preface.length) {
        struct http *http = conn->base.http;
        struct wire *wire = conn->base.wire;
        conn_free(conn);
        conn_open_http2(http, wire, bytes_of(data.data + length, data.length - length));
    }
}

static void conn_received(void *context, struct bytes data)
{
    struct conn1 *conn = context;
    if (conn->has_begun || wire_kind(conn->base.wire) == WIRE_MISTAKEN) {
        received(conn, data);
    } else if (conn->state != CLOSING) {
        look_for_http2(conn, data);
    }
}

static void received(struct conn1 *conn, struct bytes data)
{
    if (conn->state == CLOSING) {
        return;
    }
    if (wire_kind(conn->base.wire) == WIRE_MISTAKEN) {
        refuse_clear(conn);
        return;
    }
    uint64_t now_us = loop_now_us(&conn->base.http->shell->loop);
    if (conn->state == IDLE && http1_buffered(conn->http1) == 0) {
        conn->since_us = now_us;
    }
    enum http1_result result = http1_feed(conn->http1, data);
    switch (conn->state) {
    case IDLE:
    case BODY:
        process(conn, result);
        return;
    case SKIPPING:
        body_progress(&conn->exchange.body, http1_body_received(conn->http1), now_us);
        if (result == HTTP1_BAD) {
            close_conn(conn, true);
        } else if (result == HTTP1_REQUEST) {
            go_on(conn);
        }
        return;
    default:
        if (http1_buffered(conn->http1) > HTTP_HEAD_BYTES_MAX) {
            wire_read_pause(conn->base.wire, true); /* it pipelines; go_on reads on */
        }
    }
}

static void conn_writable(void *context)
{
    struct conn1 *conn = context;
    if (conn->state == CLOSING) {
        return;
    }
    write_rest(conn);
    if (backlog_bytes(&conn->rest).length > 0) {
        return;
    }
    if (conn->exchange.full) {
        conn->exchange.full = false;
        exchange_tell(&conn->exchange, ROUTER_CLIENT_WRITABLE);
    } else if (conn->state == FLUSHING) {
        go_on(conn);
    }
}

static void conn_ended(void *context)
{
    struct conn1 *conn = context;
    exchange_abandon(&conn->exchange);
    close_conn(conn, false);
}

static void conn_closed(void *context)
{
    struct conn1 *conn = context;
    struct http *http = conn->base.http;
    metric_set(http->open, (double)--http->conns_count);
    conn_free(conn);
}

static const struct tcp_events conn_events = {
    .received = conn_received, .writable = conn_writable, .ended = conn_ended, .closed = conn_closed};

/* ---- time -------------------------------------------------------------------------------------------------------- */

/* What came of a request is not going to be whole: the client hears why. */
static void time_out(struct conn1 *conn, const char *what)
{
    struct openai_error error;
    (void)openai_fail(&error, 408, "request_timeout", NULL, "The request's %s did not arrive in time.", what);
    refuse(conn, &error);
}

static void check_body(struct conn1 *conn, uint64_t now_us)
{
    struct openai_error error;
    switch (body_pace(&conn->exchange.body, now_us)) {
    case BODY_STEADY:
        return;
    case BODY_SLOW:
        time_out(conn, "body");
        return;
    case BODY_STARVED:
        openai_unavailable(&error, RETRY_AFTER_S, "Too many request bodies are being uploaded at once.");
        error.code = "overloaded";
        refuse(conn, &error);
        return;
    }
}

/* How long nothing of a request may come. */
static uint64_t silence_us_max(const struct conn1 *conn)
{
    const bool is_greeting = wire_kind(conn->base.wire) == WIRE_GREETING && !conn->base.http->shell->stopping;
    return is_greeting ? HEAD_US_MAX : http_silence_us_max(conn->base.http);
}

static void check_time(struct conn *base, uint64_t now_us)
{
    struct conn1 *conn = CONTAINER_OF(base, struct conn1, base);
    const uint64_t waited_us = now_us - conn->since_us;
    const uint64_t idle_us = (uint64_t)conn->base.http->shell->options.idle_s * 1000000;
    switch (conn->state) {
    case IDLE:
        if (http1_buffered(conn->http1) > 0 && waited_us >= HEAD_US_MAX) {
            time_out(conn, "head");
        } else if (waited_us >= silence_us_max(conn)) {
            close_conn(conn, false);
        }
        return;
    case BODY:
        check_body(conn, now_us);
        return;
    case SKIPPING:
        if (body_pace(&conn->exchange.body, now_us) != BODY_STEADY) {
            close_conn(conn, false);
        }
        return;
    case FLUSHING:
        if (waited_us >= idle_us) {
            close_conn(conn, false);
        }
        return;
    default:
        return;
    }
}

/* ---- life -------------------------------------------------------------------------------------------------------- */

static void close_now(struct conn *base)
{
    close_conn(CONTAINER_OF(base, struct conn1, base), false);
}

void conn_open(struct http *http, struct tcp *tcp)
{
    static const struct conn_kind kind = {.close = close_now, .check_time = check_time};
    struct conn1 *conn = mem_new(struct conn1);
    conn->base = (struct conn){.http = http, .kind = &kind};
    conn->http1 = http1_new((size_t)http->shell->options.body_mib_max << 20);
    http1_allow_uploads(conn->http1, API_UPLOAD_PATH);
    conn->since_us = loop_now_us(&http->shell->loop);
    conn->keep_alive = true;
    exchange_init(&conn->exchange, http, &carrier);
    backlog_init(&conn->rest);
    list_push_back(&http->conns, &conn->base.node);
    metric_set(http->open, (double)++http->conns_count);
    conn->base.wire = wire_start(&http->port, tcp, &conn_events, conn);
}
