/* sim/capacity: how many replicas a workload needs to meet a latency target, and what limits them.
 *
 * A fleet is sized for the workload's busiest window, which sim/routes plays with the product's own scheduler and router.
 * That is ten minutes of a trace, after a warm-up that is not judged. So that an answer takes seconds, a large fleet is
 * played as a part of it with that part of the load; and of a window with very many tokens only the busiest stretch is
 * played, for which sim/fluid tells what share of the window's late requests it has. The whole workload is played by
 * sim/fluid alone, which tells what scaling would save. Pure; the same question always has the same
 * answer. */
#ifndef SHOAL_SIM_CAPACITY_H
#define SHOAL_SIM_CAPACITY_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/status.h"
#include "sim/calibration.h"
#include "sim/fluid.h"
#include "sim/profile.h"
#include "sim/workload.h"

#define CAPACITY_SPREAD       0.1    /* the range is for steps that are so much faster and slower */
#define CAPACITY_SCALING_S    1800.0 /* a shorter workload says nothing about scaling */
#define CAPACITY_HEADROOM_MAX 1e6

enum {
    CAPACITY_RUNS_MAX = 160,
    CAPACITY_PERCENTILES = 3,     /* p50, p90, p99 */
    CAPACITY_REQUESTS_LEAST = 300 /* fewer show no p99 */
};

struct capacity_target {
    double ttft_s, tpot_s; /* 0: no limit */
    double share;          /* of the requests must meet both */
};

/* What a survey finds, before anything is known of replicas. */
struct capacity_load {
    struct workload *workload;
    struct workload_play play;
    bool is_steady; /* made up: one stretch is like another */
    struct profile profile;
    struct fluid_load fluid;
};

struct capacity_question {
    const struct capacity_load *load;
    const struct calibration *replica;
    struct capacity_target target;
    uint32_t spare;  /* replicas besides those needed */
    double window_s; /* 0: as above */
    bool is_exact;   /* the whole window is played, with all replicas that sim/routes can have */
    /* Called before each simulation; false ends the search with what it has. May be NULL. */
    bool (*goes_on)(void *context, uint32_t replicas, double load);
    void *context;
};

/* One simulation. */
struct capacity_run {
    uint32_t replicas;
    double load, slowness; /* factors of the rate and of steps' times */
    bool passes;
    bool is_growing; /* its queue, since there is more work than replicas: it fails, whatever was in time so far */
    bool is_cut;     /* it was ended early, since far too many were late: the rest is not known */
    double in_time, ttft_s[CAPACITY_PERCENTILES], tpot_s[CAPACITY_PERCENTILES];
    struct sim_result result;
};

enum capacity_limit { CAPACITY_UNKNOWN, CAPACITY_PROMPTS, CAPACITY_DECODING, CAPACITY_SLOTS, CAPACITY_MEMORY };

/* What is 0 was not found, since the search was ended. */
struct capacity {
    double from_s, window_s;        /* in which the target holds, and */
    double played_from_s, played_s; /* the stretch of it that was simulated; percentiles are of this */
    size_t requests;                /* that were simulated there */
    uint32_t part;                  /* 1 in so many requests and replicas were simulated */

    uint32_t replicas, replicas_low, replicas_high; /* without spares; replicas_high 0: no size is enough then */
    double headroom;                                /* the highest factor of the rate at which `replicas` pass */
    enum capacity_limit limit;                      /* that is met beyond it */
    double prefill_share;                           /* of the work that delays requests there */
    bool is_complete;

    double whole_in_time; /* over the whole workload with `replicas`, by sim/fluid */
    double scaled_mean,
        scaled_in_time; /* under sched/placement/scale, without spares; 0: too short or too steady to tell */

    struct capacity_run runs[CAPACITY_RUNS_MAX];
    size_t runs_count;
};

/* Sets `profile` and `fluid` of *load, which are zero or an earlier survey's. Free `fluid` in any case. */
MUST_CHECK enum status capacity_survey(struct capacity_load *load, struct error *error);
/* LIMIT: no size meets the target, and the error says which part of the time is in the way. */
MUST_CHECK enum status capacity_find(const struct capacity_question *question, struct capacity *out,
                                     struct error *error);
/* The whole simulation of that size at the load asked for; NULL: there is none. */
const struct capacity_run *capacity_run_of(const struct capacity *capacity, uint32_t replicas);

/* Where the busiest stretch of that length begins. */
double capacity_busiest_s(const struct capacity_question *question, double seconds);
/* The requests of a stretch, with times from its beginning, and only the share `part` of them. */
MUST_CHECK enum status capacity_record(const struct capacity_load *load, double from_s, double seconds, double part,
                                       struct trace *out, struct error *error);
/* Simulates and judges all of these requests. */
void capacity_play(const struct capacity_question *question, const struct trace *requests, uint32_t replicas,
                   struct capacity_run *out);

#endif
