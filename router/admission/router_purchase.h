/* router/admission/router_purchase: requests that a hosted provider serves. Its invoice never exceeds a budget.
 *
 * A provider counts only at the end of a call, and charges for it also if that count never arrives. So each call is paid in advance
 * at the most that it can cost, and its count then replaces the advance. Without a count, the advance stands.
 *
 *   UNFUNDED ──router_money──▶ RESERVED ──advance──▶ PAID ──submit──▶ CALLED ──counted, or lost──▶ UNFUNDED
 *                                                      ▲                 │
 *                                                      └──── refused ────┘
 *
 * The most is a token for each byte of the body and a margin, plus the limit of the answer, which every call has. The advance is in
 * the router's journal before the submit leaves, so it stands if the router is killed. A request whose client leaves goes on until
 * its counts have come. Its tokens have no price of their own: they count as usual for token budgets and rate limits. */
#ifndef SHOAL_ROUTER_ADMISSION_ROUTER_PURCHASE_H
#define SHOAL_ROUTER_ADMISSION_ROUTER_PURCHASE_H

#include "router/core/router_internal.h"

/* Refuses a request for a provider without its tenant's consent, without a price, or without a client. */
gate_check purchase_gate;
/* Whether the tenant still consents, before each submit. */
bool purchase_is_allowed(const struct router *router, const struct request *request, struct openai_error *error);
uint64_t purchase_begin_call(struct stream *stream); /* returns the advance that is due before its submit */
void purchase_note_refusal(struct stream *stream);
void purchase_note_count(struct stream *stream, struct provider_count count);
/* No more will be heard of its call, if it has one. */
void purchase_end_call(struct router *router, struct stream *stream);
bool purchase_awaits_count(const struct request *request);
/* Ends all calls, and returns what is to replace the request's advances. */
uint64_t purchase_close(struct router *router, struct request *request);

#endif
