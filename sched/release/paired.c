/* paired: see paired.h. A binomial term comes from logarithms, so that large sets do not overflow. */
#include "sched/release/paired.h"

#include <math.h>

#include "base/check.h"

void paired_add(struct paired *counts, bool reference_passes, bool candidate_passes, bool must)
{
    counts->both += reference_passes && candidate_passes;
    counts->neither += !reference_passes && !candidate_passes;
    counts->lost += reference_passes && !candidate_passes;
    counts->gained += !reference_passes && candidate_passes;
    counts->musts_failed += must && !candidate_passes;
}

uint32_t paired_cases(const struct paired *counts)
{
    return counts->both + counts->neither + counts->lost + counts->gained;
}

static double log_factorial(double n)
{
    int sign = 0;
    return lgamma_r(n + 1, &sign);
}

/* The chance of exactly k successes in n trials, for 0 < p < 1. */
static double binomial(uint32_t k, uint32_t n, double p)
{
    return exp(log_factorial(n) - log_factorial(k) - log_factorial(n - k) + k * log(p) + (n - k) * log1p(-p));
}

/* Beyond this distance from its mean, a binomial distribution has less than 1e-15 of its mass (Hoeffding). */
static uint32_t reach(uint32_t n)
{
    return (uint32_t)ceil(4.2 * sqrt(n));
}

/* The chance of k or more. */
static double tail(uint32_t k, uint32_t n, double p)
{
    const uint32_t mean = (uint32_t)(n * p);
    if (k == 0 || k + reach(n) < mean) {
        return 1;
    }
    const uint32_t last = MIN_OF(n, MAX_OF(k, mean) + reach(n));
    double sum = 0, term = k <= n ? binomial(k, n, p) : 0;
    for (uint32_t i = k; i <= last; i++) {
        sum += term;
        term *= (n - i) * p / ((i + 1) * (1 - p));
    }
    return fmin(sum, 1);
}

double paired_p_value(const struct paired *counts)
{
    return tail(counts->lost, counts->lost + counts->gained, 0.5);
}

enum paired_verdict paired_verdict(const struct paired *counts)
{
    if (counts->musts_failed > 0) {
        return PAIRED_MUST_FAILED;
    }
    return paired_p_value(counts) <= PAIRED_FALSE_ALARMS ? PAIRED_WORSE : PAIRED_PASS;
}

/* The share of runs that say PAIRED_WORSE when the candidate's pass rate is lower by `loss`. */
static double power(uint32_t cases, double loss)
{
    const double changes = PAIRED_FLIPS + loss, against = (PAIRED_FLIPS / 2 + loss) / changes;
    double sum = 0;
    uint32_t needed = 0; /* lost cases, of `changed`; it never falls as `changed` grows */
    const uint32_t mean = (uint32_t)(cases * changes), last = MIN_OF(cases, mean + reach(cases));
    for (uint32_t changed = mean - MIN_OF(mean, reach(cases)); changed <= last; changed++) {
        const double weight = binomial(changed, cases, changes);
        if (weight < 1e-6) {
            continue;
        }
        needed = MAX_OF(needed, changed / 2);
        while (tail(needed, changed, 0.5) > PAIRED_FALSE_ALARMS) {
            needed++;
        }
        sum += weight * tail(needed, changed, against);
    }
    return sum;
}

double paired_detectable(uint32_t cases)
{
    double low = 0, high = 0.999 - PAIRED_FLIPS;
    if (power(cases, high) < PAIRED_POWER) {
        return 0;
    }
    while (high - low > 0.0005) {
        const double middle = (low + high) / 2;
        *(power(cases, middle) < PAIRED_POWER ? &low : &high) = middle;
    }
    return high;
}
