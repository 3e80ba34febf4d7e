/* net/http/http_request: a request as its client wrote it, whichever version of HTTP it came in, and the limits of its head. */
#ifndef SHOAL_NET_HTTP_HTTP_REQUEST_H
#define SHOAL_NET_HTTP_HTTP_REQUEST_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

enum { HTTP_HEADERS_MAX = 64, HTTP_HEAD_BYTES_MAX = 32 << 10, HTTP_TARGET_BYTES_MAX = 8 << 10 };

struct http_header {
    struct bytes name; /* as sent */
    struct bytes value;
};

struct http_request {
    struct bytes method;
    struct bytes target;
    struct http_header headers[HTTP_HEADERS_MAX];
    size_t headers_count;
    struct bytes body;
    uint64_t body_length;   /* as Content-Length says; 0: there is none, or nobody said how long it gets */
    unsigned version_minor; /* of HTTP/1.x: 0 or 1 */
    bool keep_alive;        /* HTTP/1.x */
    bool expect_continue;
};

struct bytes http_request_header(const struct http_request *request, const char *name); /* any case; empty: absent */

enum { HTTP_UPLOAD_BYTES_MAX = 2047 << 20 };
/* How long its body may be: HTTP_UPLOAD_BYTES_MAX for a POST to `upload_path` (NULL: none), which the owner takes in pieces. */
size_t http_request_body_max(const struct http_request *request, size_t otherwise, const char *upload_path);

#endif
