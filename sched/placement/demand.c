/* sched/placement/demand.c: see demand.h. */
#include "sched/placement/demand.h"

#include <string.h>

#include "base/array.h"
#include "base/check.h"

static int compare(const struct demand *a, const struct demand *b)
{
    const int order = strcmp(a->tenant, b->tenant);
    return order != 0 ? order : strcmp(a->model, b->model);
}

static size_t lower_bound(const struct demands *demands, const struct demand *sought)
{
    size_t low = 0;
    for (size_t high = demands->count; low < high;) {
        const size_t middle = (low + high) / 2;
        if (compare(&demands->items[middle], sought) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

static struct demand named(struct bytes tenant, struct bytes model)
{
    struct demand demand = {0};
    bytes_to_text(demand.tenant, sizeof(demand.tenant), tenant);
    bytes_to_text(demand.model, sizeof(demand.model), model);
    return demand;
}

struct demand *demands_find(struct demands *demands, struct bytes tenant, struct bytes model)
{
    const struct demand sought = named(tenant, model);
    const size_t at = lower_bound(demands, &sought);
    return at < demands->count && compare(&demands->items[at], &sought) == 0 ? &demands->items[at] : NULL;
}

bool demands_note(struct demands *demands, struct bytes tenant, struct bytes model, uint64_t left_ms,
                  uint64_t active_ms, uint64_t now_us)
{
    struct demand noted = named(tenant, model), *known = demands_find(demands, tenant, model);
    noted.until_us = now_us + 1000 * left_ms;
    noted.active_until_us = active_ms > 0 ? now_us + 1000 * active_ms : 0;
    if (known != NULL) {
        known->unmet_us = active_ms > 0 && now_us >= known->active_until_us ? 0 : known->unmet_us;
        known->until_us = MAX_OF(known->until_us, noted.until_us);
        known->active_until_us = MAX_OF(known->active_until_us, noted.active_until_us);
        return false;
    }
    const size_t at = lower_bound(demands, &noted);
    (void)ARRAY_PUSH(demands);
    memmove(&demands->items[at + 1], &demands->items[at], (demands->count - 1 - at) * sizeof(noted));
    demands->items[at] = noted;
    if (demands->count <= DEMANDS_MAX) {
        return true;
    }
    size_t oldest = at;
    for (size_t i = 0; i < demands->count; i++) {
        oldest = demands->items[i].until_us < demands->items[oldest].until_us ? i : oldest;
    }
    demands_remove(demands, oldest);
    return oldest != at;
}

void demands_remove(struct demands *demands, size_t at)
{
    memmove(&demands->items[at], &demands->items[at + 1], (--demands->count - at) * sizeof(*demands->items));
}
