/* router/request/api_call: what an HTTP request means, as router/endpoints/api resolves it, and the type of its handlers. */
#ifndef SHOAL_ROUTER_REQUEST_API_CALL_H
#define SHOAL_ROUTER_REQUEST_API_CALL_H

#include <stdbool.h>

#include "base/bytes.h"
#include "router/fleet/view.h"
#include "router/openai/answer/dialect.h"

struct router;
struct router_event;
struct api_call;

typedef void api_handler(struct router *router, const struct router_event *event, const struct api_call *call);

struct api_call {
    api_handler *answer;
    api_handler *takes_head; /* not NULL: it has the body taken in pieces, or refuses */
    bool needs_key;
    bool needs_view; /* its key must have that scope */
    bool is_probe;   /* it asks about the router itself, or is the web console's: no traffic of the API */
    bool makes_text;
    const struct dialect *dialect;           /* of its answers, errors included; set even if the call is refused */
    const struct dialect_endpoint *endpoint; /* NULL: it is one of the router's own */
    struct view_caller caller;               /* where a key is needed: whose it is; the router sets it */
    struct bytes rest;  /* of the path, behind an endpoint that ends in '/': still percent-encoded */
    struct bytes query; /* behind the path's '?'; empty: none */
    const char *allow;  /* of a 405 */
};

#endif
