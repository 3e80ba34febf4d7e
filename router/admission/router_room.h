/* router/admission/router_room: whether the router has room for a request: places, bytes of bodies, and memory.
 *
 * A full router first sheds waiting requests of lower tiers, then requests of the tenant that holds the most of the pool. Otherwise
 * the request gets 503, or 400 if it would not fit an empty router either. A request that is shed loses its hold at once, and
 * ends_sweep ends it, since callers may be walking the list of requests. */
#ifndef SHOAL_ROUTER_ADMISSION_ROUTER_ROOM_H
#define SHOAL_ROUTER_ADMISSION_ROUTER_ROOM_H

#include "router/core/router_internal.h"

/* For a client's new request, which must take *hold over. */
bool room_enter(struct router *router, const struct view_caller *caller, size_t body_bytes, struct admit_hold *hold,
                struct openai_error *error);
/* Makes the request's hold what its footprint is now, with a reserve for the next tokens. */
bool room_update(struct router *router, struct request *request, struct openai_error *error);
gate_check room_gate; /* the same */
/* The same for a response that grows. Short ones never fail by this. */
bool room_follow(struct router *router, struct request *request, struct openai_error *error);

#endif
