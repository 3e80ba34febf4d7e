/* router/request/text_jobs: in which order the text threads work.
 *
 * The tenants with the fewest running jobs go first.
 * Of their jobs, the shortest goes first, but nothing waits for ever: a job is due when it came, plus time in proportion to its
 * length, and the one that is due first is next. So a chat of 15 MB lets short ones pass for a few seconds. One tenant's
 * jobs never hold all threads; what nobody waits for runs when there is nothing else. Jobs whose client went are handed
 * out at once, since they are over as soon as somebody looks at them. Pure, but for `gone`, which the loop's thread sets;
 * the caller locks. */
#ifndef SHOAL_ROUTER_REQUEST_TEXT_JOBS_H
#define SHOAL_ROUTER_REQUEST_TEXT_JOBS_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/list.h"

enum { TEXT_JOB_BYTES_PER_US = 4 };

struct text_job {
    struct list node;
    uint64_t tenant;
    uint64_t due_us;
    const atomic_bool *gone; /* NULL: somebody always waits */
};

struct text_jobs {
    struct list waiting, running;
    size_t threads;
};

void text_jobs_init(struct text_jobs *jobs, size_t threads);
void text_jobs_add(struct text_jobs *jobs, struct text_job *job, uint64_t came_us, size_t bytes);
void text_jobs_add_idle(struct text_jobs *jobs, struct text_job *job);
/* The next one, which is running from now on. NULL: nothing waits that may run now. */
struct text_job *text_jobs_take(struct text_jobs *jobs);
void text_jobs_done(struct text_job *job);
bool text_job_is_gone(const struct text_job *job);

#endif
