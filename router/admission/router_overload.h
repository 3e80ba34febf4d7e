/* router/admission/router_overload: who is sent away because too many wait already, and when to come again.
 *
 * A request that would wait for a place for longer than it may is refused when its model and its tenant are known, before
 * its text is encoded. Its wait follows from those who go before it, which are its tenant's own above all (sched/fair),
 * from the share of places that higher tiers have lately taken, and from how quickly places become free (sched/routing/pace).
 * As long as nobody waits, nobody is refused. */
#ifndef SHOAL_ROUTER_ADMISSION_ROUTER_OVERLOAD_H
#define SHOAL_ROUTER_ADMISSION_ROUTER_OVERLOAD_H

#include "router/core/router_internal.h"

/* Ends the message of a request that is shed. */
#define OVERLOAD_ADVICE                                                                                                \
    " Work that can wait can go to /v1/batches, or an operator can allow longer waits with "                           \
    "`shoal model set MODEL --wait-limit`."

void overload_enter(struct router *router, const struct stream *stream);  /* it waits, */
void overload_placed(struct router *router, const struct stream *stream); /* it has a place, */
void overload_left(struct router *router, const struct stream *stream);   /* it is over, and leaves that place */
void overload_tick(struct router *router);
/* A client's request is over: sched/routing/patience. */
void overload_end(struct router *router, const struct request *request, unsigned http_status);
bool overload_is_impatient(const struct router *router, const struct request *request); /* its key, at its model */
void overload_close(struct router *router);
uint64_t overload_beside_tokens(const struct router *router, const struct stream *stream); /* for its submit */
/* How long the request would wait in the router for a place at that model, by its class and cache_key. */
double overload_wait_s(const struct router *router, const struct router_model *model, const struct request *request);
/* Before the request is encoded. */
gate_check overload_gate;

/* What its client still waits for the stream's first token; 0: that is there, or may come at any time. */
uint64_t overload_left_ms(const struct router *router, const struct stream *stream);
/* That time has passed, be it at a gate or in a queue. */
bool overload_has_passed(const struct router *router, const struct request *request);
/* So it has, and the stream has no token. */
bool overload_is_over(struct router *router, const struct stream *stream, struct openai_error *error);
void overload_say_over(struct router *router, const struct request *request, struct openai_error *error);
/* It will have, where the stream could go. */
bool overload_is_too_late(struct router *router, const struct stream *stream, const struct fleet_choice *choice,
                          struct openai_error *error);
unsigned overload_again_s(struct router *router); /* for whoever is refused as the router is full */

#endif
