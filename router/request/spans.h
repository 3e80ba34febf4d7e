/* router/request/spans: where a request's time went, for those who follow its trace: one span for the request, one for each part of
 * its way, an event for each move to another engine.
 *
 *   chat MODEL ┬ accept    until its body is in
 *              ├ admit     until its body is read, and its key, model and limits are fine
 *              ├ encode    until its text is ids
 *              ├ route     until a replica takes it, and budgets and limits let it go
 *              ├ queue     until that replica computes it
 *              ├ prefill   until its first token
 *              ├ decode    until its last one
 *              ├ park      its client did not read, or its budget was used up
 *              └ follow    it gets the answer of another request, which is equal
 *
 * Each answer has its own from `route` on, and after a move again. A request that nobody records has none: NULL, which all
 * functions take, so that it costs nothing. Nothing here is text of a prompt or an answer. Names are those of
 * OpenTelemetry's conventions for generative AI, v0.1.0, where they have one, else begin with "shoal.". Pure. */
#ifndef SHOAL_ROUTER_REQUEST_SPANS_H
#define SHOAL_ROUTER_REQUEST_SPANS_H

#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"

enum { SPANS_MAX = 256 /* of a request, and as many moves; what comes later is counted */ };

enum span_part {
    SPAN_ACCEPT,
    SPAN_ADMIT,
    SPAN_ENCODE,
    SPAN_ROUTE,
    SPAN_QUEUE,
    SPAN_PREFILL,
    SPAN_DECODE,
    SPAN_PARK,
    SPAN_FOLLOW,
    SPAN_END /* no part: the answer is over */
};

struct openai_request;
struct openai_usage;
struct request;
struct spans;

/* now_us is the core's clock; wall_us what the world's clock said at that moment. The request is in its first part. */
struct spans *spans_new(uint64_t now_us, uint64_t wall_us);
void spans_free(struct spans *spans);
/* It is read; what it asks may be gone when it is over. */
void spans_take(struct spans *spans, const struct openai_request *asked);

/* The answer's last part ends, and this one begins; or goes on, if it is the same. replica: where; NULL: nowhere. */
void spans_enter(struct spans *spans, size_t choice, enum span_part part, const char *replica, uint64_t now_us);
/* Of the prefill that ends now, so much went by before the replica began with it: that was `queue`. */
void spans_waited(struct spans *spans, size_t choice, uint64_t waited_us, uint64_t now_us);
/* It leaves its replica, with so many ids. */
void spans_move(struct spans *spans, size_t choice, const char *why, size_t ids_count, uint64_t now_us);

/* As OTLP has them in JSON: objects with commas between; returns how many. The request is over. */
size_t spans_write(const struct spans *spans, const struct request *request, const struct openai_usage *usage,
                   unsigned http_status, uint64_t now_us, struct buf *out);

#endif
