/* Generated loads, judged by harm.h.
 *
 *   test_waiting_seeds FIRST LAST   plays those seeds, and fails if any breaks a rule
 *   test_waiting_seeds SEED         also shrinks the load, for each rule that it breaks
 *   test_waiting_seeds              plays the first seeds, and fails if more of them break a rule than are known to */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "tests/unit/waiting/harm.h"

enum { QUICK_SEEDS = 30 };

/* The aim is none. Lower these with each mend. */
static const unsigned known_breaks[HARM_RULES] = {0, 4, 0};

static void shrink(const struct load *load, enum harm_rule rule)
{
    const struct load smallest = harm_shrink(*load, rule);
    const struct harm harm = harm_judge(&smallest);
    printf("Shrunk, it breaks rule %u by %.2f:\n", rule + 1, harm.factors[rule]);
    harm_print(&smallest, &harm);
}

/* Counts the rules that the seed breaks. */
static void play(uint64_t seed, bool shrinks, unsigned breaks[HARM_RULES])
{
    const struct load load = load_draw(seed);
    const struct harm harm = harm_judge(&load);
    printf("seed %" PRIu64 ": factors %.3f %.3f %.3f (%s %s)\n", seed, harm.factors[HARM_WASTE],
           harm.factors[HARM_WORSE], harm.factors[HARM_BILL], harm.who, harm.what);
    harm_print(&load, &harm);
    for (enum harm_rule rule = 0; rule < HARM_RULES; rule++) {
        breaks[rule] += harm.factors[rule] > 1;
        if (shrinks && harm.factors[rule] > 1) {
            shrink(&load, rule);
        }
    }
    (void)fflush(stdout);
}

int main(int count, char **words)
{
    const uint64_t first = count > 1 ? strtoull(words[1], NULL, 10) : 1;
    const uint64_t last = count > 1 ? strtoull(words[count - 1], NULL, 10) : QUICK_SEEDS;
    unsigned breaks[HARM_RULES] = {0};
    bool holds = true;
    (void)setenv("CMOCKA_TEST_ABORT", "1", 1); /* or a failed assertion prints nothing */
    for (uint64_t seed = first; seed <= last; seed++) {
        play(seed, count == 2, breaks);
    }
    for (enum harm_rule rule = 0; rule < HARM_RULES; rule++) {
        printf("Rule %u: %u of %" PRIu64 " seeds break it.\n", rule + 1, breaks[rule], last + 1 - first);
        holds &= breaks[rule] <= (count > 1 ? 0 : known_breaks[rule]);
    }
    return !holds;
}
