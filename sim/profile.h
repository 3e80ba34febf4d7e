/* sim/profile: the statistics of a workload, gathered one request at a time in constant memory. A zeroed profile is
 * empty, and every figure of an empty one is 0. Pure. */
#ifndef SHOAL_SIM_PROFILE_H
#define SHOAL_SIM_PROFILE_H

#include <stdint.h>

#include "sim/workload.h"

enum { PROFILE_BINS = 128 * 19 }; /* 128 to each doubling, up to TRACE_TOKENS_MAX */

struct profile_lengths {
    uint64_t count, sum;
    uint32_t most;
    uint64_t counts[PROFILE_BINS], sums[PROFILE_BINS];
};

struct profile {
    uint64_t requests, shared_tokens;
    double span_s; /* from the first request to the last */
    struct profile_lengths prompts, answers;
    /* Private: */
    double first_s, gap_squares;
    uint64_t minute, minute_requests, minute_requests_max;
};

void profile_add(struct profile *profile, const struct workload_request *request);

double profile_rate(const struct profile *profile);      /* requests a second */
double profile_peak_rate(const struct profile *profile); /* in the busiest minute */
double profile_cv(const struct profile *profile);        /* the gaps' standard deviation over their mean */
double profile_shared(const struct profile *profile);    /* the share of prompt tokens that a prefix cache could have */

void profile_count(struct profile_lengths *lengths, uint32_t value); /* up to TRACE_TOKENS_MAX */
double profile_mean(const struct profile_lengths *lengths);
double profile_quantile(const struct profile_lengths *lengths, double quantile); /* to within 1 % */

#endif
