/* router/shell/exchange: one request and its answer, whatever kind of connection carries them: the number by which the
 * core knows it, what the core is told of it, and the lines that stand above every answer.
 *
 * A connection owns its exchanges (one at a time with HTTP/1.1) and does the reading and writing: it is their carrier. */
#ifndef SHOAL_ROUTER_SHELL_EXCHANGE_H
#define SHOAL_ROUTER_SHELL_EXCHANGE_H

#include "base/buf.h"
#include "net/http/http_request.h"
#include "router/openai/openai_error.h"
#include "router/request/access.h"
#include "router/request/bodies.h"
#include "router/router.h"

#define EXCHANGE_EVENTS_TYPE "text/event-stream; charset=utf-8"
/* Above every stream of events. */
#define EXCHANGE_STREAM_HEADERS "Cache-Control: no-cache\r\nX-Accel-Buffering: no\r\n"

struct http;
struct exchange;

struct exchange_answer {
    unsigned status;
    const char *content_type; /* NULL: there is no body */
    struct bytes body;
    const char *headers; /* of its own: whole lines with CRLF */
};

/* What the core's actions want of a connection, for one of its exchanges. */
struct exchange_carrier {
    void (*take_body)(struct exchange *exchange);  /* the core wants it: go on reading, and keep it */
    void (*take_piece)(struct exchange *exchange); /* … or only what comes next, with exchange_offer_piece */
    void (*read_on)(struct exchange *exchange);    /* there is room for its body again */
    struct buf (*give_body)(struct exchange *exchange);
    void (*answer)(struct exchange *exchange, const struct exchange_answer *answer); /* a whole one */
    void (*stream_begin)(struct exchange *exchange, const char *file_type,
                         size_t length); /* NULL: events; 0: unknown */
    void (*stream_data)(struct exchange *exchange, struct bytes data, bool may_wait);
    void (*stream_end)(struct exchange *exchange);
    void (*abort)(struct exchange *exchange);
};

struct exchange {
    struct http *http;
    const struct exchange_carrier *carrier;
    uint64_t number;            /* 0: the core knows of no request */
    uint64_t random;            /* its answer's id, and x-request-id if the client has none, end so */
    char id[ACCESS_ID_MAX + 1]; /* x-request-id */
    struct trace_context trace;
    uint64_t head_us, head_wall_us; /* when its head was in, by the loop's clock and by the world's */
    bool head_only;                 /* HEAD: answers have no body */
    bool full;                      /* the core was told CLIENT_FULL */
    bool in_pieces, wants_piece;    /* the core takes its body so, and is ready for the next */
    struct buf headers;             /* that the core adds to the answer */
    size_t headers_kept;            /* their length at ROUTER_KEEP_HEADERS */
    uint64_t tenant;                /* whose body it is; 0: it needs no key */
    struct body body;               /* on its way in */
};

void exchange_init(struct exchange *exchange, struct http *http, const struct exchange_carrier *carrier);
void exchange_free(struct exchange *exchange);

/* Its head is in: from now on it has a number, under which http.c finds it. */
void exchange_begin(struct exchange *exchange, const struct http_request *request);
/* It is answered or given up: what the core still says of it is for nobody. */
void exchange_end(struct exchange *exchange);
/* Its client went: so does the core's request. */
void exchange_abandon(struct exchange *exchange);

/* To the core: something happened to it; its head; all of it. */
void exchange_tell(struct exchange *exchange, enum router_event_kind kind);
void exchange_tell_head(struct exchange *exchange, const struct http_request *request);
void exchange_tell_whole(struct exchange *exchange, const struct http_request *request);
/* Gives it what came of the body, if it wants a piece; the carrier reads no more until its next take_piece. */
void exchange_offer_piece(struct exchange *exchange, uint64_t received, void (*hold)(struct exchange *exchange));

/* The lines that all answers have, those that the core added, and `extra`, which are this answer's. */
void exchange_write_headers(struct exchange *exchange, const char *extra, struct buf *out);
/* For an answer in the dialect of `target` that the core knows nothing of: writes the body, counts it, and logs it. */
void exchange_refuse(struct exchange *exchange, struct bytes target, const struct openai_error *error,
                     struct buf *body);

#endif
