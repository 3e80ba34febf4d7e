/* bench/summary: the statistics of a run.
 *
 * Times count from when a request was due, so a client or a server that stalls can't hide it by sending less. Percentiles
 * are of the requests that succeeded; a failure counts as a miss of the target. Rates leave out the ramp at the beginning
 * and the tail after the last request was sent. Slow requests come in runs, so intervals are computed from blocks of time
 * and not from single requests. Pure. */
#ifndef SHOAL_BENCH_SUMMARY_H
#define SHOAL_BENCH_SUMMARY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "bench/interval.h"
#include "bench/samples.h"

enum {
    SUMMARY_BLOCKS = INTERVAL_BLOCKS,
    SUMMARY_SEND_DELAY_MS_MAX = 5 /* at p99; above it the client is the limit */
};

enum summary_time {
    SUMMARY_TTFT,       /* from due to the first text */
    SUMMARY_TPOT,       /* (last text - first text) / (tokens - 1) */
    SUMMARY_LATENCY,    /* from due to the end */
    SUMMARY_PAUSE,      /* each response's longest */
    SUMMARY_SEND_DELAY, /* from due to sent; of failed requests, too */
    SUMMARY_TIMES
};

enum summary_percentile { SUMMARY_P50, SUMMARY_P90, SUMMARY_P99, SUMMARY_PERCENTILES };

/* In milliseconds; NAN without values. */
struct summary_spread {
    uint64_t count;
    double at[SUMMARY_PERCENTILES], mean, max;
};

/* When a request is in time. 0: no limit. */
struct summary_target {
    double ttft_ms, tpot_ms;
};

/* A stretch of a run. Rates are of what happened in it, and all else is of the requests that were due in it. */
struct summary_part {
    double from_s, to_s;
    uint64_t sent, failed;
    uint64_t judged, in_time; /* a cancelled request is judged only if it was late already */
    uint64_t late_ttft, late_tpot;
    struct summary_spread times[SUMMARY_TIMES];
    double requests_per_s, prompt_tokens_per_s, answer_tokens_per_s; /* of successful requests */
    double open;                                                     /* mean number of open requests */
};

struct summary {
    uint64_t sent, ok, failed, ends[SAMPLE_ENDS]; /* of all requests, the warm-up's included */
    double offered_per_s;
    struct summary_part all;                    /* after the warm-up */
    struct summary_part blocks[SUMMARY_BLOCKS]; /* the same time in equal parts; for rates, the time after the ramp */
    double in_time, in_time_low, in_time_high;  /* a share, and its one-sided 95 % bounds; NAN: nothing was judged */
    struct summary_tokens {
        double asked, actual; /* means */
    } prompt, cached, answer;
    bool is_growing; /* open requests pile up: the server is overloaded, whatever the latencies say so far */
    bool is_client_limited;
    bool is_short; /* under two latencies or ten responses: without a steady state, its rates are means of all of it */
};

/* Requests that were due in the first `warmup_s` are only counted. */
void summary_compute(const struct samples *samples, const struct summary_target *target, double warmup_s,
                     struct summary *out);
/* Divides the time from `from_s` to the end of the run into `count` equal parts, as for a timeline. */
void summary_divide(const struct samples *samples, const struct summary_target *target, double from_s,
                    struct summary_part *parts, size_t count);

/* One time of a request in milliseconds; NAN where it has none. */
double summary_time_of(const struct sample *sample, enum summary_time time);
/* All such times from `from_s` on, ascending: mem_free. */
double *summary_sorted(const struct samples *samples, enum summary_time time, double from_s, size_t *count);
/* Whether it has failed or is late. One that is still open counts as cancelled at its end_us. */
bool summary_is_miss(const struct sample *sample, const struct summary_target *target);

const char *summary_time_key(enum summary_time time);           /* "ttft_ms" */
const char *summary_time_name(enum summary_time time);          /* "Time to first token" */
const char *summary_percentile_key(enum summary_percentile at); /* "p50" */
double summary_percentile_share(enum summary_percentile at);    /* 0.5 */

#endif
