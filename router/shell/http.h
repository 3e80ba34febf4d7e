/* router/shell/http: what the files of the HTTP side share: the listener, its connections (conn.h) and the exchanges on
 * them (exchange.h). What the rest of the shell calls is in shell.h. */
#ifndef SHOAL_ROUTER_SHELL_HTTP_H
#define SHOAL_ROUTER_SHELL_HTTP_H

#include "base/list.h"
#include "base/map.h"
#include "net/http/http2_watch.h"
#include "net/tls/wire.h"
#include "router/request/bodies.h"
#include "router/shell/shell.h"
#include "router/socket/socket_lanes.h"

struct http {
    struct shell *shell;
    struct tcp_listener *listener;
    struct wire_port port;
    struct list conns;
    size_t conns_count;
    size_t calls_count;   /* exchanges over HTTP/2 and WebSockets: at most as many as there may be connections */
    struct map exchanges; /* by number, those that the core knows of */
    struct bodies bodies;
    struct conversations conversations;
    uint64_t request_last;
    struct buf piece;     /* on its way to a connection of HTTP/1.1; empty between two writes */
    uint8_t random[1024]; /* for exchanges; each byte is used once */
    size_t random_left;
    struct metric *open, *refused, *expires;
    struct metric *faults[HTTP2_FAULTS]; /* for which HTTP/2 connections were ended */
};

/* How long a connection may say nothing between its requests. */
uint64_t http_silence_us_max(const struct http *http);

#endif
