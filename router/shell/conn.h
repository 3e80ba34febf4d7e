/* router/shell/conn: a client's connection, whichever version of HTTP it speaks: one exchange after the other
 * (conn_http1.c), many at once (conn_http2.c), or the turns of a WebSocket (conn_socket.c).
 *
 * It belongs to itself: it ends with its client, with an answer that is the last one, or when it takes too long, and then
 * leaves http's list. What the core wants of an exchange goes to its carrier (exchange.h), which is the connection. */
#ifndef SHOAL_ROUTER_SHELL_CONN_H
#define SHOAL_ROUTER_SHELL_CONN_H

#include "router/shell/exchange.h"
#include "router/shell/http.h"

enum {
    CONN_QUEUE_BYTES_MAX = 256 << 10,
    CONN_ANSWER_BYTES_MAX = 1 << 30,
};

struct conn;

struct conn_kind {
    void (*close)(struct conn *conn);                       /* at once */
    void (*check_time)(struct conn *conn, uint64_t now_us); /* comes every now and then */
};

/* What every kind of connection begins with. */
struct conn {
    struct list node;
    struct http *http;
    struct wire *wire;
    const struct conn_kind *kind;
};

/* Begins with HTTP/1.1, until the client's first bytes say that it speaks HTTP/2. */
void conn_open(struct http *http, struct tcp *tcp);
/* … and this is what came behind them. */
void conn_open_http2(struct http *http, struct wire *wire, struct bytes data);
/* Answers the request of `exchange` with 101. Both are the caller's still. */
void conn_open_socket(struct http *http, struct wire *wire, const struct http_request *opening,
                      struct exchange *exchange);

#endif
