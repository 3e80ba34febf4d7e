/* paired: whether a candidate is worse than a reference, from the verdicts of both on the same cases.
 *
 * Answers change with any change of arithmetic, so some verdicts flip by chance, in both directions. Only the cases that
 * exactly one side passes say anything: if the sides are equally good, each is a fair coin. The candidate is worse when so
 * many fall against it that chance would do that in at most PAIRED_FALSE_ALARMS of runs (McNemar's exact test, one-sided).
 * Counts only, never text. Pure. */
#ifndef SHOAL_SCHED_RELEASE_PAIRED_H
#define SHOAL_SCHED_RELEASE_PAIRED_H

#include <stdbool.h>
#include <stdint.h>

#define PAIRED_FALSE_ALARMS 0.01
#define PAIRED_POWER        0.8 /* the share of runs that catch a detectable loss */
#define PAIRED_FLIPS        0.1 /* the share of verdicts that are assumed to flip by chance */

struct paired {
    uint32_t both, neither; /* cases that both sides pass, and that neither does */
    uint32_t lost, gained;  /* that only the reference passes, and only the candidate */
    uint32_t musts_failed;  /* cases marked `must` that the candidate fails, whatever the reference does */
};

enum paired_verdict { PAIRED_PASS, PAIRED_MUST_FAILED, PAIRED_WORSE };

void paired_add(struct paired *counts, bool reference_passes, bool candidate_passes, bool must);
uint32_t paired_cases(const struct paired *counts);
/* The chance that equally good sides differ this much or more against the candidate. */
double paired_p_value(const struct paired *counts);
enum paired_verdict paired_verdict(const struct paired *counts);
/* The smallest loss of pass rate, from 0 to 1, that a set of this many cases detects. 0: it is too small to detect any. */
double paired_detectable(uint32_t cases);

#endif
