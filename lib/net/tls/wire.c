/* wire: see wire.h. What comes during a handshake is held until it is the connection's turn, and nothing more is read from
 * it meanwhile, so it holds one read's worth at most. */
#include "net/tls/wire.h"

#include "base/buf.h"
#include "base/check.h"
#include "base/log.h"
#include "base/mem.h"

enum { TURN_US = 1000, HELD_BYTES_MAX = 1 << 20, SEALED_BYTES_MAX = 1 << 30 };

struct wire {
    struct list node; /* among the port's waiting, while `held` has something */
    struct wire_port *port;
    struct tcp *tcp;
    struct tls *tls; /* NULL: in the clear */
    const struct tcp_events *events;
    void *context;
    struct buf held;
    bool has_begun; /* something came */
    bool is_paused; /* by its owner */
    bool is_mistaken;
    bool has_ended;
    bool has_failed; /* the peer is told why, and has to get to read it */
    bool is_closed;
};

/* ---- writing ----------------------------------------------------------------------------------------------------- */

/* What is sealed can't be taken back: a queue that doesn't take it ends the connection. */
static void send_sealed(struct wire *wire, struct buf *out)
{
    if (out->length > 0 && tcp_write(wire->tcp, buf_bytes(out)) != STATUS_OK) {
        wire->has_failed = true;
    }
    buf_free(out);
}

enum status wire_write(struct wire *wire, struct bytes text)
{
    struct buf out;
    if (wire->tls == NULL) {
        return tcp_write(wire->tcp, text);
    }
    if (wire->is_closed || wire->has_failed) {
        return STATUS_CLOSED;
    }
    if (!tcp_has_room(wire->tcp, tls_sealed_max(text.length))) {
        return STATUS_FULL;
    }
    buf_init(&out, SEALED_BYTES_MAX);
    const enum status status = tls_seal(wire->tls, text, &out);
    send_sealed(wire, &out);
    return wire->has_failed ? STATUS_CLOSED : status;
}

void wire_gather(struct wire *wire)
{
    tcp_gather(wire->tcp);
}

void wire_flush(struct wire *wire)
{
    tcp_flush(wire->tcp);
}

size_t wire_queued(const struct wire *wire)
{
    return tcp_queued(wire->tcp);
}

/* ---- reading ----------------------------------------------------------------------------------------------------- */

static void read_or_pause(struct wire *wire)
{
    tcp_read_pause(wire->tcp, wire->is_paused || wire->has_ended || wire->held.length > 0);
}

void wire_read_pause(struct wire *wire, bool paused)
{
    wire->is_paused = paused;
    if (!wire->is_closed) {
        read_or_pause(wire);
    }
}

static void end(struct wire *wire)
{
    if (!wire->has_ended && !wire->is_closed) {
        wire->has_ended = true;
        read_or_pause(wire);
        wire->events->ended(wire->context);
    }
}

static void unseal(struct wire *wire, struct bytes data)
{
    struct buf text, out;
    struct error error = {0};
    buf_init(&text, SEALED_BYTES_MAX);
    buf_init(&out, SEALED_BYTES_MAX);
    const enum status status = tls_feed(wire->tls, data, &text, &out, &error);
    send_sealed(wire, &out);
    if (text.length > 0) {
        wire->events->received(wire->context, buf_bytes(&text));
    }
    buf_free(&text);
    if (status != STATUS_OK && status != STATUS_CLOSED) {
        LOG_D("net", "tls_refused", "detail=%s", log_quoted(error.text));
        wire->has_failed = true;
    }
    if (status != STATUS_OK || wire->has_failed) {
        end(wire);
    }
}

static void take_turn(struct wire *wire)
{
    struct buf held = wire->held;
    list_remove(&wire->node);
    buf_init(&wire->held, HELD_BYTES_MAX);
    unseal(wire, buf_bytes(&held));
    buf_free(&held);
    if (!wire->is_closed) {
        read_or_pause(wire);
    }
}

/* Not a timer: libuv would run one that is due at once before it looks at other connections. */
static void turn_came(struct loop_wake *turn)
{
    struct wire_port *port = turn->context;
    const uint64_t begin_us = loop_now_us(port->loop);
    while (!list_empty(&port->waiting) && loop_now_us(port->loop) - begin_us < TURN_US) {
        take_turn(LIST_ENTRY(list_first(&port->waiting), struct wire, node));
    }
    if (!list_empty(&port->waiting)) {
        loop_wake_send(&port->turn);
    }
}

/* A record begins with its type, 22 for a handshake; a request with its method, in capitals. */
static bool is_request(struct bytes data)
{
    return data.data[0] >= 'A' && data.data[0] <= 'Z';
}

static void wire_received(void *context, struct bytes data)
{
    struct wire *wire = context;
    if (wire->tls != NULL && !wire->has_begun && is_request(data)) {
        tls_free(wire->tls);
        wire->tls = NULL;
        wire->is_mistaken = true;
    }
    wire->has_begun = true;
    if (wire->tls == NULL) {
        wire->events->received(wire->context, data);
    } else if (tls_is_ready(wire->tls)) {
        unseal(wire, data);
    } else {
        CHECK(wire->held.length == 0); /* nothing is read while it waits */
        buf_append_bytes(&wire->held, data);
        list_push_back(&wire->port->waiting, &wire->node);
        read_or_pause(wire);
        loop_wake_send(&wire->port->turn);
    }
}

static void wire_writable(void *context)
{
    struct wire *wire = context;
    if (wire->events->writable != NULL) {
        wire->events->writable(wire->context);
    }
}

static void wire_ended(void *context)
{
    end(context);
}

/* ---- life -------------------------------------------------------------------------------------------------------- */

static void wire_closed(void *context)
{
    struct wire *wire = context;
    if (wire->events->closed != NULL) {
        wire->events->closed(wire->context);
    }
    tls_free(wire->tls);
    buf_free(&wire->held);
    mem_free(wire);
}

static const struct tcp_events wire_events = {
    .received = wire_received, .writable = wire_writable, .ended = wire_ended, .closed = wire_closed};

struct wire *wire_start(struct wire_port *port, struct tcp *tcp, const struct tcp_events *events, void *context)
{
    struct wire *wire = mem_new(struct wire);
    wire->port = port;
    wire->tcp = tcp;
    wire->events = events;
    wire->context = context;
    wire->tls = port->tls != NULL ? tls_new(port->tls, NULL) : NULL;
    buf_init(&wire->held, HELD_BYTES_MAX);
    tcp_start(tcp, &wire_events, wire);
    return wire;
}

void wire_pass_on(struct wire *wire, const struct tcp_events *events, void *context)
{
    wire->events = events;
    wire->context = context;
}

enum wire_kind wire_kind(const struct wire *wire)
{
    if (wire->tls == NULL) {
        return wire->is_mistaken ? WIRE_MISTAKEN : WIRE_CLEAR;
    }
    return tls_is_ready(wire->tls) ? WIRE_SECURE : WIRE_GREETING;
}

/* From here on it waits for no turn. */
static bool begin_close(struct wire *wire)
{
    const bool is_first = !wire->is_closed;
    wire->is_closed = true;
    if (is_first && wire->held.length > 0) {
        list_remove(&wire->node);
        buf_clear(&wire->held);
    }
    return is_first;
}

void wire_close_after_write(struct wire *wire)
{
    struct buf out;
    if (begin_close(wire) && wire->tls != NULL && !wire->has_failed) {
        buf_init(&out, SEALED_BYTES_MAX);
        tls_end(wire->tls, &out);
        send_sealed(wire, &out);
    }
    tcp_close_after_write(wire->tcp);
}

void wire_close(struct wire *wire)
{
    if (begin_close(wire) && wire->has_failed) {
        tcp_close_after_write(wire->tcp);
    } else {
        tcp_close(wire->tcp);
    }
}

void wire_port_init(struct wire_port *port, struct loop *loop)
{
    *port = (struct wire_port){.loop = loop};
    list_init(&port->waiting);
    loop_wake_init(loop, &port->turn, port, turn_came);
}

void wire_port_set_tls(struct wire_port *port, struct tls_side *tls)
{
    tls_side_free(port->tls);
    port->tls = tls;
}

void wire_port_close(struct wire_port *port)
{
    loop_wake_close(&port->turn);
    wire_port_set_tls(port, NULL);
}
