/* sched/engine/draft_cost: how much longer a step of decodes takes for each draft that it verifies, learned from the steps' times.
 *
 * Costs are shares of the same step without drafts. They are not linear: the first drafts use arithmetic that was waiting for
 * memory anyway. So the curve has a slope for each of several ranges of drafts, and there is a curve for each power of two of
 * streams. A Kalman filter fits the slopes to the ratios of consecutive steps, which the context's length and other load on
 * the machine hardly change. A slope sinks slowly unless measurements hold it up, so drafts that were too dear are tried again.
 * Pure. */
#ifndef SHOAL_SCHED_ENGINE_DRAFT_COST_H
#define SHOAL_SCHED_ENGINE_DRAFT_COST_H

#include <stdint.h>

enum { DRAFT_COST_STREAMS_MAX = 64, DRAFT_COST_CURVES = 7, DRAFT_COST_RANGES = 5 };

struct draft_slope {
    double mean, variance; /* 1: a draft takes as long as a stream's token does on average */
};

struct draft_cost {
    struct draft_slope slopes[DRAFT_COST_CURVES][DRAFT_COST_RANGES];
    uint32_t last_streams, last_drafts;
    double last_s;
    double plain_s; /* a recent step without drafts; 0: none was timed */
};

void draft_cost_init(struct draft_cost *cost);
/* The cost of one more draft in a step of 1 to DRAFT_COST_STREAMS_MAX streams that has `drafts` already. */
double draft_cost_next(const struct draft_cost *cost, uint32_t streams, uint32_t drafts);
void draft_cost_observe(struct draft_cost *cost, uint32_t streams, uint32_t drafts, double seconds);

#endif
