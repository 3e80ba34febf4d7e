/* meter: see meter.h. */
#include "cli/optimise/meter.h"

#include <stdio.h>

#include "base/clock.h"

enum { FIRST_LINE_US = 1000000 };

static void tell(void *context, const char *phase, size_t done, size_t total)
{
    struct meter *meter = context;
    const uint64_t now_us = clock_mono_us();
    if (phase != meter->phase || done < meter->done) {
        meter->phase = phase;
        meter->first = done;
        meter->begun_us = now_us;
        progress_line_begin(&meter->line, now_us + FIRST_LINE_US);
    }
    meter->done = done;
    if (!progress_line_take_turn(&meter->line, now_us)) {
        return;
    }
    char of[32] = "", left[PROGRESS_LEFT_BYTES] = "";
    if (total > done) {
        (void)snprintf(of, sizeof(of), " of %zu", total);
    }
    if (total > done && done > meter->first) {
        const double each_s = (double)(now_us - meter->begun_us) / 1e6 / (double)(done - meter->first);
        (void)progress_time_left(each_s * (double)(total - done), left);
    }
    progress_line_show(&meter->line, "shoal %s: %s %zu%s%s", meter->command, phase, done + 1, of, left);
}

void meter_init(struct meter *meter, const char *command)
{
    *meter = (struct meter){.progress = {tell, meter}, .command = command};
}
