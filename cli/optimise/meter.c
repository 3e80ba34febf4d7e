/* meter: see meter.h. */
#include "cli/optimise/meter.h"

#include <stdio.h>
#include <unistd.h>

#include "base/clock.h"

enum { REDRAW_US = 100000, FIRST_LINE_US = 1000000, NEXT_LINE_US = 10000000 };

static void print_left(double seconds)
{
    if (seconds < 100) {
        (void)fprintf(stderr, ", %.0f s left", seconds);
    } else if (seconds < 6000) {
        (void)fprintf(stderr, ", %.0f min left", seconds / 60);
    } else {
        (void)fprintf(stderr, ", %.1f h left", seconds / 3600);
    }
}

static void tell(void *context, const char *phase, size_t done, size_t total)
{
    struct meter *meter = context;
    const uint64_t now_us = clock_mono_us();
    if (phase != meter->phase || done < meter->done) {
        meter->phase = phase;
        meter->first = done;
        meter->begun_us = now_us;
        meter->due_us = now_us + (meter->is_live ? 0 : FIRST_LINE_US);
    }
    meter->done = done;
    if (now_us < meter->due_us) {
        return;
    }
    meter->due_us = now_us + (meter->is_live ? REDRAW_US : NEXT_LINE_US);
    meter_clear(meter);
    (void)fprintf(stderr, "shoal %s: %s %zu", meter->command, phase, done + 1);
    if (total > done) {
        (void)fprintf(stderr, " of %zu", total);
    }
    if (total > done && done > meter->first) {
        print_left((double)(now_us - meter->begun_us) / 1e6 * (double)(total - done) / (double)(done - meter->first));
    }
    (void)fputs(meter->is_live ? "" : "\n", stderr);
    meter->is_drawn = meter->is_live;
}

void meter_init(struct meter *meter, const char *command)
{
    *meter = (struct meter){.progress = {tell, meter}, .command = command, .is_live = isatty(STDERR_FILENO)};
}

void meter_clear(struct meter *meter)
{
    if (meter->is_drawn) {
        (void)fputs("\r\033[K", stderr);
    }
    meter->is_drawn = false;
}
