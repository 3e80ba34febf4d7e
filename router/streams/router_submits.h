/* router/streams/router_submits: sends a submit without the IDs that its engine has had before, and tells it of the router's queue.
 *
 * A first attempt only names the part of its prompt that this router has seen in an earlier one and that the replica has cached.
 * That is a guess. An engine that lacks those IDs refuses, and the next attempt has them all.
 *
 * Every attempt sends all of its files, which are images or a body, so many choices or a failover could copy gigabytes at once. Streams
 * with files therefore wait while the core's step has sent much already, or, unless their body is short, while their replica has yet to
 * confirm much. */
#ifndef SHOAL_ROUTER_STREAMS_ROUTER_SUBMITS_H
#define SHOAL_ROUTER_STREAMS_ROUTER_SUBMITS_H

#include "router/core/router_internal.h"

bool submits_may_send(const struct router *router, const struct stream *stream, const struct replica *replica);
/* For a path's `submit`: sends the message's data, in as many pieces as it needs. */
void submits_send_file(struct router *router, const struct stream *stream, struct replica *replica,
                       struct proto_image message);
/* Its cache key gets the replica's generation. */
void submits_send(struct router *router, struct stream *stream, struct replica *replica, uint64_t uncached_tokens,
                  const struct proto_submit *whole);
/* The refusal may mean only that: the stream goes back into the queue, and the replica is not to blame. */
bool submits_lacked_ids(const struct proto_refused *refused);

#endif
