/* sched/routing/retry: how often a model's streams may be submitted again: a retry budget.
 *
 * Whatever is sent again makes more work where there may be too much already. So each stream that begins saves up RETRY_SHARE
 * of one resubmission, and every resubmission spends one, whatever its reason. When nothing is left, those that can wait do:
 * hedges, and streams that a full or failing engine turned away before their first token. Streams of a replica that is lost
 * or leaves go on regardless, and so leave less to the others. RETRY_PER_S more come by time, or streams would wait in a
 * fleet that has become idle. Pure. */
#ifndef SHOAL_SCHED_ROUTING_RETRY_H
#define SHOAL_SCHED_ROUTING_RETRY_H

#include <stdbool.h>
#include <stdint.h>

enum { RETRY_BURST = 100 /* what is saved up, at most */, RETRY_PER_S = 10 };

#define RETRY_SHARE 0.1

/* One model's; zeroed, it has its whole burst. */
struct retry {
    double spent; /* of the burst */
    uint64_t at_us;
};

void retry_count(struct retry *retry); /* a stream goes to its first replica */
void retry_spend(struct retry *retry, uint64_t now_us);
bool retry_may(const struct retry *retry, uint64_t now_us);

#endif
