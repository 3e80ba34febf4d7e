/* bench/report: the result of `shoal bench`, the sentences that all its formats share, and its JSON and HTML. Pure. */
#ifndef SHOAL_BENCH_REPORT_H
#define SHOAL_BENCH_REPORT_H

#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "bench/compare.h"
#include "bench/search.h"

enum { REPORT_WARNINGS_MAX = 24, REPORT_SENTENCE_BYTES = 400 };

struct report_run {
    const char *url, *model;
    uint32_t template_tokens; /* every prompt has them, so a cache may, too */
    struct samples samples;
    struct summary summary;
};

struct report {
    const char *command; /* that repeats it */
    const char *workload;
    uint64_t started_s; /* since 1970 */
    struct summary_target target;
    double share; /* of the requests, which should be in time */
    double warmup_s;
    double price_hour; /* of the server; 0: not known */
    /* One run, which is a step of the search if there is one; or two and their comparison; or only a comparison. */
    struct report_run runs[2];
    size_t runs_count;
    const struct search *search;
    const struct comparison *comparison;
    const struct compare_side *sides; /* two, with a comparison */
    const char *names[2];             /* of the sides: files or URLs */
};

struct report_sentence {
    char text[REPORT_SENTENCE_BYTES];
};

struct report_warnings {
    struct report_sentence list[REPORT_WARNINGS_MAX];
    size_t count;
};

/* Of 1,000 tokens, if the server does nothing but this run's work. Without a price, for each 1.00 that an hour costs. */
struct report_cost {
    double of_all, of_answers;
};

/* The result in one line. */
struct report_sentence report_headline(const struct report *report);
/* "first token within 2 s, then 50 ms per token"; "": there is none. */
struct report_sentence report_target(const struct report *report);
/* Which step of a search its run is: "At 12.5 requests/s". */
struct report_sentence report_step_title(const struct report *report);
/* "1.01" and "0.98 to 1.03" */
struct report_sentence report_ratio(struct interval interval);
struct report_sentence report_interval(struct interval interval);
/* Whatever makes the figures mean less than they seem to. */
void report_warn(const struct report *report, struct report_warnings *out);
struct report_cost report_cost(const struct report *report, const struct summary *summary);

void report_write_json(const struct report *report, struct buf *out);
void report_write_html(const struct report *report, struct buf *out);

#endif
