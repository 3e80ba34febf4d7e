/* bench/samples.c: see samples.h. */
#include "bench/samples.h"

#include "base/check.h"
#include "base/mem.h"

enum { CAPACITY_FIRST = 1024 };

struct sample *samples_add(struct samples *samples)
{
    if (samples->count == SAMPLES_MAX) {
        return NULL;
    }
    if (samples->count == samples->capacity) {
        samples->capacity = MAX_OF(2 * samples->capacity, (size_t)CAPACITY_FIRST);
        samples->list = mem_realloc_array(samples->list, samples->capacity, sizeof(struct sample));
    }
    samples->list[samples->count] = (struct sample){0};
    return &samples->list[samples->count++];
}

void samples_free(struct samples *samples)
{
    mem_free(samples->list);
    *samples = (struct samples){0};
}

const char *sample_end_name(enum sample_end end)
{
    static const char *const names[SAMPLE_ENDS] = {"ok",     "cancelled",   "refused", "error",
                                                   "broken", "unreachable", "timeout", "unsent"};
    return names[end];
}
