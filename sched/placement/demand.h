/* sched/placement/demand: which confined tenants have asked for which models lately, whether they were served or refused.
 *
 * Each router keeps a table of its own requests, and each coordinator merges what the routers report into another. So the
 * demand outlives the restart of either, and a change of leader. Pure. */
#ifndef SHOAL_SCHED_PLACEMENT_DEMAND_H
#define SHOAL_SCHED_PLACEMENT_DEMAND_H

#include <stdbool.h>
#include <stdint.h>

#include "base/bytes.h"

enum {
    DEMANDS_MAX = 1024,   /* beyond that, the oldest is forgotten */
    DEMAND_MS = 86400000, /* after the last request */
    DEMAND_ACTIVE_MS = 900000,
    DEMAND_FALLBACK_MS = 30000 /* active for so long, if the client had asked for another model */
};

struct demand {
    char tenant[65], model[97];
    uint64_t until_us;
    uint64_t active_until_us; /* a client, not a batch, has asked a short while ago */
    uint64_t unmet_us;        /* since when the table's owner finds no replica inside; 0 again when it becomes active */
};

/* Sorted by tenant, then model. Zeroed at first; ARRAY_FREE. */
struct demands {
    struct demand *items;
    size_t count, capacity;
};

/* Makes the demand last, and stay active, for at least so long. True: it is new. */
bool demands_note(struct demands *demands, struct bytes tenant, struct bytes model, uint64_t left_ms,
                  uint64_t active_ms, uint64_t now_us);
struct demand *demands_find(struct demands *demands, struct bytes tenant, struct bytes model); /* NULL: none */
void demands_remove(struct demands *demands, size_t at);

static inline void demand_judge(struct demand *demand, bool is_met, uint64_t now_us)
{
    demand->unmet_us = is_met ? 0 : demand->unmet_us != 0 ? demand->unmet_us : now_us;
}

static inline uint64_t demand_ms_until(uint64_t until_us, uint64_t now_us)
{
    return until_us > now_us ? (until_us - now_us) / 1000 : 0;
}

#endif
