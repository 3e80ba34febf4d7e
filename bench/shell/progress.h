/* bench/shell/progress: what a run's line of progress says: its counts, and the latencies of its latest requests. */
#ifndef SHOAL_BENCH_SHELL_PROGRESS_H
#define SHOAL_BENCH_SHELL_PROGRESS_H

#include <stddef.h>
#include <stdint.h>

#include "base/os/progress.h"
#include "bench/samples.h"

enum { PROGRESS_RECENT = 64 };

struct progress {
    /* To be set by the owner. */
    const char *label;         /* NULL: nothing is shown */
    double span_s;             /* INFINITY: not known */
    struct progress_line line; /* the owner begins and erases it */
    /* Private: */
    uint64_t ok, failed;
    double recent_ttft_ms[PROGRESS_RECENT], recent_tpot_ms[PROGRESS_RECENT]; /* rings */
};

void progress_count(struct progress *progress, const struct sample *ended);
/* Call it often; it decides when to write. */
void progress_show(struct progress *progress, size_t open_count, uint64_t now_us);

#endif
