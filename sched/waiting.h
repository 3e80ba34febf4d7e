/* sched/waiting: where a prompt waits, and which one goes next.
 *
 * A replica computes one prompt at a time, so whatever goes first delays all the others. Two things decide the order. Fairness says whose
 * turn it is, and sched/fair keeps that account. Speed says that a short prompt should not wait for a long one, because that costs
 * the short one much and gains the long one little. Six rules combine them.
 *
 *   1. Prompts wait in one place, at the replica. Only there do the streams of all routers meet, so only there can they be ordered.
 *      A router sends a prompt at once. It holds a stream only for a full batch, an adapter or the caches (sched/routing/hold).
 *
 *   2. The account picks the holder. That holder's prompts go by their arrival plus WAITING_STRETCH times their remaining prefill. For
 *      example, a prompt of 10 s is passed by a tiny one that comes within 30 s, and by none that comes later. So nobody starves.
 *
 *   3. A prompt that is being computed makes way for one that goes before it. Our own engine keeps its blocks meanwhile. The proxy
 *      of another server closes its request, and the prompt later resumes from that server's prefix cache.
 *
 *   4. A router chooses the replica with the lowest score: the work that would go before the prompt, plus WAITING_PASSED_SHARE of
 *      the work that it would pass, plus three times its own (sched/routing/route).
 *
 *   5. An idle replica takes over a stream that waits elsewhere (sched/routing/hold).
 *
 *   6. Conversations are held once they miss the cache (sched/engine/working_set).
 *
 * This module has rules 2 and 3. Our own engine and the proxy both call it. A stream that has had a token keeps the place of its arrival, however
 * long the text is that it must compute again. Pure. */
#ifndef SHOAL_SCHED_WAITING_H
#define SHOAL_SCHED_WAITING_H

#include "sched/fair.h"

#define WAITING_STRETCH      3.0
#define WAITING_PASSED_SHARE 0.3

/* Enters the seat, whose claim is set, into a replica's account. A lower `priority` goes first among its key's streams, whatever the
 * times. `number` orders the streams that came in the same millisecond. */
void waiting_enter(struct fair *account, struct fair_seat *seat, uint8_t priority, uint64_t number);
/* So much of the seat's prompt is left to compute. */
void waiting_set_prefill(struct fair_seat *seat, double left_s);
/* Whether the prompt of `begun` makes way for that of `next`. The account has charged it prepaid_s for work that is not done yet. */
bool waiting_makes_way(const struct fair_seat *begun, const struct fair_seat *next, double prepaid_s);
/* For routers: a new prompt passes this one if it is shorter than this share of it. The share falls to 0 as the prompt waits. */
double waiting_passable_share(const struct fair_seat *seat);

#endif
