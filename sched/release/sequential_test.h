/* sched/release/sequential_test: a sequential test of whether a candidate (a new version, or one of several models) answers worse than the
 * others that share its traffic.
 *
 * Each request goes to the candidate with a known chance s. If all are equally good, each bad event falls on the candidate
 * with that chance, whatever the base rate, the time of day or a shared outage. With a events on the candidate and b on the
 * others, "the candidate is r times as bad" explains that better than "no difference" by
 *
 *     L(r) = r^a / (s·r + 1 − s)^(a + b)
 *
 * and the factors of different shares multiply. Among equals L is a martingale, so it ever reaches x with a chance of at most
 * 1/x, however often one looks (Ville, 1939).
 *
 *   WORSE   for some signal the mean of L over r = 1.5, 2.5, 4, 8 reaches SIGNAL_COUNT / SEQUENTIAL_FALSE_ALARMS; and a tenth
 *           of that with the share of the requests that were counted in place of s, in case one side has shed some
 *   GOOD    for every signal L(2) ≤ 1/40, or the candidate's rate is shown to be under 1 %; 408 clean requests do that
 *
 * Requests must be drawn independently. The turns of a chat are not, so the caller counts a chat once for each signal. Only
 * the candidate's own rate is of all turns, so that a few agents can pass a step. Pure. */
#ifndef SHOAL_SCHED_RELEASE_SEQUENTIAL_TEST_H
#define SHOAL_SCHED_RELEASE_SEQUENTIAL_TEST_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The numbers are part of the protocol and of the log. */
enum quality_signal {
    SIGNAL_ERROR,
    SIGNAL_LENGTH,
    SIGNAL_LOOP,
    SIGNAL_EMPTY,
    SIGNAL_INVALID_CALL,
    SIGNAL_INVALID_JSON,
    SIGNAL_FEEDBACK,
    SIGNAL_COUNT
};

enum sequential_side { SIDE_OTHERS, SIDE_CANDIDATE, SIDE_COUNT };
enum sequential_result { SEQUENTIAL_UNDECIDED, SEQUENTIAL_GOOD, SEQUENTIAL_WORSE };
enum { SEQUENTIAL_RATIOS = 5, SEQUENTIAL_SHARE_ALL = 1000000 /* shares are in parts per million */ };

#define SEQUENTIAL_FALSE_ALARMS 0.01 /* the chance that an equal candidate is ever found WORSE, over all signals */

/* Zeroed at first. */
struct sequential_test {
    uint64_t requests[SIDE_COUNT];
    uint64_t events[SIGNAL_COUNT][SIDE_COUNT];
    double log_ratios[SIGNAL_COUNT][SEQUENTIAL_RATIOS]; /* log L(r) */
    /* What the counts above leave out, since its chat has been counted: */
    uint64_t more_requests[SIDE_COUNT];
    uint64_t more_events[SIGNAL_COUNT][SIDE_COUNT];
};

/* What a result rests on. */
struct sequential_finding {
    enum sequential_result result;
    enum quality_signal signal; /* WORSE: the one with the most evidence; UNDECIDED: the one furthest from GOOD */
    uint64_t events[SIDE_COUNT], requests[SIDE_COUNT];
};

void sequential_count_requests(struct sequential_test *test, enum sequential_side side, uint64_t count);
/* Bad events of requests that had the chance `share_ppm` of going to the candidate. */
void sequential_count_events(struct sequential_test *test, enum sequential_side side, uint32_t share_ppm,
                             enum quality_signal signal, uint64_t count);

/* With all turns of its chats. */
static inline uint64_t sequential_requests(const struct sequential_test *test, enum sequential_side side)
{
    return test->requests[side] + test->more_requests[side];
}

struct sequential_finding sequential_judge(const struct sequential_test *test);
/* About how many more requests, of both sides together, a result of GOOD needs at this share if the sides are equal. 0: none. */
uint64_t sequential_missing(const struct sequential_test *test, uint32_t share_ppm);

const char *quality_signal_name(enum quality_signal signal); /* as in metrics: "invalid_json" */
/* "empty answers: 14 of 52 (26.9 %), against 3 of 470 (0.6 %)" */
void sequential_describe(const struct sequential_finding *finding, char *out, size_t out_size);

#endif
