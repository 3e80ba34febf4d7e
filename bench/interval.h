/* bench/interval: confidence intervals for measurements whose neighbours in time are alike.
 *
 * A slow request is followed by slow ones, so a thousand requests tell less than a thousand independent draws would. Blocks
 * of time are nearly independent, and the spread between them gives the error (batch means and sectioning: Asmussen and
 * Glynn, Stochastic Simulation, chapters III and IV). Pure. */
#ifndef SHOAL_BENCH_INTERVAL_H
#define SHOAL_BENCH_INTERVAL_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum { INTERVAL_BLOCKS = 10 };

/* NAN: too little is known. */
struct interval {
    double value, low, high;
};

/* A positive statistic of a whole run, and the same of each block; NAN or 0 where a block has none. */
struct interval_statistic {
    double whole, blocks[INTERVAL_BLOCKS];
};

/* How many of each block's requests had some property. */
struct interval_counts {
    uint64_t some[INTERVAL_BLOCKS], all[INTERVAL_BLOCKS];
};

/* The share of such requests. Each bound alone is wrong with probability `risk`, which is 0.05 or 0.005. */
struct interval interval_of_share(const struct interval_counts *counts, double risk);
/* after / before, with 99 % confidence. Paired blocks had the same requests, so what differs between blocks cancels. */
struct interval interval_of_ratio(const struct interval_statistic *before, const struct interval_statistic *after,
                                  bool is_paired);
/* So many requests without a miss show `share` with 95 % confidence: 299 for 0.99. */
uint64_t interval_requests_for(double share);

#endif
