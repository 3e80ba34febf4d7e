/* bench/report_json.c: a report as JSON; see report.h. bench/compare reads it back. What was not measured is null. */
#include <math.h>

#include "base/json/writer.h"
#include "bench/report.h"

static void put_number(struct json_writer *json, const char *key, double value)
{
    if (fabs(value) < 1e6) {
        json_add_significant(json, key, value, 7);
    } else {
        json_add_fixed(json, key, value, 0);
    }
}

static void put_given(struct json_writer *json, const char *key, double value)
{
    put_number(json, key, value > 0 ? value : NAN);
}

static void put_measures(struct json_writer *json, const struct summary_part *part, int times_count)
{
    for (int time = 0; time < times_count; time++) {
        const struct summary_spread *spread = &part->times[time];
        json_begin_object(json, summary_time_key(time));
        for (int at = 0; at < SUMMARY_PERCENTILES; at++) {
            put_number(json, summary_percentile_key(at), spread->at[at]);
        }
        put_number(json, "mean", spread->mean);
        put_number(json, "max", spread->max);
        json_add_count(json, "count", spread->count);
        json_end(json);
    }
    json_begin_object(json, "throughput");
    put_number(json, "requests_per_s", part->requests_per_s);
    put_number(json, "prompt_tokens_per_s", part->prompt_tokens_per_s);
    put_number(json, "answer_tokens_per_s", part->answer_tokens_per_s);
    json_end(json);
    put_number(json, "open_requests", part->open);
}

static void put_summary(struct json_writer *json, const struct summary *summary)
{
    json_begin_object(json, "requests");
    json_add_count(json, "sent", summary->sent);
    json_add_count(json, "ok", summary->ok);
    json_add_count(json, "failed", summary->failed);
    json_add_count(json, "cancelled", summary->ends[SAMPLE_CANCELLED]);
    json_end(json);
    put_number(json, "offered_per_s", summary->offered_per_s);
    put_measures(json, &summary->all, SUMMARY_TIMES);
    json_begin_object(json, "in_time");
    put_number(json, "share", summary->in_time);
    put_number(json, "low", summary->in_time_low);
    put_number(json, "high", summary->in_time_high);
    json_add_count(json, "late_ttft", summary->all.late_ttft);
    json_add_count(json, "late_tpot", summary->all.late_tpot);
    json_end(json);
    json_add_bool(json, "overloaded", summary->is_growing);
}

static void put_tokens(struct json_writer *json, const char *key, struct summary_tokens tokens)
{
    json_begin_object(json, key);
    put_number(json, "asked", tokens.asked);
    put_number(json, "actual", tokens.actual);
    json_end(json);
}

static void put_failures(struct json_writer *json, const struct report_run *run)
{
    json_begin_array(json, "failures");
    for (int end = SAMPLE_REFUSED; end < SAMPLE_ENDS; end++) {
        if (run->summary.ends[end] > 0) {
            json_begin_object(json, NULL);
            json_add_text(json, "kind", sample_end_name(end));
            json_add_count(json, "count", run->summary.ends[end]);
            json_add_text(json, "first", run->samples.messages[end]);
            json_end(json);
        }
    }
    json_end(json);
}

static void put_blocks(struct json_writer *json, const struct summary *summary)
{
    json_begin_array(json, "blocks");
    for (const struct summary_part *block = summary->blocks; block < summary->blocks + SUMMARY_BLOCKS; block++) {
        json_begin_object(json, NULL);
        put_number(json, "from_s", block->from_s);
        json_begin_object(json, "requests");
        json_add_count(json, "sent", block->sent);
        json_add_count(json, "failed", block->failed);
        json_add_count(json, "in_time", block->in_time);
        json_end(json);
        put_measures(json, block, SUMMARY_LATENCY + 1);
        json_end(json);
    }
    json_end(json);
}

static void put_run(struct json_writer *json, const struct report *report, const struct report_run *run)
{
    const struct summary *summary = &run->summary;
    const struct report_cost cost = report_cost(report, summary);
    json_add_text(json, "url", run->url);
    json_add_text(json, "model", run->model);
    json_add_text(json, "workload", report->workload);
    json_add_text(json, "loop", run->samples.users > 0 ? "closed" : "open");
    put_given(json, "users", run->samples.users);
    put_number(json, "duration_s", (double)run->samples.span_us / 1e6);
    put_number(json, "warmup_s", report->warmup_s);
    json_add_bool(json, "interrupted", run->samples.is_interrupted);
    put_summary(json, summary);
    put_failures(json, run);
    json_begin_object(json, "tokens");
    put_tokens(json, "prompt", summary->prompt);
    put_tokens(json, "cached", summary->cached);
    put_tokens(json, "answer", summary->answer);
    json_end(json);
    if (report->price_hour > 0) {
        json_begin_object(json, "cost");
        put_number(json, "per_hour", report->price_hour);
        put_number(json, "per_1000_tokens", cost.of_all);
        put_number(json, "per_1000_answer_tokens", cost.of_answers);
        json_end(json);
    } else {
        json_add_null(json, "cost");
    }
    json_begin_object(json, "client");
    json_add_bool(json, "limited", summary->is_client_limited);
    json_add_count(json, "resent", run->samples.resent);
    json_end(json);
    put_blocks(json, summary);
}

static void put_search(struct json_writer *json, const struct search *search)
{
    const struct search_range range = search_range(search);
    json_begin_object(json, "find");
    put_number(json, "rate_low", range.passed != NULL ? range.passed->rate : NAN);
    put_number(json, "rate_high", range.failed != NULL ? range.failed->rate : NAN);
    json_add_bool(json, "confirmed", range.is_confirmed);
    json_begin_array(json, "steps");
    for (const struct search_step *step = search->steps; step < search->steps + search->count; step++) {
        json_begin_object(json, NULL);
        json_add_text(json, "phase", search_phase_name(step->phase));
        put_number(json, "rate", step->rate);
        json_add_bool(json, "passed", step->has_passed);
        json_add_text(json, "verdict", search_verdict(step));
        put_summary(json, &step->summary);
        json_end(json);
    }
    json_end(json);
    json_end(json);
}

static void put_comparison(struct json_writer *json, const struct report *report)
{
    const struct comparison *comparison = report->comparison;
    json_begin_object(json, "comparison");
    json_add_text(json, "before", report->names[0]);
    json_add_text(json, "after", report->names[1]);
    json_add_bool(json, "regressed", comparison->verdicts[COMPARE_WORSE] > 0);
    put_number(json, "tolerance", comparison->tolerance);
    json_add_bool(json, "paired", comparison->is_paired);
    json_begin_array(json, "measures");
    for (const struct compare_row *row = comparison->rows; row < comparison->rows + comparison->count; row++) {
        json_begin_object(json, NULL);
        json_add_text(json, "name", row->key);
        put_number(json, "before", row->before);
        put_number(json, "after", row->after);
        put_number(json, "ratio", row->ratio.value);
        put_number(json, "low", row->ratio.low);
        put_number(json, "high", row->ratio.high);
        json_add_text(json, "verdict", compare_verdict_name(row->verdict));
        json_end(json);
    }
    json_end(json);
    json_end(json);
}

void report_write_json(const struct report *report, struct buf *out)
{
    struct json_writer json = json_writer_of(out, JSON_SPACED);
    json_begin_object(&json, NULL);
    json_add_text(&json, "command", report->command);
    json_add_time(&json, "started", report->started_s);
    if (report->runs_count > 0) {
        json_begin_object(&json, "target");
        put_given(&json, "ttft_ms", report->target.ttft_ms);
        put_given(&json, "tpot_ms", report->target.tpot_ms);
        put_number(&json, "share", report->share);
        json_end(&json);
    }
    if (report->comparison != NULL) {
        put_comparison(&json, report);
        for (size_t i = 0; i < report->runs_count; i++) {
            json_begin_object(&json, i == 0 ? "before" : "after");
            put_run(&json, report, &report->runs[i]);
            json_end(&json);
        }
    } else {
        put_run(&json, report, &report->runs[0]);
    }
    if (report->search != NULL) {
        put_search(&json, report->search);
    }
    struct report_warnings warnings;
    report_warn(report, &warnings);
    json_begin_array(&json, "warnings");
    for (size_t i = 0; i < warnings.count; i++) {
        json_add_text(&json, NULL, warnings.list[i].text);
    }
    json_end(&json);
    json_end(&json);
    buf_append_u8(out, '\n');
}
