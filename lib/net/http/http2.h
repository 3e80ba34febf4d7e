/* net/http/http2: the server's side of HTTP/2 (RFC 9113) over nghttp2, without a socket or a clock: bytes go in and become news
 * of streams; answers go in and become bytes.
 *
 *   http2_feed ─▶ http2_next, until there is none ─▶ http2_take, until there is nothing ─▶ http2_is_over?
 *
 * A stream is one request and its answer. It is its user's from its first news to HTTP2_GONE, which is its last. A head
 * with a body behind it is handed out first, so that it is judged before any of the body is kept (http2_keep_body or
 * http2_skip_body); WHOLE comes when the body is in. A client that doesn't read holds up its own stream: what it is sent
 * waits with the stream, and http2_write says when that is much. What a client sends is bounded by the windows that it has:
 * HTTP2_WINDOW_BYTES a stream.
 *
 * A request that is too large or not supported is REFUSED, for the user to answer. What breaks the protocol, or costs more
 * than it is worth (http2_watch.h), ends the connection: the client gets a GOAWAY that says why. After too many resets,
 * the open answers are finished first. Not thread-safe. */
#ifndef SHOAL_NET_HTTP_HTTP2_H
#define SHOAL_NET_HTTP_HTTP2_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/bytes.h"
#include "net/http/http2_watch.h"
#include "net/http/http_request.h"

enum {
    HTTP2_STREAMS_MAX = 1000, /* at a time */
    HTTP2_WINDOW_BYTES = 256 << 10,
    HTTP2_WAITING_BYTES_MAX = 128 << 10 /* above, http2_write says that it is much */
};

/* What a client begins with: no request of HTTP/1.1 does. */
#define HTTP2_PREFACE BYTES_LITERAL("PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n")

struct http2;
struct http2_stream;

struct http2 *http2_new(size_t body_bytes_max);
void http2_free(struct http2 *http2);                            /* with all of its streams */
void http2_allow_uploads(struct http2 *http2, const char *path); /* see http_request_body_max; the text must stay */

/* What comes behind the preface. Takes all of it. */
void http2_feed(struct http2 *http2, struct bytes data, uint64_t now_us);

enum http2_kind {
    HTTP2_REFUSED,  /* http2_refusal says why; its answer is the user's, its body is skipped */
    HTTP2_HEAD,     /* all but the body is there: http2_keep_body or http2_skip_body goes on */
    HTTP2_BODY,     /* more of the body came */
    HTTP2_WHOLE,    /* the request; its head lives until the next http2_next */
    HTTP2_WRITABLE, /* most of what waited is out */
    HTTP2_GONE      /* answered, or given up by the client; its memory lives until the next http2_next */
};

struct http2_news {
    enum http2_kind kind;
    struct http2_stream *stream;
};
bool http2_next(struct http2 *http2, struct http2_news *news);

/* Appends frames until there are `wanted` bytes or no more. */
void http2_take(struct http2 *http2, size_t wanted, struct buf *out);
/* No stream is open, not even one whose news were not handed out. */
bool http2_is_quiet(const struct http2 *http2);
/* Everything was said: close it. */
bool http2_is_over(const struct http2 *http2);
/* Why it ended, or is about to; FINE: of itself. */
enum http2_fault http2_fault(const struct http2 *http2);
uint64_t http2_head_since_us(const struct http2 *http2); /* a head is on its way since then; 0: none is */

/* Takes no new streams, tells the client which was the last one, and is over when the last of them is. */
void http2_leave(struct http2 *http2);

/* ---- streams ----------------------------------------------------------------------------------------------------- */

void http2_set_owner(struct http2_stream *stream, void *owner);
void *http2_owner(const struct http2_stream *stream); /* NULL until it is set */

/* In any state, also of a refused request; empty: not known. */
struct bytes http2_target(const struct http2_stream *stream);
const struct http_request *http2_request(const struct http2_stream *stream);  /* from HEAD or WHOLE on */
unsigned http2_refusal(const struct http2_stream *stream, const char **text); /* its status */

void http2_keep_body(struct http2_stream *stream);
void http2_skip_body(struct http2_stream *stream);             /* any time: what still comes is dropped */
void http2_hold_body(struct http2_stream *stream, bool holds); /* the client gets no window */
struct buf http2_move_body(struct http2_stream *stream);       /* what came of it: the caller's from now on */
uint64_t http2_body_received(const struct http2_stream *stream);
bool http2_is_whole(const struct http2_stream *stream); /* nothing more comes */

struct http2_answer {
    unsigned status;
    const char *content_type; /* NULL: none */
    const char *headers;      /* whole lines with CRLF, as HTTP/1.1 has them */
    struct bytes body;
    bool head_only; /* of a HEAD: the body's length stands for it */
    bool is_stream; /* the body follows with http2_write, until http2_end */
};
void http2_answer(struct http2_stream *stream, const struct http2_answer *answer);
/* False: much is waiting now, and HTTP2_WRITABLE comes when most of it is out. */
bool http2_write(struct http2_stream *stream, struct bytes data);
void http2_end(struct http2_stream *stream);
size_t http2_waiting(const struct http2_stream *stream); /* bytes of the answer that aren't out */

enum http2_reset {
    HTTP2_BROKEN, /* its answer can't go on */
    HTTP2_ENOUGH, /* its answer is out, and the rest of the body is nobody's */
    HTTP2_BUSY    /* nothing was done: ask again */
};
void http2_reset(struct http2_stream *stream, enum http2_reset why);

#endif
