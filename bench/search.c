/* bench/search.c: see search.h. */
#include "bench/search.h"

#include <math.h>

#include "base/check.h"
#include "bench/units.h"

enum {
    SCOUT_REQUESTS = 20,
    SCOUT_S = 3,
    STEP_S = 10,
    LATENCIES = 8, /* in a step, so that its second quarter is steady */
    HALVINGS_MAX = 5,
    RATE_MAX = 200000
};
static const double range_ratio = 1.05;

enum status search_begin(struct search *search, const struct summary_target *target, const struct samples *alone,
                         struct error *error)
{
    struct summary summary;
    summary_compute(alone, target, 0, &summary);
    const struct summary_part *all = &summary.all;
    for (int end = SAMPLE_REFUSED; end < SAMPLE_ENDS && summary.ok == 0; end++) {
        if (summary.ends[end] > 0) {
            return error_set(error, STATUS_LIMIT, "requests fail even without load: %s", alone->messages[end]);
        }
    }
    if (all->in_time == 0) {
        const bool is_ttft = all->late_ttft >= all->late_tpot;
        return error_set(error, STATUS_LIMIT, "no rate can meet the target: without any load, %s takes %s and %s is %s",
                         is_ttft ? "the first token" : "each further token",
                         UNITS(all->times[is_ttft ? SUMMARY_TTFT : SUMMARY_TPOT].at[SUMMARY_P50], UNIT_MS),
                         is_ttft ? "--ttft" : "--tpot", UNITS(is_ttft ? target->ttft_ms : target->tpot_ms, UNIT_MS));
    }
    search->latency_s = all->times[SUMMARY_LATENCY].at[SUMMARY_P50] / 1e3;
    if (search->rate_first == 0) {
        search->rate_first = fmin(1 / search->latency_s, 1000);
    }
    return STATUS_OK;
}

struct search_range search_range(const struct search *search)
{
    struct search_range range = {0};
    const struct search_step *end = search->steps + search->count;
    for (const struct search_step *step = search->steps; step < end; step++) {
        if (!step->has_passed && (range.failed == NULL || step->rate < range.failed->rate)) {
            range.failed = step;
        }
    }
    for (const struct search_step *step = search->steps; step < end; step++) {
        if (step->has_passed && (range.failed == NULL || step->rate < range.failed->rate) &&
            (range.passed == NULL || step->rate >= range.passed->rate)) {
            range.passed = step;
        }
    }
    range.is_confirmed = range.passed != NULL && range.passed->phase == SEARCH_CONFIRM;
    return range;
}

/* Three digits, so that the rate that is shown is the one that ran. */
static double rounded(double rate)
{
    const double scale = pow(10, 2 - floor(log10(rate)));
    return scale >= 1 ? round(rate * scale) / scale : round(rate * scale) * round(1 / scale);
}

static struct search_step plan_step(const struct search *search, enum search_phase phase, double rate)
{
    const double requests = 1 + (double)interval_requests_for(search->share);
    const double steady_s = LATENCIES * search->latency_s;
    const double full_s = search->step_s > 0 ? search->step_s : ceil(fmax(fmax(STEP_S, steady_s), requests / rate));
    const double scout_s = ceil(fmax(fmax(SCOUT_S, steady_s), SCOUT_REQUESTS / rate));
    return (struct search_step){.phase = phase,
                                .rate = rate,
                                .for_s = phase == SEARCH_SCOUT ? fmin(scout_s, full_s) : full_s,
                                .misses_stop = (uint64_t)((1 - search->share) * rate * full_s + 1e-9) + 1};
}

bool search_next(const struct search *search, struct search_step *out)
{
    const struct search_range range = search_range(search);
    if (search->count == 0) {
        *out = plan_step(search, SEARCH_SCOUT, rounded(search->rate_first));
    } else if (range.failed == NULL) {
        *out = plan_step(search, SEARCH_SCOUT, rounded(2 * range.passed->rate));
    } else if (range.passed == NULL) {
        *out = plan_step(search, SEARCH_SCOUT, rounded(range.failed->rate / 2));
    } else if (range.failed->rate > range_ratio * range.passed->rate) {
        *out = plan_step(search, SEARCH_BISECT, rounded(sqrt(range.passed->rate * range.failed->rate)));
    } else if (!range.is_confirmed) {
        *out = plan_step(search, SEARCH_CONFIRM, range.passed->rate);
    } else {
        return false;
    }
    /* Far below one request at a time, a lower rate can't help. */
    const double rate_min = fmin(search->rate_first, 1 / search->latency_s) / (1 << HALVINGS_MAX);
    return search->count < SEARCH_STEPS_MAX && out->rate <= RATE_MAX && out->rate >= rate_min;
}

bool search_passes(const struct summary *summary, double share)
{
    return summary->in_time >= share && !summary->is_growing;
}

const struct search_step *search_record(struct search *search, const struct search_step *step)
{
    CHECK(search->count < SEARCH_STEPS_MAX);
    const struct summary *summary = &step->summary;
    struct search_step *recorded = &search->steps[search->count++];
    *recorded = *step;
    /* One miss among a scout's few requests says little: it fails only with as many as would fail a full step. */
    recorded->has_passed = summary->all.judged - summary->all.in_time < step->misses_stop &&
                           search_passes(summary, step->phase == SEARCH_SCOUT ? 0.5 : search->share);
    if (recorded->has_passed) {
        search->latency_s = summary->all.times[SUMMARY_LATENCY].at[SUMMARY_P50] / 1e3;
    }
    if (recorded->has_passed || search_range(search).passed == NULL) {
        search->shown = recorded;
    }
    return recorded;
}

const char *search_verdict(const struct search_step *step)
{
    const struct summary_part *all = &step->summary.all;
    if (step->has_passed) {
        return "passed";
    }
    if (all->judged == all->in_time) {
        return step->summary.is_growing ? "queue grows" : "no requests";
    }
    if (all->failed >= all->late_ttft && all->failed >= all->late_tpot) {
        return "requests fail";
    }
    return all->late_ttft >= all->late_tpot ? "first token late" : "tokens slow";
}

const char *search_phase_name(enum search_phase phase)
{
    static const char *const names[] = {"scout", "bisect", "confirm"};
    return names[phase];
}
