/* bench/interval.c: see interval.h. */
#include "bench/interval.h"

#include <math.h>

#include "base/check.h"

enum { BLOCKS_MIN = 4 };

/* Student's t at 0.995, by the number of blocks. */
static const double student[INTERVAL_BLOCKS + 1] = {[4] = 5.841, 4.604, 4.032, 3.707, 3.499, 3.355, 3.250};

/* How many independent requests would give the variance that the blocks show; at most as many as there are. */
static double effective_count(const struct interval_counts *counts, double share, double count)
{
    double squares = 0;
    for (size_t i = 0; i < INTERVAL_BLOCKS; i++) {
        squares += pow((double)counts->some[i] - share * (double)counts->all[i], 2);
    }
    const double variance = squares * INTERVAL_BLOCKS / (INTERVAL_BLOCKS - 1) / (count * count);
    return variance > 0 ? fmin(count, share * (1 - share) / variance) : count;
}

struct interval interval_of_share(const struct interval_counts *counts, double risk)
{
    double some = 0;
    double all = 0;
    for (size_t i = 0; i < INTERVAL_BLOCKS; i++) {
        some += (double)counts->some[i];
        all += (double)counts->all[i];
    }
    if (all == 0) {
        return (struct interval){NAN, NAN, NAN};
    }
    const double share = some / all;
    if (some == 0 || some == all) { /* Clopper and Pearson's exact bound */
        const double bound = pow(risk, 1 / all);
        return some == 0 ? (struct interval){0, 0, 1 - bound} : (struct interval){1, bound, 1};
    }
    const double z = risk < 0.01 ? 2.576 : 1.645; /* Wilson's score interval */
    const double n = effective_count(counts, share, all);
    const double centre = share + z * z / (2 * n);
    const double reach = z * sqrt(share * (1 - share) / n + z * z / (4 * n * n));
    return (struct interval){share, (centre - reach) / (1 + z * z / n), (centre + reach) / (1 + z * z / n)};
}

/* The variance of the logarithm of `whole`. Lowers *blocks_min to the number of blocks that have a value. */
static double log_variance(const struct interval_statistic *statistic, size_t *blocks_min)
{
    double squares = 0;
    size_t count = 0;
    for (size_t i = 0; i < INTERVAL_BLOCKS; i++) {
        const double deviation = log(statistic->blocks[i] / statistic->whole);
        if (isfinite(deviation)) {
            squares += deviation * deviation;
            count++;
        }
    }
    *blocks_min = MIN_OF(*blocks_min, count);
    return count > 1 ? squares / (double)(count * (count - 1)) : NAN;
}

struct interval interval_of_ratio(const struct interval_statistic *before, const struct interval_statistic *after,
                                  bool is_paired)
{
    struct interval_statistic ratios = {.whole = before->whole > 0 ? after->whole / before->whole : NAN};
    for (size_t i = 0; i < INTERVAL_BLOCKS; i++) {
        ratios.blocks[i] = after->blocks[i] / before->blocks[i];
    }
    size_t blocks = INTERVAL_BLOCKS;
    const double variance =
        is_paired ? log_variance(&ratios, &blocks) : log_variance(before, &blocks) + log_variance(after, &blocks);
    const double factor = blocks >= BLOCKS_MIN ? exp(student[blocks] * sqrt(variance)) : NAN;
    return (struct interval){ratios.whole, ratios.whole / factor, ratios.whole * factor};
}

uint64_t interval_requests_for(double share)
{
    CHECK(share > 0 && share < 1);
    return (uint64_t)ceil(log(0.05) / log(share));
}
