/* sched/engine/pull: whether a prefix is fetched from another replica or computed here: what the link has shown, against the
 * step-time model.
 *
 * A pull of n bytes takes latency + n / rate; both are learnt from the pulls that ended well, a quarter of each new
 * one, and of a surprisingly slow one no more than four times what was expected: who is thought to be slow is not asked
 * again, and could not show that it was one bad moment. Computing takes what sched/cost predicts for these tokens as a
 * step of their own, less the step's base when others are computing anyway. Pure. */
#ifndef SHOAL_SCHED_ENGINE_PULL_H
#define SHOAL_SCHED_ENGINE_PULL_H

#include <stdbool.h>
#include <stdint.h>

#include "sched/cost.h"

struct pull_link {
    double latency_s; /* from the question to the first byte */
    double bytes_per_s;
};

/* Before the first pull: a step of the holder's, and 200 MB/s. */
struct pull_link pull_link_unknown(void);
/* A pull of that many bytes took `wait_s` until its first byte could flow, and then `flow_s`. */
void pull_link_observe(struct pull_link *link, uint64_t bytes, double wait_s, double flow_s);
double pull_seconds(const struct pull_link *link, uint64_t bytes);
/* Fetching `tokens` from position on is the faster way. */
bool pull_is_worth(const struct pull_link *link, const struct cost *cost, uint64_t position, uint64_t tokens,
                   uint64_t bytes, bool busy);

#endif
