/* text_jobs: see text_jobs.h. */
#include "router/request/text_jobs.h"

#include "base/check.h"

void text_jobs_init(struct text_jobs *jobs, size_t threads)
{
    CHECK(threads > 0);
    jobs->threads = threads;
    list_init(&jobs->waiting);
    list_init(&jobs->running);
}

void text_jobs_add(struct text_jobs *jobs, struct text_job *job, uint64_t came_us, size_t bytes)
{
    job->due_us = came_us + bytes / TEXT_JOB_BYTES_PER_US;
    list_push_back(&jobs->waiting, &job->node);
}

void text_jobs_add_idle(struct text_jobs *jobs, struct text_job *job)
{
    job->due_us = UINT64_MAX;
    list_push_back(&jobs->waiting, &job->node);
}

bool text_job_is_gone(const struct text_job *job)
{
    return job->gone != NULL && atomic_load_explicit(job->gone, memory_order_relaxed);
}

static size_t running_of(const struct text_jobs *jobs, uint64_t tenant)
{
    size_t running = 0;
    LIST_FOR_EACH (node, &jobs->running) {
        running += LIST_ENTRY(node, struct text_job, node)->tenant == tenant;
    }
    return running;
}

struct text_job *text_jobs_take(struct text_jobs *jobs)
{
    struct text_job *best = NULL;
    const size_t share = MAX_OF(jobs->threads, (size_t)2) - 1; /* of several threads, one is left to other tenants */
    size_t best_rank = SIZE_MAX;

    LIST_FOR_EACH (node, &jobs->waiting) {
        struct text_job *job = LIST_ENTRY(node, struct text_job, node);
        if (text_job_is_gone(job)) {
            best = job;
            break;
        }
        const size_t running = running_of(jobs, job->tenant), rank = job->due_us == UINT64_MAX ? share : running;
        if (running < share &&
            (best == NULL || rank < best_rank || (rank == best_rank && job->due_us < best->due_us))) {
            best = job;
            best_rank = rank;
        }
    }
    if (best != NULL) {
        list_remove(&best->node);
        list_push_back(&jobs->running, &best->node);
    }
    return best;
}

void text_jobs_done(struct text_job *job)
{
    list_remove(&job->node);
}
