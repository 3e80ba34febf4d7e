/* router/streams/router_submits: sends a submit without the IDs that its engine has had before, and tells it of the router's queue.
 *
 * A first attempt only names the part of its prompt that this router has seen in an earlier one and that the replica has cached.
 * That is a guess. An engine that lacks those IDs refuses, and the next attempt has them all. */
#ifndef SHOAL_ROUTER_STREAMS_ROUTER_SUBMITS_H
#define SHOAL_ROUTER_STREAMS_ROUTER_SUBMITS_H

#include "router/core/router_internal.h"

/* Its cache key gets the replica's generation. */
void submits_send(struct router *router, const struct stream *stream, const struct replica *replica,
                  uint64_t uncached_tokens, const struct proto_submit *whole);
/* The refusal may mean only that: the stream goes back into the queue, and the replica is not to blame. */
bool submits_lacked_ids(const struct proto_refused *refused);

#endif
