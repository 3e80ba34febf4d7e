/* sched/release/speed_test: what the same work costs under a new version of a model, relative to the old one.
 *
 * Latency can't tell, since a canary has another load. So each replica reports the work that it has done and the time that this took.
 * A least-squares fit over blocks of about a second gives each version's price for each term of sched/rating. That makes two ratios:
 *
 *   the new version's time, over that of the same work at the old prices
 *   the old version's work at the new prices, over its time
 *
 * Prices that were fitted to small batches say little about large ones, and the fit's variance shows that. A ratio counts unless it is
 * far less certain than the other. The interval covers all that count, with three standard errors, and with a margin for the difference
 * between equal hosts. Pure. */
#ifndef SHOAL_SCHED_RELEASE_SPEED_TEST_H
#define SHOAL_SCHED_RELEASE_SPEED_TEST_H

#include <stdbool.h>

#include "sched/rating.h"
#include "sched/release/sequential_test.h"

enum { SPEED_COLUMNS = RATING_TERMS + 1 /* the last has the time */ };

/* Fading sums over blocks. Zeros: there are none. */
struct speed_sums {
    double blocks;
    double totals[SPEED_COLUMNS];
    double products[SPEED_COLUMNS][SPEED_COLUMNS]; /* each over its block's time */
};

/* Of one replica. Zeroed at first. */
struct speed_watch {
    double last[SPEED_COLUMNS]; /* of its record, where the next block begins */
    struct speed_sums sums;
};

/* Takes the replica's rating_record as it is now. */
void speed_watch_see(struct speed_watch *watch, const struct rating_work *work, double seconds);
void speed_sums_add(struct speed_sums *sum, const struct speed_sums *more);

struct speed_finding {
    double cost, low, high; /* 0: the work so far does not tell */
    bool is_settled;        /* more of it would hardly narrow the interval */
};

/* `gpus` is the ratio of the GPUs of a new replica to those of an old one. */
struct speed_finding speed_test_find(const struct speed_sums sums[SIDE_COUNT], double gpus);
/* An interval on one side of the limit decides at once, and otherwise the estimate of a settled finding. But an estimate is never
 * WORSE while its interval includes 1: on hosts whose speed varies, an equal replica with less load can look dearer. */
enum sequential_result speed_test_judge(const struct speed_finding *finding, double cost_max);

#endif
