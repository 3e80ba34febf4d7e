/* bench/samples.c: see samples.h. */
#include "bench/samples.h"

#include "base/array.h"
#include "base/mem.h"

struct sample *samples_add(struct samples *samples)
{
    if (samples->count == SAMPLES_MAX) {
        return NULL;
    }
    ARRAY_RESERVE(samples->list, samples->capacity, samples->count + 1);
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
