/* bench/search: finds the highest rate at which a server meets a target, by asking for one run after another.
 *
 *     scout ──► bisect ──► confirm ──► done
 *                 ▲           │
 *                 └── failed ─┘
 *
 * Scouting doubles the rate in short steps until one fails, or halves it until one passes. Bisection narrows the range to
 * 5 %, in steps with requests enough to show the share that is asked for. The lower end is then run once more, with other
 * arrivals. The next step follows from the steps so far alone, so a pass by luck is corrected by the failure above or at
 * it. Pure. */
#ifndef SHOAL_BENCH_SEARCH_H
#define SHOAL_BENCH_SEARCH_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/status.h"
#include "bench/summary.h"

enum { SEARCH_STEPS_MAX = 48 };

enum search_phase { SEARCH_SCOUT, SEARCH_BISECT, SEARCH_CONFIRM };

struct search_step {
    enum search_phase phase;
    double rate, for_s;
    uint64_t misses_stop; /* with so many it has failed, and need not go on */
    /* Once it has run: */
    bool has_passed;
    struct summary summary;
};

struct search {
    /* To be set by the owner. */
    double share;      /* of the requests, which must be in time */
    double rate_first; /* 0: from the latency without load */
    double step_s;     /* 0: as long as each step needs */
    /* Results: */
    double latency_s; /* of the last run that passed */
    struct search_step steps[SEARCH_STEPS_MAX];
    size_t count;
    const struct search_step *shown; /* the last that passed, or else the last; NULL: none has run */
};

struct search_range {
    const struct search_step *passed; /* the last one at the highest rate below `failed`; NULL: none */
    const struct search_step *failed; /* at the lowest rate; NULL: none */
    bool is_confirmed;
};

/* Takes a run of a few requests, one at a time. LIMIT: all of them missed the target; the error says which part of it. */
MUST_CHECK enum status search_begin(struct search *search, const struct summary_target *target,
                                    const struct samples *alone, struct error *error);
/* False: the search is over. */
bool search_next(const struct search *search, struct search_step *out);
/* `step` is search_next's, with its summary filled in. Returns the recorded step. */
const struct search_step *search_record(struct search *search, const struct search_step *step);
struct search_range search_range(const struct search *search);

bool search_passes(const struct summary *summary, double share);
/* "passed", or why not: "first token late" */
const char *search_verdict(const struct search_step *step);
const char *search_phase_name(enum search_phase phase);

#endif
