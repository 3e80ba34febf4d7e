/* pull_watch: see pull_watch.h. */
#include "cli/local/pull_watch.h"

#include <signal.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>

#include "base/amounts.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/os/progress.h"

enum { STILL_US = 300000, RATE_US = 3000000 };

static atomic_int interrupted; /* any thread of a download may get the signal */

static struct {
    const char *command;
    bool quiet;
    struct progress_line line;
    unsigned quarters; /* that were told */
    char file[256];
    uint64_t done, total, drawn_us;
    uint64_t since_us, since_done, next_us, next_done; /* the rate is that since then, and soon since the next */
} shown;

static struct sigaction before_int, before_term;

static void on_signal(int number)
{
    (void)number;
    interrupted = 1;
}

static void say(void *context, const char *text)
{
    (void)context;
    progress_line_erase(&shown.line);
    fprintf(stderr, "shoal %s: %s\n", shown.command, text);
}

/* Bytes a second over the last few seconds; 0: not known yet. */
static double rate_of(const char *file, uint64_t done, uint64_t now_us)
{
    if (strncmp(shown.file, file, sizeof shown.file - 1) != 0 ||
        done < shown.since_done) { /* what was there is no speed */
        snprintf(shown.file, sizeof shown.file, "%s", file);
        shown.since_us = shown.next_us = now_us;
        shown.since_done = shown.next_done = done;
    }
    if (now_us - shown.next_us > RATE_US) {
        shown.since_us = shown.next_us;
        shown.since_done = shown.next_done;
        shown.next_us = now_us;
        shown.next_done = done;
    }
    const uint64_t passed_us = now_us - shown.since_us;
    return passed_us < RATE_US / 10 ? 0 : (double)(done - shown.since_done) * 1e6 / (double)passed_us;
}

/* " 37 % of 4.1 GB, 45 MB/s, 58 s left" */
static void describe(uint64_t done, uint64_t total, double rate, char *out, size_t size)
{
    char whole[32], speed[32], left[PROGRESS_LEFT_BYTES];
    int used =
        total == HUB_SIZE_UNKNOWN || total == 0
            ? snprintf(out, size, "%s", amounts_bytes(done, whole))
            : snprintf(out, size, "%.0f %% of %s", (double)done * 100 / (double)total, amounts_bytes(total, whole));
    if (rate >= 1)
        used += snprintf(out + used, size - (size_t)used, ", %s/s", amounts_bytes((uint64_t)rate, speed));
    if (rate >= 1 && total != HUB_SIZE_UNKNOWN && done < total)
        snprintf(out + used, size - (size_t)used, "%s", progress_time_left((double)(total - done) / rate, left));
}

/* One line over the last one. */
static void draw(const char *text, uint64_t now_us)
{
    const size_t room = progress_line_columns(), taken = strlen(text) + 2, length = strlen(shown.file);
    const size_t kept = room > taken ? MIN_OF(length, room - taken) : 0; /* the end of a name tells more */
    progress_line_show(&shown.line, "%s  %s", shown.file + (length - kept), text);
    shown.drawn_us = now_us;
}

static void moved(void *context, const char *file, uint64_t done, uint64_t total)
{
    const uint64_t now_us = clock_mono_us();
    const double rate = rate_of(file, done, now_us);
    const unsigned quarter = total == HUB_SIZE_UNKNOWN || total == 0 ? 0 : (unsigned)((double)done * 4 / (double)total);
    char text[160];
    (void)context;
    shown.done = done;
    shown.total = total;
    if (shown.quiet || (shown.line.is_live && !progress_line_take_turn(&shown.line, now_us)))
        return;
    describe(done, total, rate, text, sizeof text);
    if (shown.line.is_live)
        draw(text, now_us);
    else if (quarter > shown.quarters)
        fprintf(stderr, "shoal %s: %s  %s\n", shown.command, file, text);
    shown.quarters = MAX_OF(shown.quarters, quarter);
}

/* Is asked all the time, also when nothing comes: the line must not promise what was. */
static bool cancelled(void *context)
{
    if (shown.line.is_drawn && clock_mono_us() - shown.drawn_us > STILL_US) {
        char file[sizeof shown.file];
        memcpy(file, shown.file, sizeof file);
        moved(context, file, shown.done, shown.total);
    }
    return interrupted != 0;
}

struct hub_watch pull_watch_open(const char *command, bool quiet)
{
    const struct sigaction action = {.sa_handler = on_signal, .sa_flags = (int)SA_RESETHAND};
    memset(&shown, 0, sizeof shown);
    shown.command = command;
    shown.quiet = quiet;
    progress_line_begin(&shown.line, PROGRESS_NEVER);
    interrupted = 0;
    (void)sigaction(SIGINT, &action, &before_int);
    (void)sigaction(SIGTERM, &action, &before_term);
    return (struct hub_watch){.cancelled = cancelled, .say = say, .moved = moved};
}

void pull_watch_close(void)
{
    progress_line_erase(&shown.line);
    (void)sigaction(SIGINT, &before_int, NULL);
    (void)sigaction(SIGTERM, &before_term, NULL);
}
