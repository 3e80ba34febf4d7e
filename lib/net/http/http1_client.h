/* net/http/http1_client: HTTP/1.1 requests on a connection of their own, one at a time, with the answer's body handed on as it arrives.
 *
 * Closing the call closes the connection, which is how a streaming server learns that nobody listens any more. The client
 * keeps nothing of a body, and a head has at most 80 KiB. It has no timeout and no name resolution. Callbacks never
 * run before http1_call_open has returned, and may close the call. Loop's thread only. */
#ifndef SHOAL_NET_HTTP_HTTP1_CLIENT_H
#define SHOAL_NET_HTTP_HTTP1_CLIENT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"
#include "base/status.h"
#include "net/loop.h"
#include "net/tls/tls.h"

struct http1_call;

struct http1_call_config {
    const char *address;        /* the path of a Unix socket, or a numeric IP address */
    uint16_t port;              /* 0: a Unix socket */
    const char *host;           /* the name that the address was found by; NULL: none */
    const struct tls_side *tls; /* NULL: plain HTTP */
    const char *bearer;         /* an API key of printable ASCII; NULL or "": none */
    const char *headers;        /* further lines, each with its CRLF; NULL: none */
    const char *path;
    struct bytes body;        /* to POST, which is copied; empty: GET */
    struct buf *body_buf;     /* NULL, or the buffer that holds just the body: it is taken, which saves the copy */
    const char *content_type; /* NULL: JSON */
    bool keeps_alive;         /* for http1_call_again */
    uint64_t *retry_ms;       /* NULL, or where an answer's Retry-After goes before the first callback, if it has one */
    void *context;
    void (*received)(void *context, unsigned status, struct bytes data);
    /* The last callback; the call is still the caller's to close. `error` is NULL after a whole answer. Else it is
     * STATUS_UNREACHABLE (no connection, or no TLS session), STATUS_CLOSED (cut short) or STATUS_CORRUPT (not HTTP). */
    void (*ended)(void *context, unsigned status, const struct error *error);
};

struct http1_call *http1_call_open(struct loop *loop, const struct http1_call_config *config);
/* Sends another request on the connection of a call that has ended, but not from within one of its callbacks. False, and
 * nothing was sent: the connection can't be reused. The server may still close it while the request is on its way. */
bool http1_call_again(struct http1_call *call, const struct http1_call_config *config);
bool http1_call_is_idle(const struct http1_call *call); /* whether it could be reused now */
/* For a call that has ended with an error on a reused connection. If the server has not read the request, closes the call and returns
 * one that sends it on a new connection; otherwise NULL. Unread means that no answer began, and the server reset the connection, as
 * closing it with unread data does, or had closed it before the request arrived. */
struct http1_call *http1_call_repeat(struct http1_call *call);
void http1_call_close(struct http1_call *call); /* no callback comes after it */

#endif
