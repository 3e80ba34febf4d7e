/* router/admission/router_limits: what tenants and keys may use in a minute, and how many answers they may have at once.
 *
 * A request is let through when its prompts are known, before it costs anything: as one request, with the tokens of its
 * prompts and with all of its answers. What the answers add in tokens counts as it comes, and holds up later requests; no
 * answer that has begun is ever held up. What has surely no room is refused before its text is read.
 *
 * Where this router's share (router/accounting/shares.h) is too small, the request waits for the leading coordinator. Without limits a
 * request has no struct limited, and all of this is one look at that. */
#ifndef SHOAL_ROUTER_ADMISSION_ROUTER_LIMITS_H
#define SHOAL_ROUTER_ADMISSION_ROUTER_LIMITS_H

#include "router/core/router_internal.h"

void limits_view_changed(struct router *router);
/* Its account is there. From here on its tokens count, whether or not it goes through the two gates. */
void limits_admit(struct router *router, struct request *request, const struct view_caller *caller);
gate_check limits_gate_early;                     /* before its text is encoded; never waits */
gate_check limits_gate;                           /* its prompts are known */
struct request *limits_waiter(struct list *node); /* of shares.waiting */
void limits_count(struct router *router, struct request *request, uint64_t tokens); /* of its answers */
void limits_leave(struct request *request);                                         /* it is over; may come again */
void limits_free(struct request *request);
void limits_refund(struct request *request); /* frees them too: it will be admitted again, for another model */
/* True: those that wait are to be tried again. */
bool limits_tick(struct router *router);
bool limits_answered(struct router *router, const struct proto_limit_answer *answer);
void limits_ask(struct router *router); /* after each step */
/* Its prompt turns out to have so many tokens. */
void limits_correct(struct router *router, struct request *request, uint64_t tokens);

#endif
