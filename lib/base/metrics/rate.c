/* rate: see rate.h. */
#include "base/metrics/rate.h"

enum { RATE_US = 1000000 };

double rate_per_s(struct rate *rate, uint64_t now_us)
{
    const uint64_t passed_us = now_us - rate->begin_us;
    if (rate->begin_us == 0 || now_us < rate->begin_us) {
        rate->begin_us = now_us;
    } else if (passed_us >= RATE_US) {
        rate->per_s = (double)rate->count * RATE_US / (double)passed_us;
        rate->count = 0;
        rate->begin_us = now_us;
    }
    return rate->per_s;
}
