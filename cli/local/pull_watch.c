/* pull_watch: see pull_watch.h. */
#include "cli/local/pull_watch.h"

#include <signal.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/check.h"
#include "base/clock.h"
#include "base/os/terminal.h"
#include "cli/common/amounts.h"

enum { REDRAW_US = 100000, STILL_US = 300000, RATE_US = 3000000, WIDTH = 80 };

static volatile sig_atomic_t interrupted;

static struct {
    const char *command;
    bool quiet, live, drawn; /* on a terminal; with a line that is to be redrawn */
    unsigned quarters;       /* that were told */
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

static void erase(void)
{
    if (shown.drawn)
        fputs("\r\033[K", stderr);
    shown.drawn = false;
}

static void say(void *context, const char *text)
{
    (void)context;
    erase();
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

static const char *time_text(double seconds, char out[32])
{
    if (seconds < 100)
        snprintf(out, 32, "%.0f s left", seconds);
    else if (seconds < 6000)
        snprintf(out, 32, "%.0f min left", seconds / 60);
    else
        snprintf(out, 32, "%.1f h left", seconds / 3600);
    return out;
}

/* " 37 % of 4.1 GB, 45 MB/s, 58 s left" */
static void describe(uint64_t done, uint64_t total, double rate, char *out, size_t size)
{
    char whole[32], speed[32], left[32];
    int used =
        total == HUB_SIZE_UNKNOWN || total == 0
            ? snprintf(out, size, "%s", amounts_bytes(done, whole))
            : snprintf(out, size, "%.0f %% of %s", (double)done * 100 / (double)total, amounts_bytes(total, whole));
    if (rate >= 1)
        used += snprintf(out + used, size - (size_t)used, ", %s/s", amounts_bytes((uint64_t)rate, speed));
    if (rate >= 1 && total != HUB_SIZE_UNKNOWN && done < total)
        snprintf(out + used, size - (size_t)used, ", %s", time_text((double)(total - done) / rate, left));
}

/* One line over the last one. */
static void draw(const char *text, uint64_t now_us)
{
    const size_t room = terminal_columns(stderr, WIDTH) - 1, taken = strlen(text) + 2, length = strlen(shown.file);
    const size_t kept = room > taken ? MIN_OF(length, room - taken) : 0; /* the end of a name tells more */
    fprintf(stderr, "\r\033[K%s  %.*s", shown.file + (length - kept), (int)(room - MIN_OF(room, kept + 2)), text);
    shown.drawn = true;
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
    if (shown.quiet || (shown.live && now_us - shown.drawn_us < REDRAW_US))
        return;
    describe(done, total, rate, text, sizeof text);
    if (shown.live)
        draw(text, now_us);
    else if (quarter > shown.quarters)
        fprintf(stderr, "shoal %s: %s  %s\n", shown.command, file, text);
    shown.quarters = MAX_OF(shown.quarters, quarter);
}

/* Is asked all the time, also when nothing comes: the line must not promise what was. */
static bool cancelled(void *context)
{
    if (shown.drawn && clock_mono_us() - shown.drawn_us > STILL_US) {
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
    shown.live = isatty(STDERR_FILENO) == 1;
    interrupted = 0;
    (void)sigaction(SIGINT, &action, &before_int);
    (void)sigaction(SIGTERM, &action, &before_term);
    return (struct hub_watch){.cancelled = cancelled, .say = say, .moved = moved};
}

void pull_watch_close(void)
{
    erase();
    (void)sigaction(SIGINT, &before_int, NULL);
    (void)sigaction(SIGTERM, &before_term, NULL);
}
