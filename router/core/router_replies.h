/* router/core/router_replies: whole HTTP responses. Errors are written in the caller's dialect. */
#ifndef SHOAL_ROUTER_CORE_ROUTER_REPLIES_H
#define SHOAL_ROUTER_CORE_ROUTER_REPLIES_H

#include "base/buf.h"
#include "router/core/router_internal.h"
#include "router/openai/answer/dialect.h"

/* To a call that has no struct request; both count it in shoal_requests_total. replies_ok frees the body. */
void replies_ok(struct router *router, const struct router_event *event, const char *content_type, struct buf *body);
void replies_refuse(struct router *router, const struct router_event *event, const struct api_call *call,
                    const struct openai_error *error);
/* Only writes the response. */
void replies_write_error(struct router *router, uint64_t number, const struct dialect *dialect, const char *request_id,
                         const struct openai_error *error);

#endif
