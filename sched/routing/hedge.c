/* hedge: see hedge.h. */
#include "sched/routing/hedge.h"

#include "base/check.h"

double hedge_busy(uint64_t queued_tokens, uint64_t used, uint64_t total)
{
    return queued_tokens > 0 ? 1 : (double)used / (double)MAX_OF(total, (uint64_t)1);
}

void hedge_count(struct hedge *hedge)
{
    hedge->saved = MIN_OF(hedge->saved + HEDGE_SHARE, (double)HEDGE_BURST);
}

bool hedge_is_due(double waited_s, double predicted_s)
{
    return waited_s >= MAX_OF(HEDGE_TIMES * predicted_s, HEDGE_LEAST_S);
}

bool hedge_may(const struct hedge *hedge, double busy)
{
    return hedge->saved >= 1 && busy <= HEDGE_BUSY;
}

void hedge_spend(struct hedge *hedge)
{
    CHECK(hedge->saved >= 1);
    hedge->saved--;
}
