/* router/core/router_recent: makes a record (records/history.h) and a count (proto/exchange/tally.h) of each API request that ends.
 *
 * Of what a client wrote, a record has the request's ID, its path and the model's name. An error message may quote anything, so
 * only its fixed words are kept, unless it is of a kind that is known to quote nothing else. */
#ifndef SHOAL_ROUTER_CORE_ROUTER_RECENT_H
#define SHOAL_ROUTER_CORE_ROUTER_RECENT_H

#include "router/core/router_internal.h"

/* `error` NULL: there was none. */
void recent_request(struct router *router, const struct request *request, unsigned http_status,
                    const struct openai_error *error);
/* A call without a struct request was answered: at once, or later. Its error is the one that router_replies wrote last. */
void recent_call(struct router *router, const struct router_event *event, const struct api_call *call,
                 unsigned http_status);
void recent_late_call(struct router *router, uint64_t number, const struct access *access, unsigned http_status);
/* The HTTP server refused it, with a message that quotes nothing. */
void recent_unread(struct router *router, const struct api_http *http, const struct openai_error *error);
/* As history_answer, with the open requests. */
MUST_CHECK enum status recent_answer(struct router *router, const struct proto_requests_ask *ask, struct buf *out,
                                     struct error *error);

#endif
