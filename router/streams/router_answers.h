/* router/streams/router_answers: what engines say of streams: tokens, an end, or that they don't take one. */
#ifndef SHOAL_ROUTER_STREAMS_ROUTER_ANSWERS_H
#define SHOAL_ROUTER_STREAMS_ROUTER_ANSWERS_H

#include "router/core/router_internal.h"

void answers_tokens(struct router *router, struct replica *replica, const struct proto_tokens *message);
void answers_finished(struct router *router, struct replica *replica, const struct proto_finished *message);
void answers_refused(struct router *router, struct replica *replica, const struct proto_refused *message);

#endif
