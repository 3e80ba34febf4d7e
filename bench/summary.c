/* bench/summary.c: see summary.h. */
#include "bench/summary.h"

#include <math.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/check.h"
#include "base/mem.h"

static const struct {
    const char *key, *name;
} times[SUMMARY_TIMES] = {
    [SUMMARY_TTFT] = {"ttft_ms", "Time to first token"},    [SUMMARY_TPOT] = {"tpot_ms", "Time per token"},
    [SUMMARY_LATENCY] = {"latency_ms", "Request latency"},  [SUMMARY_PAUSE] = {"pause_ms", "Longest pause"},
    [SUMMARY_SEND_DELAY] = {"send_delay_ms", "Send delay"},
};

static const struct {
    const char *key;
    double share;
} percentiles[SUMMARY_PERCENTILES] = {{"p50", 0.5}, {"p90", 0.9}, {"p99", 0.99}};

const char *summary_time_key(enum summary_time time)
{
    return times[time].key;
}

const char *summary_time_name(enum summary_time time)
{
    return times[time].name;
}

const char *summary_percentile_key(enum summary_percentile at)
{
    return percentiles[at].key;
}

double summary_percentile_share(enum summary_percentile at)
{
    return percentiles[at].share;
}

/* ---- one request */

static double seconds(uint64_t us)
{
    return (double)us / 1e6;
}

static double ms_between(uint64_t from_us, uint64_t to_us)
{
    return ((double)to_us - (double)from_us) / 1e3;
}

double summary_time_of(const struct sample *sample, enum summary_time time)
{
    if (sample->end != SAMPLE_OK && time != SUMMARY_SEND_DELAY) {
        return NAN;
    }
    switch (time) {
    case SUMMARY_TTFT:
        return ms_between(sample->due_us, sample->first_us);
    case SUMMARY_TPOT:
        return sample->answer_tokens > 1 ? ms_between(sample->first_us, sample->last_us) / (sample->answer_tokens - 1)
                                         : NAN;
    case SUMMARY_LATENCY:
        return ms_between(sample->due_us, sample->end_us);
    case SUMMARY_PAUSE:
        return sample->events > 1 ? sample->pause_us / 1e3 : NAN;
    default:
        return ms_between(sample->due_us, sample->sent_us);
    }
}

static bool is_first_late(const struct sample *sample, const struct summary_target *target)
{
    const uint64_t until_us = sample->events > 0 ? sample->first_us : sample->end_us;
    return target->ttft_ms > 0 && !sample_has_failed(sample) && ms_between(sample->due_us, until_us) > target->ttft_ms;
}

static bool is_slow(const struct sample *sample, const struct summary_target *target)
{
    return target->tpot_ms > 0 && summary_time_of(sample, SUMMARY_TPOT) > target->tpot_ms;
}

bool summary_is_miss(const struct sample *sample, const struct summary_target *target)
{
    return sample_has_failed(sample) || is_first_late(sample, target) || is_slow(sample, target);
}

/* ---- the requests that were due in a stretch of time */

static double *sort_times(const struct sample *list, size_t count, enum summary_time time, size_t *found)
{
    double *values = mem_new_array(double, count);
    *found = 0;
    for (size_t i = 0; i < count; i++) {
        values[*found] = summary_time_of(&list[i], time);
        *found += !isnan(values[*found]);
    }
    qsort(values, *found, sizeof(double), array_compare_double);
    return values;
}

/* The index of the first request from `first` on that was not due before `at_s`. */
static size_t first_due(const struct samples *samples, size_t first, double at_s)
{
    while (first < samples->count && seconds(samples->list[first].due_us) < at_s - 1e-7) {
        first++;
    }
    return first;
}

double *summary_sorted(const struct samples *samples, enum summary_time time, double from_s, size_t *count)
{
    const size_t first = first_due(samples, 0, from_s);
    return sort_times(first > 0 ? samples->list + first : samples->list, samples->count - first, time, count);
}

static struct summary_spread spread_of(const struct sample *list, size_t count, enum summary_time time)
{
    struct summary_spread spread = {.at = {NAN, NAN, NAN}, .mean = NAN, .max = NAN};
    size_t found;
    double *values = sort_times(list, count, time, &found);
    if (found > 0) {
        spread = (struct summary_spread){.count = found, .max = values[found - 1]};
        for (size_t i = 0; i < found; i++) {
            spread.mean += values[i] / (double)found;
        }
        for (int at = 0; at < SUMMARY_PERCENTILES; at++) { /* by nearest rank, so each is a time that was observed */
            spread.at[at] = values[(size_t)ceil(percentiles[at].share * (double)found - 1e-9) - 1];
        }
    }
    mem_free(values);
    return spread;
}

static void count_requests(const struct sample *list, size_t count, const struct summary_target *target,
                           struct summary_part *part)
{
    part->sent = count;
    for (size_t i = 0; i < count; i++) {
        const bool is_miss = summary_is_miss(&list[i], target);
        part->failed += sample_has_failed(&list[i]);
        part->judged += is_miss || list[i].end == SAMPLE_OK;
        part->in_time += !is_miss && list[i].end == SAMPLE_OK;
        part->late_ttft += is_first_late(&list[i], target);
        part->late_tpot += is_slow(&list[i], target);
    }
    for (int time = 0; time < SUMMARY_TIMES; time++) {
        part->times[time] = spread_of(list, count, (enum summary_time)time);
    }
}

/* ---- what happened in a stretch of time */

/* Which share of [begin, end] lies in (from, to]. */
static double overlap(uint64_t begin_us, uint64_t end_us, double from_s, double to_s)
{
    const double begin_s = seconds(begin_us);
    const double end_s = seconds(end_us);
    if (end_s <= begin_s) {
        return end_s > from_s && end_s <= to_s;
    }
    return fmax(0, fmin(end_s, to_s) - fmax(begin_s, from_s)) / (end_s - begin_s);
}

static void add_work(const struct sample *sample, double from_s, double to_s, double width_s, struct summary_part *part)
{
    const double open_s = seconds(sample->end_us) - seconds(sample->due_us);
    part->open += overlap(sample->due_us, sample->end_us, from_s, to_s) * open_s / width_s;
    if (sample->end == SAMPLE_OK) {
        part->requests_per_s += overlap(sample->end_us, sample->end_us, from_s, to_s) / width_s;
        part->prompt_tokens_per_s +=
            overlap(sample->first_us, sample->first_us, from_s, to_s) * sample->prompt_tokens / width_s;
        part->answer_tokens_per_s +=
            overlap(sample->first_us, sample->last_us, from_s, to_s) * sample->answer_tokens / width_s;
    }
}

static void measure_rates(const struct samples *samples, double from_s, double to_s, struct summary_part *parts,
                          size_t count)
{
    const double width_s = (to_s - from_s) / (double)count;
    for (size_t i = 0; i < count; i++) {
        parts[i].open = parts[i].requests_per_s = parts[i].prompt_tokens_per_s = parts[i].answer_tokens_per_s = 0;
    }
    for (size_t i = 0; i < samples->count && width_s > 0; i++) {
        const struct sample *sample = &samples->list[i];
        const uint64_t round_us = samples->round_us; /* what follows the end of its round is a tail */
        const double cut_s = round_us > 0 ? seconds((sample->due_us / round_us + 1) * round_us) : INFINITY;
        for (size_t at = (size_t)fmax(0, (seconds(sample->due_us) - from_s) / width_s); at < count; at++) {
            const double begin_s = from_s + (double)at * width_s;
            if (begin_s > fmin(seconds(sample->end_us), cut_s)) {
                break;
            }
            add_work(sample, begin_s, fmin(begin_s + width_s, cut_s), width_s, &parts[at]);
        }
    }
}

void summary_divide(const struct samples *samples, const struct summary_target *target, double from_s,
                    struct summary_part *parts, size_t count)
{
    const double to_s = fmax(from_s, seconds(samples->span_us));
    size_t first = first_due(samples, 0, from_s);
    for (size_t i = 0; i < count; i++) {
        parts[i] = (struct summary_part){.from_s = from_s + (to_s - from_s) * (double)i / (double)count,
                                         .to_s = from_s + (to_s - from_s) * (double)(i + 1) / (double)count};
        const size_t end = i + 1 < count ? first_due(samples, first, parts[i].to_s) : samples->count;
        count_requests(end > first ? samples->list + first : NULL, end - first, target, &parts[i]);
        first = end;
    }
    measure_rates(samples, from_s, to_s, parts, count);
}

/* ---- the whole run */

static void count_all(const struct samples *samples, struct summary *out)
{
    for (size_t i = 0; i < samples->count; i++) {
        out->ends[samples->list[i].end]++;
        out->failed += sample_has_failed(&samples->list[i]);
    }
    out->sent = samples->count;
    out->ok = out->ends[SAMPLE_OK];
    out->offered_per_s = samples->span_us > 0 ? (double)out->sent / seconds(samples->span_us) : NAN;
    for (size_t i = 0; i < samples->count; i++) {
        const struct sample *sample = &samples->list[i];
        const double weight = sample->end == SAMPLE_OK ? 1 / (double)out->ok : 0;
        out->prompt.asked += weight * sample->asked_prompt_tokens;
        out->prompt.actual += weight * sample->prompt_tokens;
        out->cached.asked += weight * sample->asked_shared_tokens;
        out->cached.actual += weight * sample->cached_tokens;
        out->answer.asked += weight * sample->asked_answer_tokens;
        out->answer.actual += weight * sample->answer_tokens;
    }
    if (out->ok == 0) {
        out->prompt = out->cached = out->answer = (struct summary_tokens){NAN, NAN};
    } else if (!samples->tells_cached) {
        out->cached.actual = NAN;
    }
}

/* The first responses end one latency after the start, so until then no rate is steady. */
static void leave_out_ramp(const struct samples *samples, double warmup_s, struct summary *out)
{
    const double latency_s = out->all.times[SUMMARY_LATENCY].mean / 1e3;
    double from_s = fmax(warmup_s, latency_s);
    double to_s = seconds(samples->span_us);
    if (samples->round_us > 0 || isnan(latency_s)) {
        return; /* every round has its ramp, on both servers */
    }
    out->is_short = to_s - from_s < latency_s || out->ok < SUMMARY_BLOCKS;
    if (out->is_short) {
        from_s = warmup_s;
        for (size_t i = 0; i < samples->count; i++) {
            to_s = fmax(to_s, seconds(samples->list[i].end_us + 1));
        }
    }
    measure_rates(samples, from_s, to_s, &out->all, 1);
    measure_rates(samples, from_s, to_s, out->blocks, SUMMARY_BLOCKS);
}

/* In a steady state open requests vary like a Poisson count. Under overload their number grows in proportion to the time,
 * so it more than doubles from the second quarter to the last, and the third lies between them. The arrivals tell overload
 * from a load that rises. */
static bool is_growing(const struct samples *samples, const struct summary_target *target)
{
    struct summary_part quarters[4];
    summary_divide(samples, target, 0, quarters, COUNT_OF(quarters));
    const double rise = fmax(1, (double)quarters[3].sent / fmax(1, (double)quarters[1].sent));
    const double steady = quarters[1].open * rise;
    return quarters[3].open > 1.3 * steady + 2 * sqrt(steady) + 2 && quarters[3].open > quarters[2].open &&
           quarters[2].open > quarters[1].open;
}

void summary_compute(const struct samples *samples, const struct summary_target *target, double warmup_s,
                     struct summary *out)
{
    *out = (struct summary){0};
    count_all(samples, out);
    summary_divide(samples, target, warmup_s, &out->all, 1);
    summary_divide(samples, target, warmup_s, out->blocks, SUMMARY_BLOCKS);
    leave_out_ramp(samples, warmup_s, out);
    struct interval_counts counts;
    for (size_t i = 0; i < SUMMARY_BLOCKS; i++) {
        counts.some[i] = out->blocks[i].in_time;
        counts.all[i] = out->blocks[i].judged;
    }
    const struct interval in_time = interval_of_share(&counts, 0.05);
    out->in_time = in_time.value;
    out->in_time_low = in_time.low;
    out->in_time_high = in_time.high;
    out->is_growing = samples->users == 0 && samples->round_us == 0 && is_growing(samples, target);
    out->is_client_limited =
        out->all.times[SUMMARY_SEND_DELAY].at[SUMMARY_P99] > SUMMARY_SEND_DELAY_MS_MAX || out->ends[SAMPLE_UNSENT] > 0;
}
