/* conn_socket: a connection that has become a WebSocket for Responses. See conn.h, and router/socket/socket_lanes.h for its messages.
 *
 * Each turn is an exchange with the headers of the opening request, so its key is checked each time. Messages are taken in their
 * order. While one waits for its lane, or the client does not read, or the router has no room for more bodies, nothing more is read.
 *
 * It ends when it has been idle for as long as any connection may, or when its key is refused. A router that leaves ends it after its
 * last turn, and answers new ones with the error upon which clients connect again. */
#include "router/shell/conn.h"

#include <string.h>
#include <strings.h>

#include "base/check.h"
#include "base/input/sse.h"
#include "base/json/json.h"
#include "base/mem.h"
#include "net/http/backlog.h"
#include "net/http/websocket.h"

enum { PIECE_BYTES = 64 << 10, RETRY_AFTER_S = 2 };

struct turn {
    struct exchange exchange;
    struct socket *socket;
    size_t lane;
    struct buf body; /* until the core takes it */
    struct sse events;
};

struct waiting {
    struct list node;
    struct buf text;
};

struct socket {
    struct conn base;
    struct websocket *frames;
    struct backlog out;
    struct http_request opening; /* as each turn's request has it; its texts are in `headers` */
    struct buf headers;
    struct exchange incoming; /* has only a body: that of the message that is not whole yet */
    struct list waiting;
    struct socket_lanes lanes;
    struct turn *turns[SOCKET_LANES_MAX];
    size_t turns_count;
    uint64_t since_us; /* when something last came, or went out */
    bool is_taking;    /* take_waiting runs */
    bool is_ending;    /* once its turns are over and `out` is written */
    bool is_closed;
};

static void take_waiting(struct socket *socket);

static uint64_t now_of(const struct socket *socket)
{
    return loop_now_us(&socket->base.http->shell->loop);
}

static void free_turn(struct turn *turn)
{
    struct socket *socket = turn->socket;
    socket->turns[turn->lane] = NULL;
    socket->turns_count--;
    socket->base.http->calls_count--;
    socket_lanes_end(&socket->lanes, turn->lane);
    exchange_free(&turn->exchange);
    buf_free(&turn->body);
    sse_free(&turn->events);
    mem_free(turn);
}

static void close_socket(struct socket *socket, bool after_write)
{
    if (socket->is_closed) {
        return;
    }
    socket->is_closed = true;
    bodies_leave(&socket->base.http->bodies, &socket->incoming.body);
    for (size_t i = 0; i < SOCKET_LANES_MAX; i++) {
        if (socket->turns[i] != NULL) {
            exchange_abandon(&socket->turns[i]->exchange);
            free_turn(socket->turns[i]);
        }
    }
    (after_write && backlog_bytes(&socket->out).length == 0 ? wire_close_after_write : wire_close)(socket->base.wire);
}

/* ---- writing */

/* As much as the queue takes; on_writable comes back for more. */
static void write_out(struct socket *socket)
{
    for (struct bytes piece; !socket->is_closed && (piece = backlog_bytes(&socket->out)).length > 0;) {
        piece.length = MIN_OF(piece.length, (size_t)PIECE_BYTES);
        if (wire_write(socket->base.wire, piece) != STATUS_OK) {
            return;
        }
        backlog_take(&socket->out, piece.length);
        socket->since_us = now_of(socket);
    }
}

/* After anything has changed: writes, and decides whether to read on, or to end. */
static void settle(struct socket *socket)
{
    const bool ends = socket->is_ending && socket->turns_count == 0;
    if (ends) {
        websocket_close(socket->frames, WEBSOCKET_GOING_AWAY);
    }
    write_out(socket);
    const bool is_written = backlog_bytes(&socket->out).length == 0;
    if (ends && is_written) {
        close_socket(socket, true);
    } else if (!socket->is_closed) {
        wire_read_pause(socket->base.wire,
                        !is_written || !list_empty(&socket->waiting) || socket->incoming.body.is_held);
    }
}

/* Sends what is in the router's buffer for pieces. */
static void send_piece(struct socket *socket)
{
    struct buf *piece = &socket->base.http->piece;
    websocket_send(socket->frames, buf_bytes(piece));
    if (piece->capacity > PIECE_BYTES) {
        buf_free(piece);
    }
    buf_clear(piece);
}

/* ---- for the core */

static struct turn *turn_of(struct exchange *exchange)
{
    return CONTAINER_OF(exchange, struct turn, exchange);
}

static struct buf give_body(struct exchange *exchange)
{
    const struct buf body = turn_of(exchange)->body;
    buf_init(&turn_of(exchange)->body, 0);
    return body;
}

static void end_turn(struct exchange *exchange)
{
    struct socket *socket = turn_of(exchange)->socket;
    exchange_end(exchange);
    free_turn(turn_of(exchange));
    take_waiting(socket);
    if (!socket->is_closed) {
        wire_flush(socket->base.wire);
    }
}

/* Every turn asks for a stream, so this is an error. */
static void answer_whole(struct exchange *exchange, const struct exchange_answer *answer)
{
    struct socket *socket = turn_of(exchange)->socket;
    socket_lanes_write_error(&socket->lanes, turn_of(exchange)->lane, answer->status, answer->body,
                             &socket->base.http->piece);
    send_piece(socket);
    socket->is_ending |= answer->status == 401;
    end_turn(exchange);
}

static void stream_begin(struct exchange *exchange, const char *file_type, size_t length)
{
    (void)exchange, (void)file_type, (void)length;
}

static void stream_data(struct exchange *exchange, struct bytes data, bool may_wait)
{
    struct turn *turn = turn_of(exchange);
    struct socket *socket = turn->socket;
    if (bytes_starts_with(data, BYTES_LITERAL(":"))) { /* a comment, which keeps the connection alive */
        websocket_ping(socket->frames);
    }
    struct bytes event;
    for (enum sse_field field; (field = sse_next(&turn->events, &data, &event)) != SSE_NONE;) {
        if (field == SSE_DATA) {
            socket_lanes_write_event(&socket->lanes, turn->lane, event, &socket->base.http->piece);
            send_piece(socket);
        }
    }
    if (may_wait) {
        wire_gather(socket->base.wire);
    }
    write_out(socket);
    if (!may_wait) {
        wire_flush(socket->base.wire);
    }
    if (!exchange->full &&
        wire_queued(socket->base.wire) + backlog_bytes(&socket->out).length > CONN_QUEUE_BYTES_MAX / 2) {
        exchange->full = true;
        exchange_tell(exchange, ROUTER_CLIENT_FULL);
    }
}

static void give_up(struct exchange *exchange)
{
    exchange_end(exchange);
    close_socket(turn_of(exchange)->socket, false);
}

static void read_on(struct exchange *exchange)
{
    settle(CONTAINER_OF(exchange, struct socket, incoming));
}

/* The core gets each turn whole, so it never asks for more of a body. */
static const struct exchange_carrier carrier = {.read_on = read_on,
                                                .give_body = give_body,
                                                .answer = answer_whole,
                                                .stream_begin = stream_begin,
                                                .stream_data = stream_data,
                                                .stream_end = end_turn,
                                                .abort = give_up};

/* ---- reading */

static void begin_turn(struct socket *socket, size_t lane, struct buf body)
{
    struct turn *turn = socket->turns[lane] = mem_new(struct turn);
    *turn = (struct turn){.socket = socket, .lane = lane, .body = body};
    socket->turns_count++;
    socket->base.http->calls_count++;
    sse_init(&turn->events, CONN_ANSWER_BYTES_MAX);
    exchange_init(&turn->exchange, socket->base.http, &carrier);
    socket->opening.body = buf_bytes(&body);
    socket->opening.body_length = body.length;
    exchange_begin(&turn->exchange, &socket->opening);
    exchange_tell_whole(&turn->exchange, &socket->opening);
}

/* True: *error says why no turn may begin. */
static bool refuses_turns(const struct socket *socket, struct openai_error *error)
{
    const struct http *http = socket->base.http;
    if (socket->is_ending || http->shell->leaving) {
        return !openai_fail(error, 400, "websocket_connection_limit_reached", NULL,
                            "This connection is ending. Open a new one.");
    }
    return http->calls_count >= (size_t)http->shell->options.connections_max &&
           !openai_unavailable(error, RETRY_AFTER_S, "The router has too many open requests.");
}

static void free_waiting(struct waiting *message)
{
    list_remove(&message->node);
    buf_free(&message->text);
    mem_free(message);
}

static void take_waiting(struct socket *socket)
{
    if (socket->is_taking) { /* the core has ended a turn at once */
        return;
    }
    socket->is_taking = true;
    for (enum socket_lanes_verdict verdict = LANES_BEGIN;
         verdict != LANES_WAIT && !socket->is_closed && !list_empty(&socket->waiting);) {
        struct waiting *message = LIST_ENTRY(list_first(&socket->waiting), struct waiting, node);
        struct openai_error refusal;
        struct buf out;
        size_t lane;
        buf_init(&out, CONN_ANSWER_BYTES_MAX);
        verdict = socket_lanes_take(&socket->lanes, buf_bytes(&message->text),
                                    refuses_turns(socket, &refusal) ? &refusal : NULL, &lane, &out);
        if (verdict != LANES_WAIT) {
            free_waiting(message);
        }
        if (verdict == LANES_BEGIN) {
            begin_turn(socket, lane, out);
        } else if (verdict == LANES_REPLY) {
            websocket_send(socket->frames, buf_bytes(&out));
            buf_free(&out);
            socket->is_ending |= socket->base.http->shell->leaving;
        }
    }
    socket->is_taking = false;
    settle(socket);
}

static void add_waiting(void *context, struct buf text)
{
    struct socket *socket = context;
    struct waiting *message = mem_new(struct waiting);
    message->text = text;
    list_push_back(&socket->waiting, &message->node);
    bodies_leave(&socket->base.http->bodies, &socket->incoming.body);
}

static void count_partial(struct socket *socket)
{
    struct bodies *bodies = &socket->base.http->bodies;
    struct body *body = &socket->incoming.body;
    const size_t partial = websocket_partial(socket->frames);
    if (partial == 0) {
        return;
    }
    if (list_empty(&body->node)) {
        (void)bodies_enter(bodies, body, socket->incoming.tenant, 0, now_of(socket));
    }
    (void)bodies_grow(bodies, body, partial, now_of(socket));
}

static void on_received(void *context, struct bytes data)
{
    struct socket *socket = context;
    if (socket->is_closed) {
        return;
    }
    socket->since_us = now_of(socket);
    if (!websocket_feed(socket->frames, data, add_waiting, socket)) {
        write_out(socket);
        close_socket(socket, true);
        return;
    }
    count_partial(socket);
    take_waiting(socket);
}

static void on_writable(void *context)
{
    struct socket *socket = context;
    settle(socket);
    for (size_t i = 0; i < SOCKET_LANES_MAX && backlog_bytes(&socket->out).length == 0; i++) {
        if (socket->turns[i] != NULL && socket->turns[i]->exchange.full) {
            socket->turns[i]->exchange.full = false;
            exchange_tell(&socket->turns[i]->exchange, ROUTER_CLIENT_WRITABLE);
        }
    }
}

/* ---- life */

static void on_ended(void *context)
{
    close_socket(context, false);
}

static void on_closed(void *context)
{
    struct socket *socket = context;
    metric_set(socket->base.http->open, (double)--socket->base.http->conns_count);
    list_remove(&socket->base.node);
    LIST_FOR_EACH (node, &socket->waiting) {
        free_waiting(LIST_ENTRY(node, struct waiting, node));
    }
    socket_lanes_free(&socket->lanes);
    websocket_free(socket->frames);
    exchange_free(&socket->incoming);
    buf_free(&socket->out.buffer);
    buf_free(&socket->headers);
    mem_free(socket);
}

static void check_time(struct conn *base, uint64_t now_us)
{
    struct socket *socket = CONTAINER_OF(base, struct socket, base);
    const struct body *body = &socket->incoming.body;
    const bool is_coming = !list_empty(&body->node) && list_empty(&socket->waiting);
    const bool is_idle =
        !is_coming && socket->turns_count == 0 && now_us - socket->since_us >= http_silence_us_max(base->http);
    if (!socket->is_closed && (is_idle || (is_coming && body_pace(body, now_us) != BODY_STEADY))) {
        websocket_close(socket->frames, is_idle ? WEBSOCKET_GOING_AWAY : WEBSOCKET_POLICY);
        write_out(socket);
        close_socket(socket, true);
    }
    socket->is_ending |= base->http->shell->stopping; /* or its pings would hold the router */
    if (socket->is_ending && !socket->is_closed) {
        settle(socket);
    }
}

static void close_now(struct conn *base)
{
    close_socket(CONTAINER_OF(base, struct socket, base), false);
}

/* Each turn gets an ID of its own, and has a body of JSON that is not compressed. */
static void keep_headers(struct socket *socket, const struct http_request *opening)
{
    struct http_request *kept = &socket->opening;
    *kept = (struct http_request){.method = BYTES_LITERAL("POST"), .target = BYTES_LITERAL("/v1/responses")};
    buf_init(&socket->headers, 2 * HTTP_HEAD_BYTES_MAX);
    size_t bytes = 0;
    for (size_t i = 0; i < opening->headers_count; i++) {
        bytes += opening->headers[i].name.length + opening->headers[i].value.length;
    }
    CHECK(buf_reserve(&socket->headers, bytes) != NULL); /* so that nothing moves */
    for (size_t i = 0; i < opening->headers_count; i++) {
        const struct http_header *header = &opening->headers[i];
        const uint8_t *at = socket->headers.data + socket->headers.length;
        buf_append_bytes(&socket->headers, header->name);
        if (strcasecmp((const char *)at, "x-request-id") != 0 && strncasecmp((const char *)at, "content-", 8) != 0) {
            buf_append_bytes(&socket->headers, header->value);
            kept->headers[kept->headers_count++] = (struct http_header){
                bytes_of(at, header->name.length), bytes_of(at + header->name.length, header->value.length)};
        }
    }
}

void conn_open_socket(struct http *http, struct wire *wire, const struct http_request *opening,
                      struct exchange *exchange)
{
    static const struct conn_kind kind = {.close = close_now, .check_time = check_time};
    static const struct tcp_events events = {
        .received = on_received, .writable = on_writable, .ended = on_ended, .closed = on_closed};
    const size_t body_bytes_max = (size_t)http->shell->options.body_mib_max << 20;
    struct socket *socket = mem_new(struct socket);
    struct buf headers;
    socket->base = (struct conn){.http = http, .wire = wire, .kind = &kind};
    socket->since_us = now_of(socket);
    list_push_back(&http->conns, &socket->base.node);
    list_init(&socket->waiting);
    backlog_init(&socket->out);
    socket_lanes_init(&socket->lanes, &http->conversations, body_bytes_max);
    exchange_init(&socket->incoming, http, &carrier);
    socket->incoming.tenant = exchange->tenant;
    keep_headers(socket, opening);
    exchange_write_headers(exchange, "", &headers);
    socket->frames = websocket_accept(opening, buf_text(&headers), body_bytes_max, &socket->out.buffer);
    buf_free(&headers);
    wire_pass_on(wire, &events, socket);
    settle(socket);
}
