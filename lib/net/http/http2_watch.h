/* net/http/http2_watch: looks at the frames that an HTTP/2 client sends before anything else does, and finds those that cost it
 * next to nothing and the server work without end: requests that are taken back at once, heads that never end, frames that
 * ask for nothing.
 *
 * It reads frames' own headers only (RFC 9113, 4.1), in whatever pieces they come; which resets ended a stream is told by
 * the caller. Pure: the caller has the clock, too. */
#ifndef SHOAL_NET_HTTP_HTTP2_WATCH_H
#define SHOAL_NET_HTTP_HTTP2_WATCH_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

enum {
    HTTP2_SPAN_US = 10000000,        /* counted afresh after this time */
    HTTP2_RESETS_MAX = 1000,         /* a span: a gateway may cancel every stream that it has open */
    HTTP2_CHATTER_MAX = 500,         /* a span: SETTINGS, PING, PRIORITY, empty DATA, unknown frames */
    HTTP2_CONTINUATIONS_MAX = 8,     /* a head */
    HTTP2_BLOCK_BYTES_MAX = 64 << 10 /* of a head, compressed */
};

/* Why a connection ends. */
enum http2_fault { HTTP2_FINE, HTTP2_RESETS, HTTP2_CHATTER, HTTP2_HEAD_ENDLESS, HTTP2_PROTOCOL, HTTP2_FAULTS };
const char *http2_fault_name(enum http2_fault fault); /* a word, for metrics */
const char *http2_fault_text(enum http2_fault fault); /* for the client */

struct http2_watch {
    uint8_t frame[9]; /* a frame's header, as far as it came */
    size_t frame_length;
    uint32_t payload_left;
    bool is_head_open;      /* a head has begun, and its last frame isn't in */
    uint64_t head_since_us; /* … since when; 0: none is on its way */
    size_t continuations, block_bytes;
    uint64_t span_us; /* since when is counted: */
    unsigned resets, chatter;
    bool is_spent;       /* a span had too many resets: the client is told to open no more streams */
    unsigned late_heads; /* since then; those that were on their way are nobody's fault */
};

/* How much of `data` may be taken; what follows it breaks a limit, which is told as a fault. */
size_t http2_watch_pass(struct http2_watch *watch, struct bytes data, uint64_t now_us, enum http2_fault *fault);
/* A stream was taken back by the client, or had to be reset for what the client sent. True: it was the first one too
 * many. */
bool http2_watch_reset(struct http2_watch *watch, uint64_t now_us);

#endif
