/* Generated loads, judged by harm.h.
 *
 *   test_waiting_seeds FIRST LAST   plays those seeds, and fails if any breaks a rule
 *   test_waiting_seeds SEED         if it breaks a rule, also plays it with other timings, and shrinks the load
 *   test_waiting_seeds              plays the first seeds, and fails if more of them break a rule than are known to
 *
 * A load is chaotic: a few milliseconds can change a p90 by half. With --floor before the seeds, the bare servers are judged
 * against themselves, which shows how many seeds break a rule by chance. */
#include <inttypes.h>
#include <math.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/unit/waiting/harm.h"

enum { QUICK_SEEDS = 30, TIMINGS = 5 };

/* The aim is none. Lower these with each mend. */
static const unsigned known_breaks[HARM_RULES] = {0, 3, 0};

static void shrink(const struct load *load, enum harm_rule rule)
{
    const struct load smallest = harm_shrink(*load, rule);
    const struct harm harm = harm_judge(&smallest);
    printf("Shrunk, it breaks rule %u by %.2f:\n", rule + 1, harm.factors[rule]);
    harm_print(&smallest, &harm);
}

static int compare_worst(const void *left, const void *right)
{
    const double *one = ((const struct harm *)left)->factors;
    const double *another = ((const struct harm *)right)->factors;
    return array_compare_double(&(double){fmax(one[HARM_WASTE], one[HARM_WORSE])},
                                &(double){fmax(another[HARM_WASTE], another[HARM_WORSE])});
}

static void report(const char *name, const struct load *load, const struct harm *harm, unsigned breaks[HARM_RULES])
{
    printf("%s %" PRIu64 ": factors %.3f %.3f %.3f (%s %s)\n", name, load->fleet.seed, harm->factors[HARM_WASTE],
           harm->factors[HARM_WORSE], harm->factors[HARM_BILL], harm->who, harm->what);
    harm_print(load, harm);
    for (enum harm_rule rule = 0; rule < HARM_RULES; rule++) {
        breaks[rule] += harm->factors[rule] > 1;
    }
    (void)fflush(stdout);
}

/* The median of the first play and of those with other timings. A raised bill is never chance, so the worst one counts. */
static struct harm play_again(struct load load, const struct harm *first)
{
    struct harm plays[TIMINGS] = {*first};
    double bill = first->factors[HARM_BILL];
    for (load.timing = 1; load.timing < TIMINGS; load.timing++) {
        plays[load.timing] = harm_judge(&load);
        bill = fmax(bill, plays[load.timing].factors[HARM_BILL]);
    }
    qsort(plays, TIMINGS, sizeof(*plays), compare_worst);
    plays[TIMINGS / 2].factors[HARM_BILL] = bill;
    return plays[TIMINGS / 2];
}

int main(int count, char **words)
{
    const bool is_floor = count > 1 && strcmp(words[1], "--floor") == 0;
    const int numbers = count - 1 - is_floor;
    const uint64_t first = numbers > 0 ? strtoull(words[count - numbers], NULL, 10) : 1;
    const uint64_t last = numbers > 0 ? strtoull(words[count - 1], NULL, 10) : QUICK_SEEDS;
    unsigned breaks[HARM_RULES] = {0};
    unsigned by_shares = 0;
    bool holds = true;
    (void)setenv("CMOCKA_TEST_ABORT", "1", 1); /* or a failed assertion prints nothing */
    for (uint64_t seed = first; seed <= last; seed++) {
        struct load load = load_draw(seed);
        load.is_floor = is_floor;
        const struct harm harm = harm_judge(&load);
        report("seed", &load, &harm, breaks);
        if (harm_is_by_shares(load, &harm)) {
            printf("  The shares cause this: with one key for each tier, rule 2 holds.\n");
            by_shares++;
        }
        if (numbers == 1 && fmax(harm.factors[HARM_WASTE], harm.factors[HARM_WORSE]) > 1) {
            const struct harm median = play_again(load, &harm);
            report("median of seed", &load, &median, (unsigned[HARM_RULES]){0});
        }
        for (enum harm_rule rule = 0; rule < HARM_RULES && numbers == 1; rule++) {
            if (harm.factors[rule] > 1) {
                shrink(&load, rule);
            }
        }
    }
    for (enum harm_rule rule = 0; rule < HARM_RULES; rule++) {
        printf("Rule %u: %u of %" PRIu64 " seeds break it.\n", rule + 1, breaks[rule], last + 1 - first);
        holds &= breaks[rule] <= (numbers > 0 ? 0 : known_breaks[rule]);
    }
    printf("Of those that break rule 2, the shares cause %u.\n", by_shares);
    return !holds;
}
