/* bench/compare.c: see compare.h. */
#include "bench/compare.h"

#include <math.h>
#include <stdio.h>

#include "base/check.h"
#include "base/os/terminal.h"

enum { ABOVE_MIN = 5 };

static const struct {
    enum summary_time time;
    double resolution_ms;
} judged[] = {{SUMMARY_TTFT, 1}, {SUMMARY_TPOT, 0.1}, {SUMMARY_LATENCY, 1}};

const char *compare_verdict_name(enum compare_verdict verdict)
{
    static const char *const names[] = {"same", "better", "unclear", "too few", "worse"};
    return names[verdict];
}

/* ---- reading */

struct reader {
    const char *fault; /* the first member that is missing or wrong */
};

/* null is NAN. */
static double read_number(struct reader *reader, const struct json *object, const char *key)
{
    const struct json *value = json_get(object, key);
    const double number = json_number(value, NAN);
    if ((value == NULL || json_kind(value) != JSON_NULL) && !(number == 0 || (number > 1e-15 && number < 1e15))) {
        reader->fault = reader->fault != NULL ? reader->fault : key;
        return NAN;
    }
    return number;
}

static uint64_t read_count(struct reader *reader, const struct json *object, const char *key)
{
    return (uint64_t)fmax(0, read_number(reader, object, key));
}

static void read_part(struct reader *reader, const struct json *object, struct summary_part *out)
{
    out->sent = read_count(reader, json_get(object, "requests"), "sent");
    out->failed = read_count(reader, json_get(object, "requests"), "failed");
    if (out->failed > out->sent) {
        reader->fault = "failed";
    }
    out->answer_tokens_per_s = read_number(reader, json_get(object, "throughput"), "answer_tokens_per_s");
    for (size_t i = 0; i < COUNT_OF(judged); i++) {
        const char *key = summary_time_key(judged[i].time);
        struct summary_spread *spread = &out->times[judged[i].time];
        if (json_get(object, key) == NULL && reader->fault == NULL) {
            reader->fault = key;
        }
        for (int at = 0; at < SUMMARY_PERCENTILES; at++) {
            spread->at[at] = read_number(reader, json_get(object, key), summary_percentile_key(at));
        }
        spread->count = read_count(reader, json_get(object, key), "count");
    }
}

static void read_text(const struct json *value, char out[COMPARE_TEXT_BYTES])
{
    (void)snprintf(out, COMPARE_TEXT_BYTES, "%s", json_text(value) != NULL ? json_text(value) : "");
    terminal_clean_line(out);
}

enum status compare_read(const struct json *root, struct compare_side *out, struct error *error)
{
    struct reader reader = {0};
    const struct json *blocks = json_get(root, "blocks");
    const struct json *search = json_get(root, "find");
    if (json_get(root, "comparison") != NULL) {
        return error_set(error, STATUS_INVALID, "this is a comparison already, not the result of one run");
    }
    *out = (struct compare_side){.is_client_limited = json_bool(json_get(json_get(root, "client"), "limited"), false),
                                 .is_interrupted = json_bool(json_get(root, "interrupted"), false),
                                 .is_search = search != NULL};
    read_text(json_get(root, "model"), out->model);
    read_text(json_get(root, "workload"), out->workload);
    read_part(&reader, root, &out->all);
    if (json_count(blocks) != SUMMARY_BLOCKS && reader.fault == NULL) {
        reader.fault = "blocks";
    }
    for (size_t i = 0; i < SUMMARY_BLOCKS; i++) {
        read_part(&reader, json_at(blocks, i), &out->blocks[i]);
    }
    if (search != NULL) {
        out->rate_low = read_number(&reader, search, "rate_low");
        out->rate_high = read_number(&reader, search, "rate_high");
        reader.fault = out->rate_high < out->rate_low ? "rate_high" : reader.fault;
    }
    return reader.fault == NULL
               ? STATUS_OK
               : error_set(error, STATUS_INVALID,
                           "\"%s\" is missing or invalid; give the output of `shoal bench -o json`", reader.fault);
}

/* ---- judging */

static enum compare_verdict judge(struct interval ratio, bool is_more_better, double tolerance)
{
    if (isnan(ratio.low) || isnan(ratio.high)) {
        return COMPARE_TOO_FEW;
    }
    const bool is_above = ratio.low > 1 + tolerance;
    const bool is_below = ratio.high < 1 - tolerance;
    if (is_above || is_below) {
        return is_above == is_more_better ? COMPARE_BETTER : COMPARE_WORSE;
    }
    return ratio.high <= 1 + tolerance && ratio.low >= 1 - tolerance ? COMPARE_SAME : COMPARE_UNCLEAR;
}

static struct compare_row *add_row(struct comparison *out, const char *key, const char *name, enum unit unit)
{
    CHECK(out->count < COMPARE_ROWS_MAX);
    struct compare_row *row = &out->rows[out->count++];
    (void)snprintf(row->key, sizeof(row->key), "%s", key);
    (void)snprintf(row->name, sizeof(row->name), "%s", name);
    row->unit = unit;
    return row;
}

static void compare_time(const struct compare_side *const sides[2], size_t which, enum summary_percentile at,
                         struct comparison *out)
{
    const enum summary_time time = judged[which].time;
    struct interval_statistic statistics[2];
    for (size_t side = 0; side < 2; side++) {
        statistics[side].whole = sides[side]->all.times[time].at[at];
        for (size_t i = 0; i < SUMMARY_BLOCKS; i++) {
            statistics[side].blocks[i] = sides[side]->blocks[i].times[time].at[at];
        }
    }
    struct compare_row *row = add_row(out, "", "", UNIT_MS);
    (void)snprintf(row->key, sizeof(row->key), "%s.%s", summary_time_key(time), summary_percentile_key(at));
    (void)snprintf(row->name, sizeof(row->name), "%s, %s", summary_time_name(time), summary_percentile_key(at));
    row->before = statistics[0].whole;
    row->after = statistics[1].whole;
    row->ratio = interval_of_ratio(&statistics[0], &statistics[1], out->is_paired);
    const uint64_t count = MIN_OF(sides[0]->all.times[time].count, sides[1]->all.times[time].count);
    if ((double)count * (1 - summary_percentile_share(at)) < ABOVE_MIN - 1e-6) {
        row->ratio.low = row->ratio.high = NAN;
    }
    row->verdict = judge(row->ratio, false, out->tolerance);
    if ((row->verdict == COMPARE_WORSE || row->verdict == COMPARE_BETTER) &&
        fabs(row->after - row->before) < judged[which].resolution_ms) {
        row->verdict = COMPARE_SAME;
    }
}

static void compare_throughput(const struct compare_side *const sides[2], struct comparison *out)
{
    struct interval_statistic statistics[2];
    for (size_t side = 0; side < 2; side++) {
        statistics[side].whole = sides[side]->all.answer_tokens_per_s;
        for (size_t i = 0; i < SUMMARY_BLOCKS; i++) {
            statistics[side].blocks[i] = sides[side]->blocks[i].answer_tokens_per_s;
        }
    }
    struct compare_row *row = add_row(out, "throughput.answer_tokens_per_s", "Answer tokens/s", UNIT_NUMBER);
    row->before = statistics[0].whole;
    row->after = statistics[1].whole;
    row->ratio = interval_of_ratio(&statistics[0], &statistics[1], out->is_paired);
    row->verdict = judge(row->ratio, true, out->tolerance);
}

static struct interval ratio_of_ranges(struct interval before, struct interval after)
{
    return (struct interval){after.value / before.value, after.low / before.high, after.high / before.low};
}

static void compare_failures(const struct compare_side *const sides[2], struct comparison *out)
{
    struct interval shares[2];
    for (size_t side = 0; side < 2; side++) {
        struct interval_counts counts;
        for (size_t i = 0; i < SUMMARY_BLOCKS; i++) {
            counts.some[i] = sides[side]->blocks[i].failed;
            counts.all[i] = sides[side]->blocks[i].sent;
        }
        shares[side] = interval_of_share(&counts, 0.005);
    }
    struct compare_row *row = add_row(out, "requests.failed_share", "Failed requests", UNIT_PERCENT);
    row->before = shares[0].value;
    row->after = shares[1].value;
    row->ratio = ratio_of_ranges(shares[0], shares[1]);
    row->verdict = judge(row->ratio, false, out->tolerance);
    if (row->before == 0 && row->after == 0) {
        row->ratio = (struct interval){NAN, NAN, NAN};
        row->verdict = COMPARE_SAME;
    }
}

/* Without a step that passed the rate may be 0, and without one that failed it has no limit. */
static struct interval range_of(const struct compare_side *side)
{
    const double low = fmax(0, side->rate_low);
    return (struct interval){low, low, isnan(side->rate_high) ? INFINITY : side->rate_high};
}

void compare_sides(const struct compare_side *before, const struct compare_side *after, bool are_rounds,
                   double tolerance, struct comparison *out)
{
    const struct compare_side *const sides[2] = {before, after};
    *out = (struct comparison){.tolerance = tolerance, .is_paired = !before->is_search};
    CHECK(before->is_search == after->is_search);
    for (size_t i = 0; i < SUMMARY_BLOCKS && !are_rounds; i++) {
        out->is_paired &= before->blocks[i].sent == after->blocks[i].sent;
    }
    if (before->is_search) { /* their latencies are at different rates */
        struct compare_row *row = add_row(out, "find.rate", "Highest rate, requests/s", UNIT_NUMBER);
        row->before = before->rate_low;
        row->after = after->rate_low;
        row->ratio = ratio_of_ranges(range_of(before), range_of(after));
        row->verdict = judge(row->ratio, true, tolerance);
    } else {
        for (size_t i = 0; i < COUNT_OF(judged) * SUMMARY_PERCENTILES; i++) {
            compare_time(sides, i / SUMMARY_PERCENTILES, (enum summary_percentile)(i % SUMMARY_PERCENTILES), out);
        }
        compare_throughput(sides, out);
        compare_failures(sides, out);
    }
    for (size_t i = 0; i < out->count; i++) {
        out->verdicts[out->rows[i].verdict]++;
    }
}
