/* router/streams/router_answers: what engines say of streams: tokens, an end, or that they don't take one. */
#ifndef SHOAL_ROUTER_STREAMS_ROUTER_ANSWERS_H
#define SHOAL_ROUTER_STREAMS_ROUTER_ANSWERS_H

#include "router/core/router_internal.h"

void answers_tokens(struct router *router, struct replica *replica, const struct proto_tokens *message);
void answers_finished(struct router *router, struct replica *replica, const struct proto_finished *message);
void answers_refused(struct router *router, struct replica *replica, const struct proto_refused *message);

/* For the paths. `had` is the number of its ids before those tokens. */
void answers_take_cached(struct stream *stream, const struct proto_stream_tokens *tokens, size_t had);
void answers_note_progress(struct router *router, struct stream *stream);
void answers_fault(struct router *router, struct stream *stream,
                   struct bytes detail); /* another replica may do better */
/* False: the refusal does not say that the prompt exceeds the context. Agents act on that error. */
bool answers_fail_if_too_long(struct router *router, struct stream *stream, struct bytes refusal);

extern const struct request_path router_tokens_path; /* router_tokens.c */

#endif
