/* net/http/websocket: the server's side of a WebSocket (RFC 6455) that carries texts, on wslay.
 *
 * Bytes in, messages out; no socket here. It joins fragments, checks UTF-8 and answers pings. It takes no extension. It closes with 1003
 * for a binary message, 1009 for one beyond the limit, and 1002 or 1007 for what breaks the protocol. Not thread-safe. */
#ifndef SHOAL_NET_HTTP_WEBSOCKET_H
#define SHOAL_NET_HTTP_WEBSOCKET_H

#include <stdbool.h>

#include "base/buf.h"
#include "net/http/http_request.h"

enum websocket_code { WEBSOCKET_NORMAL = 1000, WEBSOCKET_GOING_AWAY = 1001, WEBSOCKET_POLICY = 1008 };

struct websocket;

/* The owner of `text` is the callee from now on. It must not call the functions below. */
typedef void websocket_taker(void *context, struct buf text);

/* Writes the 101 that answers `opening`, with `headers` (whole lines). All that is to be sent goes to `out`, which must outlive it. */
struct websocket *websocket_accept(const struct http_request *opening, const char *headers, size_t message_bytes_max,
                                   struct buf *out);
void websocket_free(struct websocket *socket);

/* False: it has closed, by either side's wish. Send the rest of `out`, and end the connection. */
bool websocket_feed(struct websocket *socket, struct bytes data, websocket_taker *take, void *context);
size_t websocket_partial(const struct websocket *socket); /* bytes of the message that is not whole yet */

void websocket_send(struct websocket *socket, struct bytes text);
void websocket_ping(struct websocket *socket);
void websocket_close(struct websocket *socket, enum websocket_code code);

#endif
