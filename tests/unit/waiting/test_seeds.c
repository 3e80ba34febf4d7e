/* Generated loads, judged by the three means of docs/internals/waiting.md.
 *
 *   test_waiting_seeds                       plays the fixed seeds, and fails if a mean is worse than the recorded one
 *   test_waiting_seeds FIRST LAST [TIMING]   prints the figures of those seeds, and their means
 *
 * A load is chaotic: a few milliseconds can change a p90 by half. Another TIMING shows how much of a difference is chance. With --floor
 * before the seeds, the bare servers are judged against themselves. A raised bill is never chance, and always fails. */
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/unit/waiting/harm.h"

enum { FIXED_SEEDS = 30 };

struct means {
    double waste, regret, time;
};

/* Of the fixed seeds. Record them again for each release, and whenever they get better. */
static const struct means recorded = {.waste = 0.0081, .regret = 0.0099, .time = 0.75};
/* By which they differ between timings. */
static const struct means noise = {.waste = 0.004, .regret = 0.004, .time = 0.02};

static bool is_as_recorded(const struct means *means)
{
    printf("Recorded: waste %.2f %%, regret %.2f %%, time %.3f\n", 100 * recorded.waste, 100 * recorded.regret,
           recorded.time);
    return means->waste <= recorded.waste + noise.waste && means->regret <= recorded.regret + noise.regret &&
           means->time <= recorded.time + noise.time;
}

int main(int count, char **words)
{
    const bool is_floor = count > 1 && strcmp(words[1], "--floor") == 0;
    char **numbers = words + 1 + is_floor;
    const int numbers_count = count - 1 - is_floor;
    const uint64_t first = numbers_count > 1 ? strtoull(numbers[0], NULL, 10) : 1;
    const uint64_t last = numbers_count > 1 ? strtoull(numbers[1], NULL, 10) : FIXED_SEEDS;
    const double seeds = (double)(last + 1 - first);
    struct means means = {0};
    double log_time = 0;
    unsigned timed = 0;
    unsigned overbilled = 0;
    (void)setenv("CMOCKA_TEST_ABORT", "1", 1); /* or a failed assertion prints nothing */
    for (uint64_t seed = first; seed <= last; seed++) {
        struct load load = load_draw(seed);
        load.is_floor = is_floor;
        load.timing = numbers_count > 2 ? (unsigned)strtoul(numbers[2], NULL, 10) : 0;
        const struct harm harm = harm_judge(&load);
        printf("seed %" PRIu64 ": waste %.2f %%, regret %.2f %%, time %.3f, bill %.3f\n", seed, 100 * harm.waste,
               100 * harm.regret, exp(harm.log_time), harm.factors[HARM_BILL]);
        harm_print(&load, &harm);
        (void)fflush(stdout);
        means.waste += harm.waste / seeds;
        means.regret += harm.regret / seeds;
        overbilled += harm.factors[HARM_BILL] > 1;
        if (!isnan(harm.log_time)) {
            log_time += harm.log_time;
            means.time = exp(log_time / ++timed);
        }
    }
    printf("Means: waste %.2f %%, regret %.2f %%, time %.3f; %u seeds raise a bill\n", 100 * means.waste,
           100 * means.regret, means.time, overbilled);
    return overbilled > 0 || (count == 1 && !is_as_recorded(&means));
}
