/* bench/schedule: when each request of a run is due.
 *
 * In an open loop that is the workload's own time, whatever the server does. In a closed loop the workload gives only the
 * requests, and each user's next one is due when the last has ended. Times count from the beginning of the run. Pure. */
#ifndef SHOAL_BENCH_SCHEDULE_H
#define SHOAL_BENCH_SCHEDULE_H

#include <stdbool.h>
#include <stdint.h>

#include "sim/workload.h"

#define SCHEDULE_NEVER UINT64_MAX

enum {
    SCHEDULE_BACKOFF_US = 100000
}; /* a user waits so long after a failure, or a dead server would be asked in a spin */

struct schedule {
    struct workload_request request; /* the next one */
    /* Private: */
    struct workload *workload;
    uint64_t until_us;
    bool has_request;
    uint32_t users, starting; /* so many have not sent their first request */
    uint64_t *ready_us;       /* a ring: since when each of the other users waits to send */
    uint32_t ready_first, ready_count;
};

/* For the part of the play from from_us to before until_us. users 0: an open loop. */
void schedule_init(struct schedule *schedule, struct workload *workload, const struct workload_play *play,
                   uint32_t users, uint64_t from_us, uint64_t until_us);
void schedule_free(struct schedule *schedule);

/* Of schedule->request. SCHEDULE_NEVER: none is, at least until a request ends. */
uint64_t schedule_due_us(const struct schedule *schedule, uint64_t now_us);
/* Nothing more is due. */
void schedule_stop(struct schedule *schedule);
void schedule_on_sent(struct schedule *schedule);
void schedule_on_ended(struct schedule *schedule, bool has_failed, uint64_t now_us);

/* The play, sped up or slowed down so that it has play.rate * play.for_s requests. A few hundred random arrivals miss
 * their rate by 5 %, and the first minutes of a trace may have any rate. */
struct workload_play schedule_exact(struct workload *workload, struct workload_play play);

#endif
