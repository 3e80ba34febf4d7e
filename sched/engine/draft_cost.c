/* draft_cost: see draft_cost.h. */
#include "sched/engine/draft_cost.h"

#include <math.h>
#include <stdbool.h>

#include "base/check.h"

#define PRIOR_SHARE  0.2  /* of a step of one token, what each further token adds */
#define VARIANCE_MAX 0.01 /* of a slope; also before its first measurement */
#define DRIFT        4e-5 /* what a step adds to that variance */
#define NOISE        0.01 /* variance of the logarithm of two steps' ratio */
#define ERROR_MAX    0.3  /* beyond it, a step was disturbed */
#define SLOPE_MIN    0.01
#define FADING       (1 - 1.0 / 512) /* of a slope in each step */

static const uint32_t range_begins[DRAFT_COST_RANGES + 1] = {0, 1, 3, 7, 15, UINT32_MAX};

static unsigned curve_of(uint32_t streams)
{
    CHECK(streams >= 1 && streams <= DRAFT_COST_STREAMS_MAX);
    return 31U - (unsigned)__builtin_clz(streams);
}

static double drafts_within(unsigned range, uint32_t drafts)
{
    return MIN_OF(drafts, range_begins[range + 1]) - MIN_OF(drafts, range_begins[range]);
}

void draft_cost_init(struct draft_cost *cost)
{
    *cost = (struct draft_cost){0};
    for (unsigned curve = 0; curve < DRAFT_COST_CURVES; curve++) {
        const double streams = 1U << curve, mean = PRIOR_SHARE * streams / (1 + PRIOR_SHARE * (streams - 1));
        for (unsigned range = 0; range < DRAFT_COST_RANGES; range++)
            cost->slopes[curve][range] = (struct draft_slope){.mean = mean, .variance = VARIANCE_MAX};
    }
}

double draft_cost_next(const struct draft_cost *cost, uint32_t streams, uint32_t drafts)
{
    unsigned range = 0;
    while (drafts >= range_begins[range + 1])
        range++;
    return cost->slopes[curve_of(streams)][range].mean / streams;
}

/* A step's time over that of the same step without drafts. */
static double factor_of(const struct draft_slope *slopes, uint32_t streams, uint32_t drafts)
{
    double factor = 1;
    for (unsigned range = 0; range < DRAFT_COST_RANGES; range++)
        factor += slopes[range].mean * drafts_within(range, drafts) / streams;
    return factor;
}

/* Two steps of the same streams, with `before` and `after` drafts: the second took `ratio` times as long. */
static void compare(struct draft_slope *slopes, uint32_t streams, uint32_t before, uint32_t after, double ratio)
{
    const double first = factor_of(slopes, streams, before), second = factor_of(slopes, streams, after);
    const double error = fmax(-ERROR_MAX, fmin(log(ratio * first / second), ERROR_MAX));
    double gradients[DRAFT_COST_RANGES], total = NOISE;
    for (unsigned range = 0; range < DRAFT_COST_RANGES; range++) {
        gradients[range] = (drafts_within(range, after) / second - drafts_within(range, before) / first) / streams;
        total += gradients[range] * gradients[range] * slopes[range].variance;
    }
    for (unsigned range = 0; range < DRAFT_COST_RANGES; range++) {
        struct draft_slope *slope = &slopes[range];
        const double gain = slope->variance * gradients[range] / total;
        slope->mean = fmax(SLOPE_MIN, fmin(slope->mean + gain * error, 1));
        slope->variance *= 1 - gain * gradients[range];
    }
}

void draft_cost_observe(struct draft_cost *cost, uint32_t streams, uint32_t drafts, double seconds)
{
    if (!(seconds > 0))
        return;
    struct draft_slope *slopes = cost->slopes[curve_of(streams)];
    for (unsigned range = 0; range < DRAFT_COST_RANGES; range++) {
        slopes[range].mean = fmax(slopes[range].mean * FADING, SLOPE_MIN);
        slopes[range].variance = fmin(slopes[range].variance + DRIFT, VARIANCE_MAX);
    }
    const bool goes_on = streams == cost->last_streams;
    if (goes_on)
        compare(slopes, streams, cost->last_drafts, drafts, seconds / cost->last_s);
    const double plain_s = seconds / factor_of(slopes, streams, drafts);
    cost->plain_s = goes_on ? cost->plain_s + (fmin(plain_s, 2 * cost->plain_s) - cost->plain_s) / 8 : plain_s;
    cost->last_streams = streams;
    cost->last_drafts = drafts;
    cost->last_s = seconds;
}
