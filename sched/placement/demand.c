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

bool demands_note(struct demands *demands, struct bytes tenant, struct bytes model, uint64_t left_ms,
                  uint64_t active_ms, uint64_t now_us)
{
    struct demand noted = {.until_us = now_us + 1000 * left_ms,
                           .active_until_us = active_ms > 0 ? now_us + 1000 * active_ms : 0};
    bytes_to_text(noted.tenant, sizeof(noted.tenant), tenant);
    bytes_to_text(noted.model, sizeof(noted.model), model);
    const size_t at = lower_bound(demands, &noted);
    if (at < demands->count && compare(&demands->items[at], &noted) == 0) {
        struct demand *known = &demands->items[at];
        known->until_us = MAX_OF(known->until_us, noted.until_us);
        known->active_until_us = MAX_OF(known->active_until_us, noted.active_until_us);
        return false;
    }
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
