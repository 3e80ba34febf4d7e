/* inflight: see inflight.h. */
#include "base/inflight.h"

#include "base/check.h"
#include "base/mem.h"

struct tenant_jobs {
    struct list node, waiting;
    size_t started;
};

void inflight_init(struct inflight *inflight, size_t jobs_max)
{
    inflight->jobs_max = jobs_max;
    map_init(&inflight->by_tenant, SIZE_MAX); /* the caller bounds its jobs */
    list_init(&inflight->tenants);
}

void inflight_free(struct inflight *inflight, struct list *rest)
{
    LIST_FOR_EACH (node, &inflight->tenants) {
        struct tenant_jobs *jobs = LIST_ENTRY(node, struct tenant_jobs, node);
        LIST_FOR_EACH (job, &jobs->waiting) {
            list_remove(job);
            list_push_back(rest, job);
        }
        mem_free(jobs);
    }
    map_free(&inflight->by_tenant);
}

bool inflight_add(struct inflight *inflight, uint64_t tenant, struct list *job)
{
    struct tenant_jobs *jobs = map_get_u64(&inflight->by_tenant, tenant);
    if (jobs == NULL) {
        jobs = mem_new(struct tenant_jobs);
        list_init(&jobs->waiting);
        list_push_back(&inflight->tenants, &jobs->node);
        CHECK(map_put_u64(&inflight->by_tenant, tenant, jobs) == STATUS_OK);
    }
    if (jobs->started == inflight->jobs_max) {
        list_push_back(&jobs->waiting, job);
        return false;
    }
    jobs->started++;
    return true;
}

struct list *inflight_done(struct inflight *inflight, uint64_t tenant)
{
    struct tenant_jobs *jobs = map_get_u64(&inflight->by_tenant, tenant);
    struct list *next = list_first(&jobs->waiting);
    if (next != NULL) {
        list_remove(next);
    } else if (--jobs->started == 0) {
        list_remove(&jobs->node);
        mem_free(map_remove_u64(&inflight->by_tenant, tenant));
    }
    return next;
}
