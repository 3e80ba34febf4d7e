/* bench/schedule.c: see schedule.h. */
#include "bench/schedule.h"

#include <math.h>

#include "base/check.h"
#include "base/mem.h"

static uint64_t own_time_us(const struct schedule *schedule)
{
    return (uint64_t)llround(schedule->request.at_s * 1e6);
}

void schedule_init(struct schedule *schedule, struct workload *workload, const struct workload_play *play,
                   uint32_t users, uint64_t from_us, uint64_t until_us)
{
    *schedule = (struct schedule){.workload = workload,
                                  .until_us = until_us,
                                  .users = users,
                                  .starting = users,
                                  .ready_us = mem_new_array(uint64_t, users)};
    struct workload_play played = *play;
    if (users > 0) { /* the workload's clock says nothing here */
        played.repeats = play->for_s > 0;
        played.for_s = 0;
        played.seed += from_us;
    }
    workload_start(workload, &played);
    do {
        schedule->has_request = workload_next(workload, &schedule->request);
    } while (schedule->has_request && users == 0 && own_time_us(schedule) < from_us);
}

void schedule_free(struct schedule *schedule)
{
    mem_free(schedule->ready_us);
}

uint64_t schedule_due_us(const struct schedule *schedule, uint64_t now_us)
{
    if (!schedule->has_request) {
        return SCHEDULE_NEVER;
    }
    const uint64_t due_us = schedule->users == 0        ? own_time_us(schedule)
                            : schedule->starting > 0    ? now_us
                            : schedule->ready_count > 0 ? schedule->ready_us[schedule->ready_first]
                                                        : SCHEDULE_NEVER;
    return due_us < schedule->until_us ? due_us : SCHEDULE_NEVER;
}

void schedule_stop(struct schedule *schedule)
{
    schedule->has_request = false;
}

void schedule_on_sent(struct schedule *schedule)
{
    if (schedule->starting > 0) {
        schedule->starting--;
    } else if (schedule->users > 0) {
        schedule->ready_first = (schedule->ready_first + 1) % schedule->users;
        schedule->ready_count--;
    }
    schedule->has_request = workload_next(schedule->workload, &schedule->request);
}

void schedule_on_ended(struct schedule *schedule, bool has_failed, uint64_t now_us)
{
    if (schedule->users == 0) {
        return;
    }
    CHECK(schedule->ready_count < schedule->users);
    const uint64_t ready_us = now_us + (has_failed ? SCHEDULE_BACKOFF_US : 0);
    uint32_t at = schedule->ready_first + schedule->ready_count++;
    for (; at > schedule->ready_first && schedule->ready_us[(at - 1) % schedule->users] > ready_us; at--) {
        schedule->ready_us[at % schedule->users] = schedule->ready_us[(at - 1) % schedule->users];
    }
    schedule->ready_us[at % schedule->users] = ready_us;
}

struct workload_play schedule_exact(struct workload *workload, struct workload_play play)
{
    struct workload_play counted = play;
    struct workload_request request;
    double last_s = 0;
    double next_s = 0; /* of the first request that is too many */
    counted.for_s = 0;
    counted.requests = (uint64_t)fmax(1, round(play.rate * play.for_s)) + 1;
    workload_start(workload, &counted);
    while (workload_next(workload, &request)) {
        last_s = next_s;
        next_s = request.at_s;
    }
    if (next_s > 0) {
        play.rate *= (last_s + next_s) / 2 / play.for_s;
    }
    return play;
}
