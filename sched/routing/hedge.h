/* sched/routing/hedge: when a stream that waits for its first token is sent to a second replica, too.
 *
 * Whoever speaks first goes on, and the other is cancelled (Dean and Barroso, "The Tail at Scale", 2013): a replica that
 * hangs, or is far slower than it was, then costs its streams a moment instead of its whole pause. Because it may compute a
 * prompt twice, only a small share of the streams may do so, and none while the replicas have no time to spare.
 *
 * A stream is due when it has waited for HEDGE_TIMES as long as was predicted (sched/routing/route), and for HEDGE_LEAST_S: the
 * shorter a prediction, the more it errs. Pure. */
#ifndef SHOAL_SCHED_ROUTING_HEDGE_H
#define SHOAL_SCHED_ROUTING_HEDGE_H

#include <stdbool.h>
#include <stdint.h>

enum { HEDGE_BURST = 20 /* what a quiet time saves up, at most: streams of a replica that hangs are due together */ };

#define HEDGE_TIMES   3.0
#define HEDGE_LEAST_S 0.1
#define HEDGE_SHARE   0.05 /* of the streams */
#define HEDGE_BUSY    0.8

/* One model's; zeroed at first. */
struct hedge {
    double saved; /* so many may be sent twice now */
};

/* How much of a replica is used, from 0 to 1: all of its time while prompts are queued there, or else the share of its KV
 * cache that streams hold. The mean over a model's replicas is for hedge_may. */
double hedge_busy(uint64_t queued_tokens, uint64_t used, uint64_t total);

/* A stream goes to its first replica. */
void hedge_count(struct hedge *hedge);
bool hedge_is_due(double waited_s, double predicted_s);
/* One more may be sent twice. busy: how much of the model's capacity is used, from 0 to 1. */
bool hedge_may(const struct hedge *hedge, double busy);
void hedge_spend(struct hedge *hedge); /* it was */

#endif
