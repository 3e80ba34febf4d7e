/* cli/capacity/findings_page.c: the findings as an HTML report (bench/page); see findings.h. */
#include <math.h>
#include <stdlib.h>
#include <string.h>

#include "base/check.h"
#include "bench/chart.h"
#include "bench/page.h"
#include "cli/capacity/findings.h"

enum { TIMELINE_POINTS = 240 };

static void write_figures(const struct findings *findings, struct buf *out)
{
    const struct capacity *capacity = &findings->capacity;
    const struct findings_figures figures = findings_figures(findings);
    const uint32_t spare = findings->question.spare;
    if (capacity->replicas_high > 0)
        page_figure(out, PAGE_GOOD, "Replicas", UNITS(figures.replicas, UNIT_NUMBER), "%u to %u with steps of ±%.0f%%",
                    capacity->replicas_low + spare, capacity->replicas_high + spare, 100 * CAPACITY_SPREAD);
    else
        page_figure(out, PAGE_WARNING, "Replicas", UNITS(figures.replicas, UNIT_NUMBER), "no upper bound was found");
    page_figure(out, PAGE_PLAIN, "Highest rate", UNITS(figures.rate_max, UNIT_NUMBER),
                "requests/s; the workload has %s", UNITS(figures.rate, UNIT_NUMBER));
    page_figure(out, PAGE_PLAIN, "Limited by", findings_limit_name(capacity->limit), "prefill is %.0f%% of the work",
                100 * capacity->prefill_share);
    if (!isnan(figures.month))
        page_figure(out, PAGE_PLAIN, "Cost a month", UNITS(figures.month, UNIT_NUMBER), "%s per million tokens",
                    UNITS(figures.million_tokens, UNIT_NUMBER));
    if (!isnan(figures.saving))
        page_figure(out, PAGE_PLAIN, "Scaling would save", UNITS(figures.saving, UNIT_PERCENT),
                    "%s replicas on average", UNITS(figures.scaled_replicas, UNIT_NUMBER));
}

static void write_rows(const struct findings_lines *rows, struct buf *out)
{
    page_table_begin(out, rows->list[0].text);
    for (size_t i = 1; i < rows->count; i++) {
        const char *verdict = rows->list[i].label;
        page_row(out,
                 verdict[0] == '\0'               ? PAGE_PLAIN
                 : strcmp(verdict, "passes") == 0 ? PAGE_GOOD
                                                  : PAGE_BAD,
                 "%s", rows->list[i].text);
    }
    page_table_end(out);
}

static void write_timeline(const struct findings *findings, struct buf *out)
{
    const struct fluid_load *load = &findings->load.fluid;
    const struct capacity *capacity = &findings->capacity;
    const size_t ticks = MAX_OF((load->count + TIMELINE_POINTS - 1) / TIMELINE_POINTS, (size_t)1);
    struct chart_point points[TIMELINE_POINTS] = {{0}};
    double most = 0;
    for (size_t i = 0; i < load->count; i++) {
        struct chart_point *point = &points[i / ticks];
        const size_t first = i / ticks * ticks;
        point->x = (double)first * FLUID_TICK_S;
        point->y += load->ticks[i].requests / ((double)MIN_OF(ticks, load->count - first) * FLUID_TICK_S);
        most = fmax(most, point->y);
    }
    const struct chart_point window[] = {{capacity->from_s, 0, most}, {capacity->from_s + capacity->window_s, 0, most}};
    chart_write(out, &(struct chart){
                         .title = "Requests per second",
                         .is_wide = true,
                         .x = {.label = "Time in the workload", .unit = UNIT_CLOCK},
                         .series = {{"The window that decides the size", CHART_BAND, CHART_AMBER, window, 2},
                                    {"Requests", CHART_AREA, CHART_BLUE, points, (load->count + ticks - 1) / ticks}}});
}

static int by_x(const void *a, const void *b)
{
    const struct chart_point *p = a, *q = b;
    return (p->x > q->x) - (p->x < q->x);
}

/* The search's own runs of the size that was found, at higher rates. */
static void write_curves(const struct findings *findings, struct buf *out)
{
    const struct capacity *capacity = &findings->capacity;
    const struct capacity_target *target = &findings->question.target;
    const double rate = findings_figures(findings).rate;
    struct chart_point curves[3][CAPACITY_RUNS_MAX]; /* p50, p99, in time */
    size_t count = 0;
    for (const struct capacity_run *run = capacity->runs; run < capacity->runs + capacity->runs_count; run++) {
        if (run->replicas != capacity->replicas || run->is_cut || fabs(run->slowness - 1) > 1e-9)
            continue;
        const double values[] = {1e3 * run->ttft_s[0], 1e3 * run->ttft_s[CAPACITY_PERCENTILES - 1], 1 - run->in_time};
        for (size_t i = 0; i < COUNT_OF(curves); i++)
            curves[i][count] = (struct chart_point){.x = rate * run->load, .y = values[i]};
        count++;
    }
    for (size_t i = 0; i < COUNT_OF(curves); i++)
        qsort(curves[i], count, sizeof(curves[i][0]), by_x);
    const struct chart_axis x = {.label = "Mean requests per second", .marks = {{"workload", rate}}};
    chart_write(out, &(struct chart){.title = "Time to first token",
                                     .note = "Without spares",
                                     .x = x,
                                     .y = {.unit = UNIT_MS,
                                           .marks = {{target->ttft_s > 0 ? "target" : NULL, 1e3 * target->ttft_s}}},
                                     .series = {{"p50", CHART_DOTTED_LINE, CHART_BLUE, curves[0], count},
                                                {"p99", CHART_DOTTED_LINE, CHART_VIOLET, curves[1], count}}});
    chart_write(out, &(struct chart){.title = "Late requests",
                                     .note = "Without spares",
                                     .x = x,
                                     .y = {.unit = UNIT_PERCENT, .marks = {{"allowed", 1 - target->share}}},
                                     .series = {{NULL, CHART_DOTTED_LINE, CHART_RED, curves[2], count}}});
}

void findings_write_page(const struct findings *findings, struct buf *out)
{
    char text[FINDINGS_TEXT_BYTES];
    struct findings_lines lines;
    findings_headline(findings, text);
    page_begin(out, "shoal capacity", text, findings->workload);
    write_figures(findings, out);
    findings_warnings(findings, &lines);
    for (size_t i = 0; i < lines.count; i++)
        page_notice(out, PAGE_WARNING, lines.list[i].text);
    page_section(out, "Simulation",
                 "shoal's own scheduler and router played these requests, with the replica's measured times.");
    if (!findings->load.is_steady)
        write_timeline(findings, out);
    write_curves(findings, out);
    findings_sizes(findings, &lines);
    write_rows(&lines, out);
    if (findings->check.requests > 0) {
        findings_checked(findings, &lines, text);
        page_section(out, "Predicted and measured", text);
        write_rows(&lines, out);
    }
    page_section(out, "Details", NULL);
    findings_facts(findings, &lines);
    for (size_t i = 0; i < lines.count; i++) {
        buf_printf(out, "<p><strong>%s:</strong> ", lines.list[i].label);
        page_escape(out, lines.list[i].text);
        buf_append_text(out, "</p>\n");
    }
    page_section(out, "Repeat it", NULL);
    page_command(out, findings->command_line);
    page_end(out);
}
