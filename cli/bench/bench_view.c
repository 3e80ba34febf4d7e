/* cli/bench/bench_view.c: see bench_view.h. */
#include "cli/bench/bench_view.h"

#include <errno.h>
#include <stdio.h>

#include "base/os/terminal.h"
#include "cli/common/table.h"

enum { OUTPUT_BYTES_MAX = 64 << 20 };

/* All columns but the first and the last `texts` have numbers. */
static void end_table(struct table *table)
{
    putchar('\n');
    table_print(table, stdout);
    table_free(table);
}

static void print_times(const struct summary *summary)
{
    struct table *table = table_headed("|#P50|#P90|#P99|#MEAN|#MAX");
    for (int time = 0; time < SUMMARY_TIMES; time++) {
        const struct summary_spread *spread = &summary->all.times[time];
        TABLE_ROW(table, summary_time_name(time), UNITS(spread->at[SUMMARY_P50], UNIT_MS),
                  UNITS(spread->at[SUMMARY_P90], UNIT_MS), UNITS(spread->at[SUMMARY_P99], UNIT_MS),
                  UNITS(spread->mean, UNIT_MS), UNITS(spread->max, UNIT_MS));
    }
    end_table(table);
}

static void print_run(const struct report *report)
{
    const struct summary *summary = &report->runs[0].summary;
    const struct report_cost cost = report_cost(report, summary);
    printf("Requests    %s sent in %s, %s ok, %s failed", UNITS(summary->sent, UNIT_NUMBER),
           UNITS((double)report->runs[0].samples.span_us / 1e6, UNIT_CLOCK), UNITS(summary->ok, UNIT_NUMBER),
           UNITS(summary->failed, UNIT_NUMBER));
    if (summary->ends[SAMPLE_CANCELLED] > 0) {
        printf(", %s cancelled", UNITS(summary->ends[SAMPLE_CANCELLED], UNIT_NUMBER));
    }
    putchar('\n');
    if (summary->ok == 0) {
        return;
    }
    if (report_target(report).text[0] != '\0') {
        printf("SLO met     %s, and at least %s with 95%% confidence\n", UNITS(summary->in_time, UNIT_PERCENT),
               UNITS(summary->in_time_low, UNIT_PERCENT));
    }
    printf("Throughput  %s requests/s, %s prompt tokens/s, %s answer tokens/s\n",
           UNITS(summary->all.requests_per_s, UNIT_NUMBER), UNITS(summary->all.prompt_tokens_per_s, UNIT_NUMBER),
           UNITS(summary->all.answer_tokens_per_s, UNIT_NUMBER));
    printf("Tokens      prompt %s (asked %s), cached %s (expected %s), answer %s (asked %s)\n",
           UNITS(summary->prompt.actual, UNIT_NUMBER), UNITS(summary->prompt.asked, UNIT_NUMBER),
           UNITS(summary->cached.actual, UNIT_NUMBER), UNITS(summary->cached.asked, UNIT_NUMBER),
           UNITS(summary->answer.actual, UNIT_NUMBER), UNITS(summary->answer.asked, UNIT_NUMBER));
    if (report->price_hour > 0) {
        printf("Cost        %s per 1,000 tokens, or %s per 1,000 answer tokens, at %.2f an hour\n",
               UNITS(cost.of_all, UNIT_NUMBER), UNITS(cost.of_answers, UNIT_NUMBER), report->price_hour);
    }
    print_times(summary);
}

static void print_search(const struct report *report)
{
    const struct search *search = report->search;
    struct table *table = table_headed("STEP|#RATE|#REQUESTS|#TTFT P99|#TPOT P99|#SLO MET|RESULT");
    for (const struct search_step *step = search->steps; step < search->steps + search->count; step++) {
        const struct summary *summary = &step->summary;
        TABLE_ROW(table, search_phase_name(step->phase), UNITS(step->rate, UNIT_NUMBER),
                  UNITS(summary->sent, UNIT_NUMBER), UNITS(summary->all.times[SUMMARY_TTFT].at[SUMMARY_P99], UNIT_MS),
                  UNITS(summary->all.times[SUMMARY_TPOT].at[SUMMARY_P99], UNIT_MS),
                  UNITS(summary->in_time, UNIT_PERCENT), search_verdict(step));
    }
    end_table(table);
    printf("\n%s:\n", report_step_title(report).text);
}

static void print_comparison(const struct comparison *comparison)
{
    struct table *table = table_headed("|#BEFORE|#AFTER|#RATIO|#99% INTERVAL|VERDICT");
    for (const struct compare_row *row = comparison->rows; row < comparison->rows + comparison->count; row++) {
        TABLE_ROW(table, row->name, UNITS(row->before, row->unit), UNITS(row->after, row->unit),
                  report_ratio(row->ratio).text, report_interval(row->ratio).text, compare_verdict_name(row->verdict));
    }
    end_table(table);
}

static void print_tables(const struct report *report)
{
    if (report->comparison != NULL) {
        printf("Before      %s\nAfter       %s\n", report->names[0], report->names[1]);
    } else {
        printf("Server      %s at %s\n", report->runs[0].model, report->runs[0].url);
    }
    printf("Workload    %s\n", report->workload);
    if (report_target(report).text[0] != '\0') {
        printf("Target      %s, for %s of requests\n", report_target(report).text, UNITS(report->share, UNIT_PERCENT));
    }
    if (report->search != NULL) {
        print_search(report);
    }
    if (report->comparison != NULL) {
        print_comparison(report->comparison);
    } else {
        print_run(report);
    }
    if (report->search != NULL || report->comparison != NULL) {
        printf("\n%s.\n", report_headline(report).text);
    }
}

enum status bench_view_print(const struct report *report, enum bench_view_format format, struct error *error)
{
    if (format == BENCH_VIEW_TABLE) {
        print_tables(report);
    } else {
        struct buf out;
        buf_init(&out, OUTPUT_BYTES_MAX);
        (format == BENCH_VIEW_JSON ? report_write_json : report_write_html)(report, &out);
        (void)fwrite(out.data, 1, out.length, stdout);
        buf_free(&out);
    }
    if (fflush(stdout) != 0 || ferror(stdout)) {
        return error_set_errno(error, STATUS_IO, errno, "can't write the report");
    }
    if (format != BENCH_VIEW_TABLE) {
        (void)fprintf(stderr, "%s.\n", report_headline(report).text);
    }
    struct report_warnings warnings;
    report_warn(report, &warnings);
    for (size_t i = 0; i < warnings.count; i++) {
        terminal_say("warning", warnings.list[i].text);
    }
    return STATUS_OK;
}
