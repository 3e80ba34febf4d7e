/* headers: see headers.h. */
#include "router/shell/headers.h"

#include <inttypes.h>
#include <string.h>
#include <strings.h>
#include <time.h>

#include "base/format.h"

enum status headers_check_origin(const char *origin, struct error *error)
{
    const char *host = strstr(origin, "://");
    bool ok = host != NULL && host > origin && host[3] != 0;
    for (const char *at = ok ? host + 3 : ""; *at != 0; at++) {
        ok = ok && *at > ' ' && *at < 0x7f && *at != '/';
    }
    if (ok || strcmp(origin, "*") == 0) {
        return STATUS_OK;
    }
    return error_set(error, STATUS_INVALID,
                     "--cors-origin must be * or an origin such as https://chat.example.com, not '%.200s'", origin);
}

void headers_write(struct buf *out, int64_t wall_s, const char *request_id, const char *origin)
{
    static _Thread_local char date[64]; /* the last second's: it serves many answers */
    static _Thread_local time_t date_of = -1;
    struct tm parts;
    const time_t seconds = (time_t)wall_s;
    if (seconds != date_of) { /* no locale is set: English */
        const bool is_known = gmtime_r(&seconds, &parts) != NULL &&
                              strftime(date, sizeof(date), "Date: %a, %d %b %Y %H:%M:%S GMT\r\n", &parts) > 0;
        date[0] = is_known ? date[0] : '\0';
        date_of = seconds;
    }
    buf_append_text(out, date);
    buf_append_text(out, "x-request-id: ");
    buf_append_text(out, request_id);
    buf_append_text(out, "\r\n");
    if (origin != NULL) {
        buf_printf(out,
                   "Access-Control-Allow-Origin: %s\r\n"
                   "Access-Control-Expose-Headers: x-request-id, request-id, x-shoal-ignored, x-shoal-stream, "
                   "x-shoal-fallback-from, "
                   "x-shoal-cache, x-shoal-warning, "
                   "Retry-After, x-should-retry\r\n",
                   origin);
    }
}

void headers_take_id(char out[ACCESS_ID_MAX + 1], struct bytes clients, uint64_t random)
{
    bool usable = clients.length > 0 && clients.length <= ACCESS_ID_MAX;
    for (size_t i = 0; usable && i < clients.length; i++) {
        usable = clients.data[i] > ' ' && clients.data[i] < 0x7f;
    }
    if (usable) {
        memcpy(out, clients.data, clients.length);
        out[clients.length] = '\0';
    } else {
        (void)format_into(out, ACCESS_ID_MAX + 1, "req_%016" PRIx64, random);
    }
}

/* A list may come in several lines, one behind the other; beyond a limit it is too long anyway. */
static struct bytes join(const struct http_request *request, const char *name, struct buf *out)
{
    const size_t length = strlen(name);
    for (size_t i = 0; i < request->headers_count; i++) {
        const struct http_header *header = &request->headers[i];
        if (header->name.length == length && strncasecmp((const char *)header->name.data, name, length) == 0) {
            buf_append_text(out, out->length > 0 ? "," : "");
            buf_append_bytes(out, header->value);
        }
    }
    return buf_bytes(out);
}

void headers_take_trace(struct trace_context *out, const struct http_request *request, const uint8_t random[24],
                        double share)
{
    struct buf parent, state;
    buf_init(&parent, HTTP_HEAD_BYTES_MAX);
    buf_init(&state, HTTP_HEAD_BYTES_MAX);
    trace_context_begin(out, join(request, "traceparent", &parent), join(request, "tracestate", &state), random, share);
    buf_free(&parent);
    buf_free(&state);
}

bool headers_ask_origin(const struct http_request *request)
{
    return bytes_equal(request->method, BYTES_LITERAL("OPTIONS")) &&
           http_request_header(request, "Access-Control-Request-Method").length > 0;
}

void headers_write_allowed(struct buf *out, const struct http_request *request)
{
    const struct bytes wanted = http_request_header(request, "Access-Control-Request-Headers");
    buf_append_text(out, "Access-Control-Allow-Methods: GET, HEAD, POST\r\nAccess-Control-Max-Age: 86400\r\n");
    if (wanted.length > 0) { /* clients have headers of their own; none of them does harm */
        buf_append_text(out, "Access-Control-Allow-Headers: ");
        buf_append_bytes(out, wanted);
        buf_append_text(out, "\r\n");
    }
}
