/* router/streams/router_copies: KV blocks that are copied to a replica before the streams that will want them.
 *
 * A stream whose replica ends, or only prefills, will go on elsewhere. Until it does, the replica that will have it is
 * asked (kv_fetch) to copy the blocks that are there already, again and again as there are more; what its own events
 * say has come is all that counts here. So the stream goes on where it is while its blocks travel, and stops for a step
 * or two only when it moves. Nothing depends on it: what was not copied is fetched or computed then. */
#ifndef SHOAL_ROUTER_STREAMS_ROUTER_COPIES_H
#define SHOAL_ROUTER_STREAMS_ROUTER_COPIES_H

#include "router/core/router_internal.h"

/* Has what the stream's replica holds of it copied to where it will go on. True: that is done, or hopeless. */
bool copies_ahead(struct router *router, struct stream *stream);
void copies_follow(struct router *router,
                   struct replica *replica); /* it has more blocks: of streams that it prefills */
/* A prompt is placed for the first time: what it shares with others is worth having everywhere. */
void copies_remember(struct router *router, struct stream *stream);
void copies_follow_view(struct router *router);  /* what is hot keeps to its tenant's region */
void copies_warm(struct router *router);         /* replicas that are new get what is hot */
void copies_count_coming(struct router *router); /* sets `coming` of every replica */

#endif
