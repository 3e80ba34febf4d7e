/* cli/up/ending: see ending.h. */
#include "cli/up/ending.h"

#include <inttypes.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <time.h>

#include "base/buf.h"
#include "base/check.h"
#include "base/clock.h"
#include "base/mem.h"
#include "net/proc.h"

enum { POLL_MS = 20, EMPTY_LOOKS = 3, NAMES_BYTES_MAX = 240 };

/* From being asked to being killed. The supervisor allows its children 10 s; a router lets streams end for as long. */
static const uint64_t patience_us[PROCESS_KINDS] = {[PROCESS_SUPERVISOR] = 13000000,
                                                    [PROCESS_ROUTER] = 10000000,
                                                    [PROCESS_AGENT] = 10000000,
                                                    [PROCESS_ENGINE] = 4000000,
                                                    [PROCESS_COORDINATOR] = 4000000};

/* Routers and agents end together. */
static unsigned turn_of(enum process_kind kind)
{
    return kind == PROCESS_AGENT ? PROCESS_ROUTER : kind;
}

static struct ending_asked *find_asked(struct ending *ending, const struct process *process)
{
    for (size_t i = 0; i < ending->asked_count; i++) {
        struct ending_asked *asked = &ending->asked[i];
        if (asked->pid == process->pid && asked->start_ticks == process->start_ticks)
            return asked;
    }
    return NULL;
}

void ending_step(struct ending *ending, const struct process *living, size_t count, uint64_t now_us, int *signals)
{
    unsigned turn = PROCESS_KINDS;
    for (size_t i = 0; i < count; i++)
        turn = MIN_OF(turn, turn_of(living[i].kind));
    for (size_t i = 0; i < count; i++) {
        const struct ending_asked *asked = find_asked(ending, &living[i]);
        signals[i] = 0;
        if (asked != NULL) {
            signals[i] = now_us - asked->at_us >= patience_us[living[i].kind] ? SIGKILL : 0;
        } else if (turn_of(living[i].kind) == turn && ending->asked_count < PROCESSES_MAX) {
            ending->asked[ending->asked_count++] =
                (struct ending_asked){.pid = living[i].pid, .start_ticks = living[i].start_ticks, .at_us = now_us};
            signals[i] = SIGTERM;
        }
    }
}

static void count_found(const struct process *living, size_t count, struct ending_found *found)
{
    *found = (struct ending_found){.total = count};
    for (size_t i = 0; i < count; i++) {
        size_t same = 0;
        while (same < i && (living[same].kind != living[i].kind || strcmp(living[same].name, living[i].name) != 0))
            same++;
        found->counts[living[i].kind] += same == i;
    }
}

static enum status say_what_runs(const struct process *living, size_t count, double timeout_s, struct error *error)
{
    struct buf names;
    buf_init(&names, NAMES_BYTES_MAX);
    for (size_t i = 0; i < count; i++) {
        char name[64];
        process_describe(&living[i], name, sizeof(name));
        buf_printf(&names, "%s%s (process %d)", i > 0 ? ", " : "", name, living[i].pid);
    }
    enum status status = error_set(error, STATUS_TIMEOUT,
                                   "still running after %.0f s: %s%s; run again with a longer --timeout to kill them",
                                   timeout_s, buf_text(&names), names.overflow ? " and others" : "");
    buf_free(&names);
    return status;
}

/* Leaves out those that are not ours to end; the first of them is named in `error`. */
static size_t drop_denied(struct ending *ending, struct process *living, size_t count, struct error *error)
{
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        const struct ending_asked *asked = find_asked(ending, &living[i]);
        if (asked == NULL || !asked->denied) {
            living[kept++] = living[i];
        } else if (error->status != STATUS_DENIED) {
            char name[64];
            process_describe(&living[i], name, sizeof(name));
            (void)error_set(
                error, STATUS_DENIED,
                "permission denied: %s (process %d) belongs to another user; run this as that user, or as root", name,
                living[i].pid);
        }
    }
    return kept;
}

static void send_signals(struct ending *ending, const struct process *living, size_t count, const int *signals)
{
    for (size_t i = 0; i < count; i++) {
        if (signals[i] != 0 && proc_kill(living[i].pid, living[i].start_ticks, signals[i]) == STATUS_DENIED)
            find_asked(ending, &living[i])->denied = true;
    }
}

enum status ending_run(const char *dir, double timeout_s, struct ending_found *found, struct error *error)
{
    const struct timespec pause = {.tv_nsec = POLL_MS * 1000000};
    const uint64_t deadline_us = clock_mono_us() + (uint64_t)(timeout_s * 1e6);
    struct process *living = mem_new_array(struct process, PROCESSES_MAX);
    struct ending *ending = mem_new(struct ending);
    int *signals = mem_new_array(int, PROCESSES_MAX);
    enum status status = STATUS_OK;
    *found = (struct ending_found){0};
    *error = (struct error){0};
    for (unsigned empty_looks = 0; status == STATUS_OK && empty_looks < EMPTY_LOOKS;) {
        const size_t count = drop_denied(ending, living, processes_find(dir, living), error);
        empty_looks = count == 0 ? empty_looks + 1 : 0;
        if (found->total == 0)
            count_found(living, count, found);
        ending_step(ending, living, count, clock_mono_us(), signals);
        send_signals(ending, living, count, signals);
        if (count > 0 && clock_mono_us() >= deadline_us)
            status = say_what_runs(living, count, timeout_s, error);
        (void)nanosleep(&pause, NULL); /* not our children: their end can only be looked for */
    }
    mem_free(signals);
    mem_free(ending);
    mem_free(living);
    return status == STATUS_OK ? error->status : status;
}
