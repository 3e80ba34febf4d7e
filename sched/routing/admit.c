/* admit: see admit.h. */
#include "sched/routing/admit.h"

#include "base/array.h"
#include "base/mem.h"

enum { DOMINANCE = 4 };

void admit_free(struct admit *admit)
{
    ARRAY_FREE(&admit->tenants);
}

enum admit_pool admit_lacks(const struct admit *admit, const struct admit_hold *hold, const size_t wanted[ADMIT_POOLS])
{
    enum admit_pool pool = ADMIT_PLACES;
    while (pool < ADMIT_POOLS && wanted[pool] <= admit->max[pool] - admit->used[pool] + hold->of[pool]) {
        pool++;
    }
    return pool;
}

void admit_set(struct admit *admit, struct admit_hold *hold, const size_t wanted[ADMIT_POOLS])
{
    size_t at = 0;
    while (at < admit->tenants.count && admit->tenants.items[at].tenant != hold->tenant) {
        at++;
    }
    if (at == admit->tenants.count) {
        *ARRAY_PUSH(&admit->tenants) = (struct admit_hold){.tenant = hold->tenant};
    }
    struct admit_hold *sum = &admit->tenants.items[at];
    for (size_t pool = 0; pool < ADMIT_POOLS; pool++) {
        admit->used[pool] = admit->used[pool] - hold->of[pool] + wanted[pool];
        sum->of[pool] = sum->of[pool] - hold->of[pool] + wanted[pool];
        hold->of[pool] = wanted[pool];
    }
    if (sum->of[ADMIT_PLACES] == 0) {
        *sum = admit->tenants.items[--admit->tenants.count];
    }
}

void admit_leave(struct admit *admit, struct admit_hold *hold)
{
    admit_set(admit, hold, (const size_t[ADMIT_POOLS]){0});
}

bool admit_find_rival(const struct admit *admit, enum admit_pool pool, uint64_t tenant, size_t more,
                      struct admit_rival *out)
{
    size_t own = more, most = 0;
    for (size_t i = 0; i < admit->tenants.count; i++) {
        const struct admit_hold *sum = &admit->tenants.items[i];
        if (sum->tenant == tenant) {
            own += sum->of[pool];
        } else if (sum->of[pool] > most) {
            most = sum->of[pool];
            out->tenant = sum->tenant;
        }
    }
    out->dominates = most > admit->max[pool] / DOMINANCE && most / DOMINANCE >= own;
    return most > own;
}

bool admit_is_half_full(const struct admit *admit)
{
    bool is = false;
    for (size_t pool = 0; pool < ADMIT_POOLS; pool++) {
        is |= admit->used[pool] > admit->max[pool] / 2;
    }
    return is;
}
