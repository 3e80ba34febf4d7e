/* router/openai/api_http: an HTTP request as the core sees it, and readers for its headers and its query. The shell owns the
 * bytes, which are valid for one step. Pure. */
#ifndef SHOAL_ROUTER_OPENAI_API_HTTP_H
#define SHOAL_ROUTER_OPENAI_API_HTTP_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"
#include "router/openai/openai_error.h"

struct trace_context;

enum { API_TIMEOUT_MS_MAX = 86400000, API_BASIC_BYTES_MAX = 17 << 10 /* for a token */ };

/* A request as the shell's HTTP parser saw it; views. */
struct api_http {
    struct bytes method;
    struct bytes target;
    struct bytes content_type;                                          /* empty: absent */
    struct bytes authorization;                                         /* empty: absent */
    struct bytes api_key;                                               /* x-api-key; empty: absent */
    struct bytes timeout_ms;                                            /* x-request-timeout-ms; empty: absent */
    struct bytes last_event_id;                                         /* Last-Event-ID; empty: absent */
    bool wants_event_ids;                                               /* x-shoal-event-ids */
    struct bytes cache_control;                                         /* empty: absent */
    struct bytes (*find_header)(const void *headers, const char *name); /* for api_header; NULL: there are no others */
    const void *headers;
    struct bytes body;
    uint64_t body_length;              /* as the head says; 0: it does not */
    struct bytes request_id;           /* the client's, or one that was made for it */
    const struct trace_context *trace; /* NULL: it belongs to none */
    uint64_t head_us, head_wall_us;    /* when its head was in, by the core's clock and by the world's */
};

/* A header that has no member above; empty: absent. */
struct bytes api_header(const struct api_http *http, const char *name);
/* The key of "Authorization: Bearer KEY", or of "x-api-key: KEY". */
bool api_key(const struct api_http *http, struct bytes *key, struct openai_error *error);
/* The password of "Authorization: Basic", in `room`, for clients that can put a key only into a URL. False: there is none,
 * or there is an x-api-key, so that the password may be a proxy's. */
bool api_basic_key(const struct api_http *http, uint8_t room[API_BASIC_BYTES_MAX], struct bytes *key);
void api_wrong_key(struct openai_error *error);
/* How long the client waits for the first token; 0: it does not say. */
bool api_timeout(const struct api_http *http, uint64_t *ms, struct openai_error *error);
/* Is it in a Cache-Control header, such as "no-cache, max-age=0"? */
bool api_has_directive(struct bytes cache_control, const char *directive);
/* %XX decoded into out, a zero behind; false: malformed or longer than out. */
bool api_unescape(struct bytes text, char *out, size_t out_size);

/* name=VALUE of a query, unescaped; "" where it is absent. False: as for api_unescape. */
bool api_parameter(struct bytes query, const char *name, char *out, size_t out_size);
/* A whole number in a query; `otherwise` where it is absent. */
bool api_number(struct bytes query, const char *name, uint64_t otherwise, uint64_t *out, struct openai_error *error);

#endif
