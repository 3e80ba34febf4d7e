/* sched/routing/admit: the pools that a router's open requests share, and how much each tenant holds of them.
 *
 * A tenant alone may use all of a pool. When one is full, the tenant that holds the most of it gives way. Pure. */
#ifndef SHOAL_SCHED_ROUTING_ADMIT_H
#define SHOAL_SCHED_ROUTING_ADMIT_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum admit_pool { ADMIT_PLACES, ADMIT_BODIES, ADMIT_MEMORY, ADMIT_POOLS }; /* the last two in bytes */

/* What a request holds, or all requests of a tenant. */
struct admit_hold {
    uint64_t tenant;
    size_t of[ADMIT_POOLS];
};

struct admit {
    size_t max[ADMIT_POOLS], used[ADMIT_POOLS];
    struct {
        struct admit_hold *items;
        size_t count, capacity;
    } tenants; /* that hold a place */
};

/* The tenant that must give way to another. */
struct admit_rival {
    uint64_t tenant;
    bool dominates; /* it holds so much more that even its running requests may be shed */
};

void admit_free(struct admit *admit);
/* The first pool that has no room for a hold to become `wanted`; ADMIT_POOLS: all have. */
enum admit_pool admit_lacks(const struct admit *admit, const struct admit_hold *hold, const size_t wanted[ADMIT_POOLS]);
/* A hold begins with zeros, and has a place until admit_leave. Leaving twice does no harm. */
void admit_set(struct admit *admit, struct admit_hold *hold, const size_t wanted[ADMIT_POOLS]);
void admit_leave(struct admit *admit, struct admit_hold *hold);
/* False: with so much more, the tenant itself would hold the most of the pool. */
bool admit_find_rival(const struct admit *admit, enum admit_pool pool, uint64_t tenant, size_t more,
                      struct admit_rival *out);
bool admit_is_half_full(const struct admit *admit); /* more than half of some pool is used */

#endif
