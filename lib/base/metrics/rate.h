/* rate: how many of something there were per second, over the last second. Pure: the caller has the clock. */
#ifndef SHOAL_BASE_METRICS_RATE_H
#define SHOAL_BASE_METRICS_RATE_H

#include <stdint.h>

struct rate {
    uint64_t count;    /* add to it; of this second so far */
    uint64_t begin_us; /* of this second */
    double per_s;      /* of the last one */
};

/* To be asked a few times a second: an answer covers the time since the last one that was a second ago. */
double rate_per_s(struct rate *rate, uint64_t now_us);

#endif
