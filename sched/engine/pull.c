/* pull: see pull.h. */
#include "sched/engine/pull.h"

#include <math.h>

static const double LEARN = 0.25;
static const double SURPRISE = 4;              /* times what was expected: more is one bad moment */
static const uint64_t LARGE_ENOUGH = 64 << 10; /* to say something about the rate */

struct pull_link pull_link_unknown(void)
{
    return (struct pull_link){.latency_s = 0.02, .bytes_per_s = 2e8};
}

void pull_link_observe(struct pull_link *link, uint64_t bytes, double wait_s, double flow_s)
{
    if (wait_s >= 0)
        link->latency_s += LEARN * (fmin(wait_s, SURPRISE * link->latency_s) - link->latency_s);
    if (bytes >= LARGE_ENOUGH && flow_s > 0) { /* the harmonic mean: times add up, rates do not */
        const double byte_s = fmin(flow_s / (double)bytes, SURPRISE / link->bytes_per_s);
        link->bytes_per_s = 1 / ((1 - LEARN) / link->bytes_per_s + LEARN * byte_s);
    }
}

double pull_seconds(const struct pull_link *link, uint64_t bytes)
{
    return link->latency_s + (double)bytes / link->bytes_per_s;
}

bool pull_is_worth(const struct pull_link *link, const struct cost *cost, uint64_t position, uint64_t tokens,
                   uint64_t bytes, bool busy)
{
    double compute_s = cost_predict(cost, tokens, cost_kv_tokens(position, tokens));
    if (busy)
        compute_s -= cost->model.base_s;
    return pull_seconds(link, bytes) < compute_s;
}
