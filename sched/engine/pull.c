/* pull: see pull.h. */
#include "sched/engine/pull.h"

#include <math.h>

#include "base/check.h"

static const double LEARN = 0.25;
static const double SURPRISE = 4;              /* times what was expected: more is one bad moment */
static const uint64_t LARGE_ENOUGH = 64 << 10; /* to say something about the rate */
static const uint64_t TRIAL_BYTES = 8 << 20;
static const double GUESSED_BYTES_PER_S = 2e8;
static const double SLOWER_MAX = 4; /* times as long as computing: waiting prompts may want the link, too */

struct pull_link pull_link_unknown(void)
{
    return (struct pull_link){.latency_s = 0.02, .bytes_per_s = GUESSED_BYTES_PER_S, .untried_bytes = TRIAL_BYTES};
}

void pull_link_observe(struct pull_link *link, uint64_t bytes, double wait_s, double flow_s)
{
    if (wait_s >= 0)
        link->latency_s += LEARN * (fmin(wait_s, SURPRISE * link->latency_s) - link->latency_s);
    if (bytes >= LARGE_ENOUGH && flow_s > 0) { /* the harmonic mean: times add up, rates do not */
        const double byte_s = fmin(flow_s / (double)bytes, SURPRISE / link->bytes_per_s);
        const double weight = link->untried_bytes > 0 && bytes >= link->untried_bytes ? 1 : LEARN;
        link->bytes_per_s = 1 / ((1 - weight) / link->bytes_per_s + weight * byte_s);
        link->untried_bytes -= MIN_OF(bytes, link->untried_bytes);
    }
}

double pull_seconds(const struct pull_link *link, uint64_t bytes)
{
    return link->latency_s + (double)bytes / link->bytes_per_s;
}

double pull_patience_s(const struct pull_link *link, uint64_t bytes)
{
    return SURPRISE * (link->latency_s + (double)bytes / fmin(link->bytes_per_s, GUESSED_BYTES_PER_S));
}

bool pull_is_worth(const struct pull_link *link, const struct cost *cost, uint64_t position, uint64_t tokens,
                   uint64_t bytes, bool busy)
{
    double compute_s = cost_predict(cost, tokens, cost_kv_tokens(position, tokens));
    if (busy)
        compute_s -= cost->model.base_s;
    return pull_seconds(link, link->untried_bytes > 0 ? 0 : bytes) < compute_s;
}

bool pull_frees_engine(const struct pull_link *link, const struct cost *cost, uint64_t position, uint64_t tokens,
                       uint64_t bytes, uint64_t queued)
{
    const double compute_s = cost_predict(cost, tokens, cost_kv_tokens(position, tokens)) - cost->model.base_s;
    return pull_seconds(link, bytes) < fmin(compute_s + cost->model.token_s * (double)queued, SLOWER_MAX * compute_s);
}
