/* sched/slowdown: how much longer a replica takes for its work than it used to. Slower hardware has a slowdown of 1 like any other.
 *
 * Samples with prompts and those without are judged apart, since either may slow down alone. Each kind has the median of its last
 * groups of samples, and the worse one counts. The usual prices are the rating's means over minutes of work. They follow a replica that
 * has slowed down only within about an hour. Pure; zeroed at first. */
#ifndef SHOAL_SCHED_SLOWDOWN_H
#define SHOAL_SCHED_SLOWDOWN_H

#include <stdbool.h>

enum { SLOWDOWN_TERMS = 5 /* as in sched/rating */, SLOWDOWN_GROUPS = 5 };

struct slowdown {
    double prices_s[SLOWDOWN_TERMS];
    struct slowdown_kind {
        double measured_s;
        double log_work[SLOWDOWN_TERMS];   /* of a usual step, plus 1 */
        double steps, seconds, expected_s; /* of the open group */
        double ratios[SLOWDOWN_GROUPS];
        unsigned next;
        double age_s; /* of its last group, in the other kind's time */
    } kinds[2];
};

/* `prices_s` is the rating as it is now. */
void slowdown_observe(struct slowdown *slowdown, const double work[SLOWDOWN_TERMS], double seconds,
                      const double prices_s[SLOWDOWN_TERMS]);
double slowdown_factor(const struct slowdown *slowdown); /* 0: its past is too short */
/* How much more its usual work costs at those prices than at the usual ones. */
double slowdown_of_prices(const struct slowdown *slowdown, const double prices_s[SLOWDOWN_TERMS]);

#endif
