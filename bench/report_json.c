/* bench/report_json.c: a report as JSON; see report.h. bench/compare reads it back. What was not measured is null. */
#include <math.h>

#include "base/json/json.h"
#include "base/utc.h"
#include "bench/report.h"

/* Begins a member, or with a NULL key an item, after a comma where one is needed. */
static void begin(struct buf *out, const char *key, const char *opening)
{
    const uint8_t last = out->length > 0 ? out->data[out->length - 1] : '{';
    buf_append_text(out, last == '{' || last == '[' ? "" : ", ");
    if (key != NULL) {
        buf_printf(out, "\"%s\": ", key);
    }
    buf_append_text(out, opening);
}

static void put_number(struct buf *out, const char *key, double value)
{
    begin(out, key, isfinite(value) ? "" : "null");
    if (isfinite(value)) {
        buf_printf(out, fabs(value) < 1e6 ? "%.7g" : "%.0f", value);
    }
}

static void put_count(struct buf *out, const char *key, uint64_t count)
{
    put_number(out, key, (double)count);
}

static void put_given(struct buf *out, const char *key, double value)
{
    put_number(out, key, value > 0 ? value : NAN);
}

static void put_text(struct buf *out, const char *key, const char *text)
{
    begin(out, key, "");
    json_write_text(out, text);
}

static void put_bool(struct buf *out, const char *key, bool value)
{
    begin(out, key, value ? "true" : "false");
}

static void put_measures(struct buf *out, const struct summary_part *part, int times_count)
{
    for (int time = 0; time < times_count; time++) {
        const struct summary_spread *spread = &part->times[time];
        begin(out, summary_time_key(time), "{");
        for (int at = 0; at < SUMMARY_PERCENTILES; at++) {
            put_number(out, summary_percentile_key(at), spread->at[at]);
        }
        put_number(out, "mean", spread->mean);
        put_number(out, "max", spread->max);
        put_count(out, "count", spread->count);
        buf_append_u8(out, '}');
    }
    begin(out, "throughput", "{");
    put_number(out, "requests_per_s", part->requests_per_s);
    put_number(out, "prompt_tokens_per_s", part->prompt_tokens_per_s);
    put_number(out, "answer_tokens_per_s", part->answer_tokens_per_s);
    buf_append_u8(out, '}');
    put_number(out, "open_requests", part->open);
}

static void put_summary(struct buf *out, const struct summary *summary)
{
    begin(out, "requests", "{");
    put_count(out, "sent", summary->sent);
    put_count(out, "ok", summary->ok);
    put_count(out, "failed", summary->failed);
    put_count(out, "cancelled", summary->ends[SAMPLE_CANCELLED]);
    buf_append_u8(out, '}');
    put_number(out, "offered_per_s", summary->offered_per_s);
    put_measures(out, &summary->all, SUMMARY_TIMES);
    begin(out, "in_time", "{");
    put_number(out, "share", summary->in_time);
    put_number(out, "low", summary->in_time_low);
    put_number(out, "high", summary->in_time_high);
    put_count(out, "late_ttft", summary->all.late_ttft);
    put_count(out, "late_tpot", summary->all.late_tpot);
    buf_append_u8(out, '}');
    put_bool(out, "overloaded", summary->is_growing);
}

static void put_tokens(struct buf *out, const char *key, struct summary_tokens tokens)
{
    begin(out, key, "{");
    put_number(out, "asked", tokens.asked);
    put_number(out, "actual", tokens.actual);
    buf_append_u8(out, '}');
}

static void put_failures(struct buf *out, const struct report_run *run)
{
    begin(out, "failures", "[");
    for (int end = SAMPLE_REFUSED; end < SAMPLE_ENDS; end++) {
        if (run->summary.ends[end] > 0) {
            begin(out, NULL, "{");
            put_text(out, "kind", sample_end_name(end));
            put_count(out, "count", run->summary.ends[end]);
            put_text(out, "first", run->samples.messages[end]);
            buf_append_u8(out, '}');
        }
    }
    buf_append_u8(out, ']');
}

static void put_blocks(struct buf *out, const struct summary *summary)
{
    begin(out, "blocks", "[");
    for (const struct summary_part *block = summary->blocks; block < summary->blocks + SUMMARY_BLOCKS; block++) {
        begin(out, NULL, "{");
        put_number(out, "from_s", block->from_s);
        begin(out, "requests", "{");
        put_count(out, "sent", block->sent);
        put_count(out, "failed", block->failed);
        put_count(out, "in_time", block->in_time);
        buf_append_u8(out, '}');
        put_measures(out, block, SUMMARY_LATENCY + 1);
        buf_append_u8(out, '}');
    }
    buf_append_u8(out, ']');
}

static void put_run(struct buf *out, const struct report *report, const struct report_run *run)
{
    const struct summary *summary = &run->summary;
    const struct report_cost cost = report_cost(report, summary);
    put_text(out, "url", run->url);
    put_text(out, "model", run->model);
    put_text(out, "workload", report->workload);
    put_text(out, "loop", run->samples.users > 0 ? "closed" : "open");
    put_given(out, "users", run->samples.users);
    put_number(out, "duration_s", (double)run->samples.span_us / 1e6);
    put_number(out, "warmup_s", report->warmup_s);
    put_bool(out, "interrupted", run->samples.is_interrupted);
    put_summary(out, summary);
    put_failures(out, run);
    begin(out, "tokens", "{");
    put_tokens(out, "prompt", summary->prompt);
    put_tokens(out, "cached", summary->cached);
    put_tokens(out, "answer", summary->answer);
    buf_append_u8(out, '}');
    begin(out, "cost", report->price_hour > 0 ? "{" : "null");
    if (report->price_hour > 0) {
        put_number(out, "per_hour", report->price_hour);
        put_number(out, "per_1000_tokens", cost.of_all);
        put_number(out, "per_1000_answer_tokens", cost.of_answers);
        buf_append_u8(out, '}');
    }
    begin(out, "client", "{");
    put_bool(out, "limited", summary->is_client_limited);
    put_count(out, "resent", run->samples.resent);
    buf_append_u8(out, '}');
    put_blocks(out, summary);
}

static void put_search(struct buf *out, const struct search *search)
{
    const struct search_range range = search_range(search);
    begin(out, "find", "{");
    put_number(out, "rate_low", range.passed != NULL ? range.passed->rate : NAN);
    put_number(out, "rate_high", range.failed != NULL ? range.failed->rate : NAN);
    put_bool(out, "confirmed", range.is_confirmed);
    begin(out, "steps", "[");
    for (const struct search_step *step = search->steps; step < search->steps + search->count; step++) {
        begin(out, NULL, "{");
        put_text(out, "phase", search_phase_name(step->phase));
        put_number(out, "rate", step->rate);
        put_bool(out, "passed", step->has_passed);
        put_text(out, "verdict", search_verdict(step));
        put_summary(out, &step->summary);
        buf_append_u8(out, '}');
    }
    buf_append_text(out, "]}");
}

static void put_comparison(struct buf *out, const struct report *report)
{
    const struct comparison *comparison = report->comparison;
    begin(out, "comparison", "{");
    put_text(out, "before", report->names[0]);
    put_text(out, "after", report->names[1]);
    put_bool(out, "regressed", comparison->verdicts[COMPARE_WORSE] > 0);
    put_number(out, "tolerance", comparison->tolerance);
    put_bool(out, "paired", comparison->is_paired);
    begin(out, "measures", "[");
    for (const struct compare_row *row = comparison->rows; row < comparison->rows + comparison->count; row++) {
        begin(out, NULL, "{");
        put_text(out, "name", row->key);
        put_number(out, "before", row->before);
        put_number(out, "after", row->after);
        put_number(out, "ratio", row->ratio.value);
        put_number(out, "low", row->ratio.low);
        put_number(out, "high", row->ratio.high);
        put_text(out, "verdict", compare_verdict_name(row->verdict));
        buf_append_u8(out, '}');
    }
    buf_append_text(out, "]}");
}

void report_write_json(const struct report *report, struct buf *out)
{
    buf_append_u8(out, '{');
    put_text(out, "command", report->command);
    begin(out, "started", "\"");
    utc_write(out, report->started_s);
    buf_append_u8(out, '"');
    if (report->runs_count > 0) {
        begin(out, "target", "{");
        put_given(out, "ttft_ms", report->target.ttft_ms);
        put_given(out, "tpot_ms", report->target.tpot_ms);
        put_number(out, "share", report->share);
        buf_append_u8(out, '}');
    }
    if (report->comparison != NULL) {
        put_comparison(out, report);
        for (size_t i = 0; i < report->runs_count; i++) {
            begin(out, i == 0 ? "before" : "after", "{");
            put_run(out, report, &report->runs[i]);
            buf_append_u8(out, '}');
        }
    } else {
        put_run(out, report, &report->runs[0]);
    }
    if (report->search != NULL) {
        put_search(out, report->search);
    }
    struct report_warnings warnings;
    report_warn(report, &warnings);
    begin(out, "warnings", "[");
    for (size_t i = 0; i < warnings.count; i++) {
        put_text(out, NULL, warnings.list[i].text);
    }
    buf_append_text(out, "]}\n");
}
