/* sched/engine/pull: whether a prefix is fetched from another replica or computed here: what the link has shown, against the
 * step-time model.
 *
 * A pull of n bytes takes latency + n / rate; both are learnt from the pulls that ended well, a quarter of each new
 * one, and of a surprisingly slow one no more than four times what was expected: who is thought to be slow is not asked
 * again, and could not show that it was one bad moment. Computing takes what sched/cost predicts for these tokens as a
 * step of their own, less the step's base when others are computing anyway.
 *
 * An untried link counts as fast enough, or an engine that computes faster than the guess would never measure it. Its first
 * large pull replaces the guess. Pure. */
#ifndef SHOAL_SCHED_ENGINE_PULL_H
#define SHOAL_SCHED_ENGINE_PULL_H

#include <stdbool.h>
#include <stdint.h>

#include "sched/cost.h"

struct pull_link {
    double latency_s; /* from the question to the first byte */
    double bytes_per_s;
    uint64_t untried_bytes; /* that have to come before the rate counts as measured */
    uint32_t blocks_max;    /* of a chain that the other end can be asked for; 0: any number */
};

/* Before the first pull: a step of the holder's, and 200 MB/s. */
struct pull_link pull_link_unknown(void);
/* A pull of that many bytes took `wait_s` until its first byte could flow, and then `flow_s`. */
void pull_link_observe(struct pull_link *link, uint64_t bytes, double wait_s, double flow_s);
double pull_seconds(const struct pull_link *link, uint64_t bytes);
/* After which a pull is given up. It counts on no more than the guessed rate, since other pulls may share the link. */
double pull_patience_s(const struct pull_link *link, uint64_t bytes);
/* Fetching `tokens` from position on is the faster way. */
bool pull_is_worth(const struct pull_link *link, const struct cost *cost, uint64_t position, uint64_t tokens,
                   uint64_t bytes, bool busy);
/* It is slower, but not by more than the engine needs for the `queued` tokens of other prompts, which it computes meanwhile. */
bool pull_frees_engine(const struct pull_link *link, const struct cost *cost, uint64_t position, uint64_t tokens,
                       uint64_t bytes, uint64_t queued);

#endif
