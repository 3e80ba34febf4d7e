/* router/streams/router_followers: streams that get their ids from the response cache, or from an equal stream, instead of an engine.
 * router_shared.h says which may. Their ids are paid for, counted and written like an engine's. */
#ifndef SHOAL_ROUTER_STREAMS_ROUTER_FOLLOWERS_H
#define SHOAL_ROUTER_STREAMS_ROUTER_FOLLOWERS_H

#include "router/core/router_internal.h"

/* The stream is ready for an engine. False: it needs one; otherwise it follows, or is over. */
bool followers_serve(struct router *router, struct stream *stream);
/* It has new ids: its followers get them. */
void followers_spread(struct router *router, const struct stream *leader);

#endif
