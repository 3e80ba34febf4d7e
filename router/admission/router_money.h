/* router/admission/router_money: nothing goes to an engine, and no id is taken from one, that a budget does not cover.
 *
 * A request whose tenant or key has budgets reserves before it is dispatched: its prompts at full price and the first ids of
 * each answer; then more ids whenever half of those are left. An id is paid for when it is taken, before its client gets it.
 * Where the router's purses (router/accounting/wallet.h) have too little, the request waits at most WAIT_US for the leading
 * coordinator: before its first dispatch for all that it needs, then it is refused; in the middle as a stream without an
 * engine, like one whose client does not read, then the answer ends as if it had reached its max_tokens.
 *
 * Images are reserved by a guess. If the server counts more, the rest is awaited in the same way before the first id is taken,
 * and without it the request is refused.
 *
 * A call to a provider is reserved whole (router_purchase.h). If a budget has too little left for that, the answer gets a lower limit.
 *
 * What a batch's line uses stays reserved, and is spent only when its result is committed.
 *
 * Without budgets a request has no struct money, and all of this is one look at that. */
#ifndef SHOAL_ROUTER_ADMISSION_ROUTER_MONEY_H
#define SHOAL_ROUTER_ADMISSION_ROUTER_MONEY_H

#include "router/core/router_internal.h"

void money_admit(const struct router *router, struct request *request,
                 const struct view_caller *caller); /* its account is there */
void money_view_changed(struct router *router);     /* budgets may have come or gone */
gate_check money_gate;                              /* before its streams go anywhere */
struct request *money_waiter(struct list *node);    /* of wallet.waiting: it waits at that gate, or has started */
/* For one that has started: its parked streams may go on, must wait, or must end. */
enum gate_verdict money_retry(struct router *router, struct request *request, struct openai_error *error);
/* Sets request->image_tokens, as soon as that many are covered. */
void money_correct_images(struct router *router, struct request *request, uint64_t tokens);
/* For passed streams, whose tokens come first and are delivered once they are covered. A server has counted a prompt: */
void money_correct_input(struct router *router, struct request *request, uint64_t guessed, uint64_t counted);
/* Reserves for all that has come. If that fails the stream is_lacking, until money_retry. */
void money_follow(struct router *router, struct stream *stream);
bool money_covers(const struct stream *stream, uint64_t new_tokens); /* with its prompt */
/* Reserves so much beyond the guess for a prompt without a count. False: its answer must wait for the count. */
bool money_cover_margin(struct router *router, struct request *request, uint64_t tokens);
uint64_t money_bound_input(const struct request *request, uint64_t tokens); /* of its prompt: no more than is covered */
/* So many more ids may be taken. */
uint64_t money_room(const struct stream *stream);
/* Reserves what the stream needs next. False: it has no room, and must leave its engine: then money_park. */
bool money_goes_on(struct router *router, struct stream *stream);
void money_park(struct router *router, struct stream *stream);
/* By the usage of the prompt's first answer. While that is unsettled, its full price stays covered. */
void money_spend_prompt(struct router *router, const struct stream *first, uint64_t pinned_token_hours);
void money_settle_prompts(struct router *router, struct request *request, uint64_t surcharge); /* as in the meter */
void money_advance(struct router *router, struct request *request, uint64_t amount); /* which that replaces, too */
void money_spend_overrun(struct router *router, const struct request *request);      /* of its purchase */
void money_spend_output(struct router *router, struct request *request, uint64_t tokens);
uint64_t money_bound(const struct stream *stream, uint64_t completion_tokens); /* no more than is covered */
void money_rest(struct router *router, struct stream *stream);    /* no id comes for now: what is left goes back */
void money_leave(struct router *router, struct request *request); /* it is over; may come again */
void money_free(struct router *router, struct request *request);
/* The line has its result: what it has used stays reserved under that ticket, */
void money_defer(struct router *router, struct request *request, uint64_t ticket);
/* until it is spent or returned. */
void money_settle(struct router *router, uint64_t ticket, bool is_spent);
/* Spends for committed lines whose reservations are gone. */
void money_spend_lost(struct router *router, const struct view_caller *caller, const struct proto_usage_row *row);
void money_tick(struct router *router); /* then those that wait are to be tried again, */
/* and after this if it returns true. */
bool money_answered(struct router *router, const struct proto_purse_answer *answer);
void money_ask(struct router *router); /* after each step */

#endif
