/* sequential_test: see sequential_test.h. */
#include "sched/release/sequential_test.h"

#include <inttypes.h>
#include <math.h>

#include "base/check.h"
#include "base/format.h"

#define WORSE_ODDS (SIGNAL_COUNT / SEQUENTIAL_FALSE_ALARMS)
#define GOOD_ODDS  40.0 /* against either alternative below: a candidate that is so bad passes in at most 5 % of runs */
#define RATE_BAD   0.01 /* the first alternative: the candidate has this rate, */
#define RATE_GOOD  0.001 /* and not this one */

/* The first is the other alternative that GOOD rules out; WORSE takes the mean over the rest. */
static const double ratios[SEQUENTIAL_RATIOS] = {2, 1.5, 2.5, 4, 8};

static const struct {
    const char *name, *words;
} signals[SIGNAL_COUNT] = {
    [SIGNAL_ERROR] = {"error", "errors"},
    [SIGNAL_LENGTH] = {"length", "answers cut by length"},
    [SIGNAL_LOOP] = {"loop", "loops"},
    [SIGNAL_EMPTY] = {"empty", "empty answers"},
    [SIGNAL_INVALID_CALL] = {"invalid_call", "invalid tool calls"},
    [SIGNAL_INVALID_JSON] = {"invalid_json", "invalid JSON"},
    [SIGNAL_FEEDBACK] = {"feedback", "negative feedback"},
};

/* What events add to log L(ratio), if this part of them falls on the candidate. */
static double log_ratio_per_event(double ratio, double share, double on_candidate)
{
    return on_candidate * log(ratio) - log(share * ratio + 1 - share);
}

void sequential_count_requests(struct sequential_test *test, enum sequential_side side, uint64_t count)
{
    test->requests[side] += count;
}

void sequential_count_events(struct sequential_test *test, enum sequential_side side, uint32_t share_ppm,
                             enum quality_signal signal, uint64_t count)
{
    CHECK(share_ppm <= SEQUENTIAL_SHARE_ALL && signal < SIGNAL_COUNT);
    test->events[signal][side] += count;
    for (size_t i = 0; i < SEQUENTIAL_RATIOS; i++) {
        test->log_ratios[signal][i] +=
            (double)count *
            log_ratio_per_event(ratios[i], (double)share_ppm / SEQUENTIAL_SHARE_ALL, side == SIDE_CANDIDATE);
    }
}

static double odds_of_worse(const struct sequential_test *test, size_t signal)
{
    double sum = 0;
    for (size_t i = 1; i < SEQUENTIAL_RATIOS; i++) {
        sum += exp(fmin(test->log_ratios[signal][i], 700)); /* stays finite */
    }
    return sum / (SEQUENTIAL_RATIOS - 1);
}

/* Requests that were shed on one side are in no count, and make the other side's events look too many for its share. */
static bool holds_at_counted_share(const struct sequential_test *test, size_t signal)
{
    const double requests = (double)(test->requests[SIDE_OTHERS] + test->requests[SIDE_CANDIDATE]);
    const double share = (double)test->requests[SIDE_CANDIDATE] / fmax(requests, 1);
    struct sequential_test counted = {0};
    for (enum sequential_side side = 0; side < SIDE_COUNT; side++) {
        sequential_count_events(&counted, side, (uint32_t)(share * SEQUENTIAL_SHARE_ALL), SIGNAL_ERROR,
                                test->events[signal][side]);
    }
    return odds_of_worse(&counted, SIGNAL_ERROR) >= WORSE_ODDS / 10;
}

static double log_odds_of_rare(double events, double requests)
{
    return events * log(RATE_GOOD / RATE_BAD) + fmax(requests - events, 0) * log((1 - RATE_GOOD) / (1 - RATE_BAD));
}

/* How much log-odds each of the two ways to GOOD still lacks. */
static double rare_lacks(const struct sequential_test *test, size_t signal)
{
    const uint64_t events = test->events[signal][SIDE_CANDIDATE] + test->more_events[signal][SIDE_CANDIDATE];
    return log(GOOD_ODDS) - log_odds_of_rare((double)events, (double)sequential_requests(test, SIDE_CANDIDATE));
}

static double equal_lacks(const struct sequential_test *test, size_t signal)
{
    return log(GOOD_ODDS) + test->log_ratios[signal][0];
}

static struct sequential_finding finding_of(const struct sequential_test *test, enum sequential_result result,
                                            size_t signal)
{
    return (struct sequential_finding){.result = result,
                                       .signal = (enum quality_signal)signal,
                                       .events = {test->events[signal][0], test->events[signal][1]},
                                       .requests = {test->requests[0], test->requests[1]}};
}

struct sequential_finding sequential_judge(const struct sequential_test *test)
{
    size_t worst = 0, furthest = 0;
    double odds_max = 0, lacks_max = 0;
    for (size_t signal = 0; signal < SIGNAL_COUNT; signal++) {
        const double told = odds_of_worse(test, signal);
        const double odds = told >= WORSE_ODDS && holds_at_counted_share(test, signal) ? told : 0;
        const double lacks = fmin(rare_lacks(test, signal), equal_lacks(test, signal));
        worst = odds > odds_max ? signal : worst;
        furthest = lacks > lacks_max ? signal : furthest;
        odds_max = fmax(odds_max, odds);
        lacks_max = fmax(lacks_max, lacks);
    }
    if (odds_max > 0) {
        return finding_of(test, SEQUENTIAL_WORSE, worst);
    }
    return finding_of(test, lacks_max > 0 ? SEQUENTIAL_UNDECIDED : SEQUENTIAL_GOOD, furthest);
}

static double requests_until(double lacks, double gain_per_request)
{
    return lacks <= 0 ? 0 : gain_per_request > 0 ? lacks / gain_per_request : INFINITY;
}

uint64_t sequential_missing(const struct sequential_test *test, uint32_t share_ppm)
{
    CHECK(share_ppm > 0 && share_ppm < SEQUENTIAL_SHARE_ALL);
    const double share = (double)share_ppm / SEQUENTIAL_SHARE_ALL;
    const double requests = fmax((double)(test->requests[0] + test->requests[1]), 1);
    double missing = 0;
    for (size_t signal = 0; signal < SIGNAL_COUNT; signal++) {
        const double rate = fmin((double)(test->events[signal][0] + test->events[signal][1]) / requests, 1);
        const double rare = requests_until(rare_lacks(test, signal), share * log_odds_of_rare(rate, 1));
        const double equal =
            requests_until(equal_lacks(test, signal), -rate * log_ratio_per_event(ratios[0], share, share));
        missing = fmax(missing, fmin(rare, equal));
    }
    return (uint64_t)ceil(fmin(missing, 1e18));
}

const char *quality_signal_name(enum quality_signal signal)
{
    CHECK(signal < SIGNAL_COUNT);
    return signals[signal].name;
}

static double percent_of(const struct sequential_finding *finding, enum sequential_side side)
{
    return 100 * (double)finding->events[side] / fmax((double)finding->requests[side], 1);
}

void sequential_describe(const struct sequential_finding *finding, char *out, size_t out_size)
{
    CHECK(finding->signal < SIGNAL_COUNT);
    (void)format_into(out, out_size,
                      "%s: %" PRIu64 " of %" PRIu64 " (%.1f %%), against %" PRIu64 " of %" PRIu64 " (%.1f %%)",
                      signals[finding->signal].words, finding->events[SIDE_CANDIDATE],
                      finding->requests[SIDE_CANDIDATE], percent_of(finding, SIDE_CANDIDATE),
                      finding->events[SIDE_OTHERS], finding->requests[SIDE_OTHERS], percent_of(finding, SIDE_OTHERS));
}
