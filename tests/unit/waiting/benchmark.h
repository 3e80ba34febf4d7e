/* benchmark: the loads of tests/bench/routing, through the real routers and proxies on virtual time.
 *
 * Clients and servers are those of play.py and servers.py there. A run takes six minutes of virtual time. */
#ifndef SHOAL_TESTS_UNIT_WAITING_BENCHMARK_H
#define SHOAL_TESTS_UNIT_WAITING_BENCHMARK_H

#include "sim/trace.h"
#include "tests/unit/waiting/world.h"

struct benchmark_load {
    const struct trace *trace; /* NULL: agents */
    double from_s, speed;      /* of the trace */
    unsigned agents;
    unsigned servers, slow_servers;
    unsigned routers;     /* 0 means 1 */
    uint32_t pool_tokens; /* of each server */
    bool is_attached;
};

/* For agents, the first third of the time is not counted, and a turn that still waits at the end counts with its wait so far. */
struct benchmark_figures {
    double p50_s, p90_s, p99_s; /* TTFT */
    double finish_s;            /* the mean time to finish */
    double finished;
    double late_share; /* with a TTFT of over 5 s */
};

/* The means of so many runs, whose requests come at slightly different times. */
struct benchmark_figures benchmark_play(const struct benchmark_load *load, unsigned timings);

#endif
