/* router/shell/headers: the lines above an answer that are neither HTTP's own nor the endpoint's: date, request id, what
 * pages in browsers need (CORS).
 *
 * With an origin set, its pages may read every answer, and their browsers' questions beforehand (OPTIONS) are answered
 * here. Pure. */
#ifndef SHOAL_ROUTER_SHELL_HEADERS_H
#define SHOAL_ROUTER_SHELL_HEADERS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/status.h"
#include "net/http/http_request.h"
#include "router/request/access.h"

/* What --cors-origin takes. */
MUST_CHECK enum status headers_check_origin(const char *origin, struct error *error);
/* origin: "https://chat.example.com", "*" for all; NULL: no page of another origin. */
void headers_write(struct buf *out, int64_t wall_s, const char *request_id, const char *origin);
/* The client's own x-request-id, where it is one: printable, without blanks, not longer than ACCESS_ID_MAX. Else one from
 * `random`. */
void headers_take_id(char out[ACCESS_ID_MAX + 1], struct bytes clients, uint64_t random);
/* The trace that the request belongs to; the rest as in trace_context_begin. */
void headers_take_trace(struct trace_context *out, const struct http_request *request, const uint8_t random[24],
                        double share);
/* A browser asks whether a page may send such a request. */
bool headers_ask_origin(const struct http_request *request);
void headers_write_allowed(struct buf *out, const struct http_request *request);

#endif
