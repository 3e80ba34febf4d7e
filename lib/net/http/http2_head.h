/* net/http/http2_head: makes a request of the fields that HTTP/2 brings one by one, within the limits that HTTP/1.1 has, too. */
#ifndef SHOAL_NET_HTTP_HTTP2_HEAD_H
#define SHOAL_NET_HTTP_HTTP2_HEAD_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "net/http/http_request.h"

struct http2_head {
    struct http_request request;
    uint8_t text[]; /* what its views show */
};

struct http2_head_draft;

struct http2_head_draft *http2_head_begin(void);
/* What is beyond the limits is counted and dropped. False: so much that it can't be a mistake. */
bool http2_head_add(struct http2_head_draft *draft, struct bytes name, struct bytes value);
/* Ends the draft. Returns 0, or the status with which it is refused, and why. With 0 and 413, *out is the caller's. */
unsigned http2_head_end(struct http2_head_draft *draft, size_t body_bytes_max, struct http2_head **out,
                        const char **text);
void http2_head_drop(struct http2_head_draft *draft); /* NULL: nothing */

#endif
