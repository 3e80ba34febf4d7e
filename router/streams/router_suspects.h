/* router/streams/router_suspects: requests that kill engines. docs/internals/streams.md has the reasoning.
 *
 *   0 deaths ──▶ 1 ──▶ 2: a suspect, which runs alone ──a death there──▶ quarantined
 *       ▲────────┴─────┘ progress
 *
 * If all its deaths were in one place, the host may be at fault. It is then tried elsewhere, and refused only while it can't be.
 * The count is also kept by fingerprint (proto/exchange/quarantine), so a client's retry goes on where its last try ended, at any router.
 * This module only judges: router_moves reports deaths, fleet_pick isolates, and router_queue ends the request. */
#ifndef SHOAL_ROUTER_STREAMS_ROUTER_SUSPECTS_H
#define SHOAL_ROUTER_STREAMS_ROUTER_SUSPECTS_H

#include "router/core/router_internal.h"

/* An engine that has taken no step for so long may hang, though it has not stalled yet. */
enum { SUSPECTS_STUCK_US = 2000000 };

void suspects_open(struct router *router);
void suspects_hear(struct router *router, const struct proto_view_same *told);
void suspects_tick(struct router *router);

/* The stream is still on the replica that died, in loss number router->losses. */
void suspects_count_death(struct router *router, struct stream *stream, bool hedge_died_too);
/* It has made progress, or finished. */
void suspects_clear(struct router *router, struct stream *stream);
/* Its request has ended before it did. */
void suspects_abandon(struct router *router, struct stream *stream);

gate_check suspects_gate;
/* Takes over what is known of equal requests. True: *error is its answer. */
bool suspects_is_quarantined(struct router *router, struct request *request, struct openai_error *error);

/* Whether it may not start now, because a verdict on its request or its batch is near. */
bool suspects_hold(const struct stream *stream);
struct fleet_fence suspects_fence(const struct fleet *fleet, const struct stream *stream);
bool suspects_may_hedge(const struct request *request);

#endif
