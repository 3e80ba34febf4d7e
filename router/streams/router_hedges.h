/* router/streams/router_hedges: a stream whose replica says nothing for too long is sent to a second one; sched/routing/hedge has the rules.
 *
 * The stream stays where it is, and keeps a note of the other submit. Whoever speaks first has it from then on, and the other
 * one is cancelled; when the first replica is lost, or won't go on, the second has it at once. Nothing is counted before
 * ids are taken, so what the loser computed is on nobody's bill. */
#ifndef SHOAL_ROUTER_STREAMS_ROUTER_HEDGES_H
#define SHOAL_ROUTER_STREAMS_ROUTER_HEDGES_H

#include "router/core/router_internal.h"

void hedges_open(const struct router *router);
void hedges_count(const struct router *router, const struct stream *stream); /* it goes to its first replica */
void hedges_tick(struct router *router);
/* For a stream without a token: the best replica but its own; NULL: none has a place. */
struct replica *hedges_pick(struct router *router, struct stream *stream, struct fleet_choice *choice);
/* The second submit is not needed, if there is one. */
void hedges_drop(struct router *router, struct stream *stream);
/* Likewise, if its replica is outside the tenant's region by now. */
void hedges_confine(struct router *router, struct stream *stream);
/* The stream loses its replica. True: it has the second one from now on. */
bool hedges_take_over(struct router *router, struct stream *stream);
/* Something of the stream comes from the replica: if that is the second submit, it has won. */
void hedges_hear(struct router *router, struct stream *stream, struct replica *replica, uint64_t epoch,
                 uint64_t attempt);
/* Nothing will come of that attempt there: if that is the second one, it is forgotten. */
void hedges_refused(struct router *router, struct stream *stream, const struct replica *replica, uint64_t attempt);
/* True: the stream's second replica has died, and it is hedged no more. */
bool hedges_drop_dead(struct router *router, struct stream *stream);

#endif
