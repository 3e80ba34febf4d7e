/* Fuzzes proto/schedule: whatever it reads, the range at any time lies within the model's own. */
#include <stddef.h>
#include <stdint.h>

#include "base/check.h"
#include "proto/schedule.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct schedule_range usual = {1, 8};
    struct schedule schedule;
    uint32_t week_s = 0;
    CHECK(!schedule_read_time(bytes_of(data, size), &week_s) || week_s < SCHEDULE_WEEK_S);
    if (schedule_read(bytes_of(data, size), &schedule) != NULL) {
        return 0;
    }
    for (week_s = 0; week_s < SCHEDULE_WEEK_S; week_s += 9973) {
        const struct schedule_range range = schedule_range(&schedule, usual, week_s, 0);
        CHECK(usual.least <= range.least && range.least <= range.most && range.most <= usual.most);
    }
    return 0;
}
