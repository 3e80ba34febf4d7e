/* router/api: HTTP's side of the API: which endpoint a request means, and whose key it carries.
 *
 * One table of endpoints, each with who answers it. What doesn't fit is answered in OpenAI's error body: 404 for an unknown path, 405 with Allow
 * for another method, 415 for a body that isn't JSON, 401 for a missing key. Pure. */
#ifndef SHOAL_ROUTER_API_H
#define SHOAL_ROUTER_API_H

#include <stdbool.h>

#include "base/bytes.h"
#include "router/fleet/view.h"
#include "router/openai/openai_error.h"
#include "router/openai/openai_request.h"
#include "router/request/trace_context.h"

enum { API_TIMEOUT_MS_MAX = 86400000 };

/* A request as the shell's HTTP parser saw it; views. */
struct api_http {
    struct bytes method;
    struct bytes target;
    struct bytes content_type;      /* empty: absent */
    struct bytes authorization;     /* empty: absent */
    struct bytes api_key;           /* x-api-key, as Anthropic's clients send it; empty: absent */
    struct bytes anthropic_version; /* empty: absent */
    struct bytes timeout_ms;        /* x-request-timeout-ms; empty: absent */
    struct bytes last_event_id;     /* Last-Event-ID; empty: absent */
    bool wants_event_ids;           /* x-shoal-event-ids */
    struct bytes cache_control;     /* empty: absent */
    struct bytes body;
    struct bytes request_id;           /* the client's, or one that was made for it */
    const struct trace_context *trace; /* NULL: it belongs to none */
    uint64_t head_us, head_wall_us;    /* when its head was in, by the core's clock and by the world's */
};

struct router;
struct router_event;
struct api_call;

typedef void api_handler(struct router *router, const struct router_event *event, const struct api_call *call);

struct api_call {
    api_handler *answer;
    bool needs_key;
    bool is_probe; /* it asks about the router itself */
    bool makes_text;
    bool is_anthropic;         /* its answers, errors included, are in the shapes of Anthropic's API */
    enum openai_kind kind;     /* of the request that makes text */
    struct view_caller caller; /* where a key is needed: whose it is; the router sets it */
    struct bytes rest;         /* of the path, behind an endpoint that ends in '/': still percent-encoded */
    struct bytes query;        /* behind the path's '?'; empty: none */
    const char *allow;         /* of a 405 */
};

bool api_resolve(const struct api_http *http, struct api_call *call, struct openai_error *error);
/* The key of "Authorization: Bearer KEY", or of "x-api-key: KEY". */
bool api_key(const struct api_http *http, struct bytes *key, struct openai_error *error);
void api_wrong_key(struct openai_error *error);
/* How long the client waits for the first token; 0: it does not say. */
bool api_timeout(const struct api_http *http, uint64_t *ms, struct openai_error *error);
/* Is it in a Cache-Control header, such as "no-cache, max-age=0"? */
bool api_has_directive(struct bytes cache_control, const char *directive);
/* %XX decoded into out, a zero behind; false: malformed or longer than out. */
bool api_unescape(struct bytes text, char *out, size_t out_size);

/* name=VALUE of a query, unescaped; "" where it is absent. False: as for api_unescape. */
bool api_parameter(struct bytes query, const char *name, char *out, size_t out_size);

#endif
