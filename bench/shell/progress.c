/* bench/shell/progress.c: see progress.h. */
#include "bench/shell/progress.h"

#include <math.h>
#include <stdio.h>
#include <unistd.h>

#include "base/check.h"
#include "base/os/terminal.h"
#include "bench/summary.h"
#include "bench/units.h"

enum { TERMINAL_US = 250000, LOG_US = 10000000, LINE_BYTES = 400, COLUMNS = 80 };

void progress_count(struct progress *progress, const struct sample *ended)
{
    progress->failed += sample_has_failed(ended);
    if (ended->end == SAMPLE_OK) {
        const size_t at = progress->ok++ % PROGRESS_RECENT;
        progress->recent_ttft_ms[at] = summary_time_of(ended, SUMMARY_TTFT);
        progress->recent_tpot_ms[at] = summary_time_of(ended, SUMMARY_TPOT);
    }
}

static double recent_mean(const struct progress *progress, const double *values)
{
    double sum = 0;
    double count = 0;
    for (size_t i = 0; i < MIN_OF(progress->ok, (uint64_t)PROGRESS_RECENT); i++) {
        sum += isnan(values[i]) ? 0 : values[i];
        count += !isnan(values[i]);
    }
    return count > 0 ? sum / count : NAN;
}

void progress_show(struct progress *progress, size_t open_count, uint64_t now_us)
{
    const bool is_terminal = isatty(STDERR_FILENO);
    if (progress->label == NULL || now_us < progress->shown_us + (is_terminal ? TERMINAL_US : LOG_US)) {
        return;
    }
    progress->shown_us = now_us;
    const bool has_end = isfinite(progress->span_s);
    char line[LINE_BYTES];
    (void)snprintf(line, sizeof(line), "%s%s%s%s%s  %s ok  %s failed  %zu open  TTFT %s  TPOT %s", progress->label,
                   progress->label[0] != '\0' ? "  " : "", UNITS(floor((double)now_us / 1e6), UNIT_CLOCK),
                   has_end ? " of " : "", has_end ? UNITS(progress->span_s, UNIT_CLOCK) : "",
                   UNITS(progress->ok, UNIT_NUMBER), UNITS(progress->failed, UNIT_NUMBER), open_count,
                   UNITS(recent_mean(progress, progress->recent_ttft_ms), UNIT_MS),
                   UNITS(recent_mean(progress, progress->recent_tpot_ms), UNIT_MS));
    if (is_terminal) {
        (void)fprintf(stderr, "\r%.*s\033[K", (int)terminal_columns(stderr, COLUMNS) - 1, line);
    } else {
        (void)fprintf(stderr, "%s\n", line);
    }
}

void progress_erase(const struct progress *progress)
{
    if (progress->shown_us > 0 && isatty(STDERR_FILENO)) {
        (void)fputs("\r\033[K", stderr);
    }
}
