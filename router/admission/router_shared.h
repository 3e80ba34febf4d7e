/* router/admission/router_shared: what was answered is not computed again, and what is being computed is not computed twice.
 *
 *   a stream is ready for an engine
 *     ├─ its answer is kept ────────────▶ it gets the ids at once                                   hit
 *     ├─ an equal stream is under way ──▶ FOLLOWING: it gets the ids that are there, then each      shared
 *     │                                   one as it comes
 *     └─ neither ───────────────────────▶ it goes to an engine, and leads those who come meanwhile  miss
 *
 * This is for models whose entry says so, and for streams that have only one answer: temperature 0, a seed, or an
 * embedding. The key is a hash, under the tenant's secret, of all that an engine is asked (stream_question), so a new field
 * of the submit is part of it from the start.
 *
 * Followers depend on nobody. When the leader goes before it has finished, for whatever reason, the first follower takes its
 * place: it goes to an engine with the ids that it has, like a stream whose engine died. A follower does the same when the
 * ids end too early for it, because the other one had a lower max_tokens or another stop string. */
#ifndef SHOAL_ROUTER_ADMISSION_ROUTER_SHARED_H
#define SHOAL_ROUTER_ADMISSION_ROUTER_SHARED_H

#include "router/core/router_internal.h"

void shared_open(struct router *router);
void shared_close(struct router *router); /* no stream is left */
void shared_tick(struct router *router);
/* The request's streams are about to begin: may they share, and do they? Its client is told. */
void shared_begin(struct router *router, struct request *request);

/* May its streams have ids that were computed for others? */
bool shared_takes_others(const struct request *request);
/* The kept answer, if it is long enough for the stream; else NULL. */
const struct kept_answer *shared_find_answer(const struct router *router, const struct stream *stream);
/* NULL: no equal stream is under way. */
struct flight *shared_flight_of(const struct router *router, const struct stream *stream);
/* The stream whose ids it gets: its own, unless it follows. */
const struct stream *shared_source(const struct stream *stream);

/* It goes to an engine, for a flight that has no leader; NULL: for a new one. */
void shared_lead(struct router *router, struct stream *stream, struct flight *flight);
void shared_placed(struct stream *stream); /* it is on a replica that will make ids */
/* It ends as its engine says; before its text does. */
void shared_keep(struct router *router, const struct stream *stream, const char *reason, uint64_t completion_tokens);
void shared_leave(struct router *router, struct stream *stream); /* it is over, or parked; may come again */
/* A follower whose leader left, and which needs an engine now; NULL: there is none. */
struct stream *shared_next_leader(struct router *router);

#endif
