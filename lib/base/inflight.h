/* inflight: limits how many jobs of one tenant are in a shared first-in, first-out queue, such as a thread pool's.
 *
 * A tenant's further jobs wait here, in order. So another tenant's job waits behind only a few of them. Pure. */
#ifndef SHOAL_BASE_INFLIGHT_H
#define SHOAL_BASE_INFLIGHT_H

#include "base/list.h"
#include "base/map.h"

struct inflight {
    size_t jobs_max; /* of each tenant */
    struct map by_tenant;
    struct list tenants;
};

void inflight_init(struct inflight *inflight, size_t jobs_max);
/* Jobs that still wait move to the end of `rest`, which may be NULL if there are none. */
void inflight_free(struct inflight *inflight, struct list *rest);
/* True: the job may start. False: it waits until inflight_done returns it. */
bool inflight_add(struct inflight *inflight, uint64_t tenant, struct list *job);
/* A job of the tenant is over. Returns the one that starts in its place, or NULL. */
struct list *inflight_done(struct inflight *inflight, uint64_t tenant);

#endif
