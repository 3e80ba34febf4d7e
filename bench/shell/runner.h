/* bench/shell/runner: plays a workload against an endpoint, in real time, and records each request.
 *
 * The loop is open: a request is sent when it is due, however many are unanswered, and none is retried. Every run has new
 * prompts, even with the same seed, so a prefix cache finds only what the workload shares on purpose. While it runs, a line
 * on standard error shows progress, and SIGINT or SIGTERM end the run with what it has. Blocks; one thread. */
#ifndef SHOAL_BENCH_SHELL_RUNNER_H
#define SHOAL_BENCH_SHELL_RUNNER_H

#include <stdint.h>

#include "base/status.h"
#include "bench/samples.h"
#include "bench/search.h"
#include "bench/shell/endpoint.h"
#include "bench/summary.h"
#include "sim/workload.h"

struct runner_config {
    struct workload *workload;
    struct workload_play play; /* it must end */
    uint32_t users;    /* not 0: a closed loop; each of so many sends its next request when its last has ended */
    const char *label; /* begins the line of progress; NULL: no such line */
    struct summary_target target;
    uint64_t misses_stop; /* not 0: no more are sent once so many have missed the target */
};

/* *out is zeroed before, and the caller's to free in any case. Failed requests are results, not errors. */
MUST_CHECK enum status runner_run(struct endpoint *endpoint, const struct runner_config *config, struct samples *out,
                                  struct error *error);
/* Plays the same requests against both, in SUMMARY_BLOCKS rounds of equal length. Only one is under load at a time, and
 * they take turns in the order A B B A, so that whatever else slows the machine slows both alike. */
MUST_CHECK enum status runner_alternate(struct endpoint *const endpoints[2], const struct runner_config *config,
                                        struct samples out[2], struct error *error);
/* Plays the workload at the rates that the search asks for, after a few requests alone. *out has the samples of
 * search->shown. LIMIT: the target is missed even without load. */
MUST_CHECK enum status runner_find(struct endpoint *endpoint, const struct runner_config *config, struct search *search,
                                   struct samples *out, struct error *error);

#endif
