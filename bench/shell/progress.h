/* bench/shell/progress: a run's line of progress on standard error.
 *
 * On a terminal the line is rewritten in place, and erased at the end. Elsewhere, as in a CI log, one is added every ten
 * seconds. */
#ifndef SHOAL_BENCH_SHELL_PROGRESS_H
#define SHOAL_BENCH_SHELL_PROGRESS_H

#include <stddef.h>
#include <stdint.h>

#include "bench/samples.h"

enum { PROGRESS_RECENT = 64 };

struct progress {
    /* To be set by the owner. */
    const char *label; /* NULL: nothing is shown */
    double span_s;     /* INFINITY: not known */
    /* Private: */
    uint64_t ok, failed, shown_us;
    double recent_ttft_ms[PROGRESS_RECENT], recent_tpot_ms[PROGRESS_RECENT]; /* rings */
};

void progress_count(struct progress *progress, const struct sample *ended);
/* Call it often; it decides when to write. */
void progress_show(struct progress *progress, size_t open_count, uint64_t now_us);
void progress_erase(const struct progress *progress);

#endif
