/* retry: see retry.h. */
#include "sched/routing/retry.h"

#include "base/check.h"

static double spent_at(const struct retry *retry, uint64_t now_us)
{
    return MAX_OF(retry->spent - RETRY_PER_S * (double)(now_us - retry->at_us) / 1e6, 0.0);
}

void retry_count(struct retry *retry)
{
    retry->spent = MAX_OF(retry->spent - RETRY_SHARE, 0.0);
}

void retry_spend(struct retry *retry, uint64_t now_us)
{
    *retry = (struct retry){.spent = MIN_OF(spent_at(retry, now_us) + 1, (double)RETRY_BURST), .at_us = now_us};
}

bool retry_may(const struct retry *retry, uint64_t now_us)
{
    return spent_at(retry, now_us) + 1 <= RETRY_BURST;
}
