/* batch_limit: see batch_limit.h. */
#include "sched/routing/batch_limit.h"

#include <stdbool.h>

#include "base/check.h"

enum { RELATED_US = 120000000, STEP_US_MIN = 30000000, STEP_US_MAX = 1920000000, STEPS = 8 };

uint64_t batch_limit_tokens(const struct batch_limit *limit, uint64_t now_us)
{
    const uint64_t steps = limit->fatal_tokens > 0 ? (now_us - limit->died_us) / limit->step_us : STEPS;
    return steps < STEPS ? 1 + limit->fatal_tokens * (4 + steps) / 8 : 0;
}

void batch_limit_died(struct batch_limit *limit, uint64_t fatal_tokens, uint64_t now_us)
{
    const uint64_t since_us = now_us - limit->died_us;
    if (batch_limit_tokens(limit, now_us) > 0) {
        const bool had_risen = since_us >= limit->step_us;
        limit->step_us = MIN_OF(limit->step_us << had_risen, (uint64_t)STEP_US_MAX);
        limit->fatal_tokens = MIN_OF(limit->fatal_tokens, fatal_tokens);
    } else {
        limit->step_us = STEP_US_MIN;
        limit->fatal_tokens = limit->died_us != 0 && since_us < RELATED_US ? fatal_tokens : 0;
    }
    limit->died_us = now_us;
}
