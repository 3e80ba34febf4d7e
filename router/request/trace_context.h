/* router/request/trace_context: which trace a request belongs to, as W3C's Trace Context (Level 1) has it in the headers
 * traceparent and tracestate.
 *
 *   traceparent: 00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01
 *                version, trace, the caller's span, flags (1: the caller records it)
 *
 * A request has a span of its own, which is the parent of whatever is asked in its name: that is what goes on to engines.
 * A header that is none is as good as absent: the request begins a trace. Whether spans are recorded, the caller says;
 * where there is none, a share of all traces is, chosen by the trace's id, so that every router chooses alike. Pure. */
#ifndef SHOAL_ROUTER_REQUEST_TRACE_CONTEXT_H
#define SHOAL_ROUTER_REQUEST_TRACE_CONTEXT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

enum { TRACE_ID_DIGITS = 32, TRACE_SPAN_DIGITS = 16, TRACE_PARENT_LENGTH = 55, TRACE_STATE_MAX = 512 };

struct trace_context {
    char own[TRACE_PARENT_LENGTH + 1];  /* the traceparent of what is asked in the request's name */
    char caller[TRACE_SPAN_DIGITS + 1]; /* the caller's span; "": the trace begins here */
    bool recorded;                      /* somebody wants its spans */
    char state[TRACE_STATE_MAX + 1];    /* the tracestate, which goes on as it came; "": none */
};

/* The headers' values, empty where they are absent; `random`: 24 bytes. share: of the traces that begin here, 0 to 1. */
void trace_context_begin(struct trace_context *context, struct bytes parent, struct bytes state,
                         const uint8_t random[24], double share);
/* Views into its traceparent, in hexadecimal digits; empty before trace_context_begin. */
struct bytes trace_context_id(const struct trace_context *context);
struct bytes trace_context_span(const struct trace_context *context);

#endif
