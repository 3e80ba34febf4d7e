/* proto/schedule: a model's range of replicas by the time of the week.
 *
 *   Europe/Berlin mon-fri 08:00-18:00 4..8; sat,sun 10:00-14:00 2..4; daily 22:00-06:00 0..2
 *
 * A time zone comes first, and then windows. A window that ends before it begins lasts into the next day. The first window that has a
 * time decides its range, and outside of all windows the model's own range holds. Times are those of the zone's clocks, in seconds
 * since Monday 00:00. Pure. */
#ifndef SHOAL_PROTO_SCHEDULE_H
#define SHOAL_PROTO_SCHEDULE_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/bytes.h"

enum { SCHEDULE_WINDOWS_MAX = 16, SCHEDULE_ZONE_BYTES = 64, SCHEDULE_WEEK_S = 7 * 86400 };

extern const char *const schedule_days[7]; /* from "mon" */

struct schedule_range {
    uint32_t least, most;
};

struct schedule {
    char zone[SCHEDULE_ZONE_BYTES];
    struct schedule_window {
        unsigned days; /* on which it begins: a bit for each, from Monday */
        uint32_t from_s, length_s;
        struct schedule_range range;
    } windows[SCHEDULE_WINDOWS_MAX];
    size_t count;
};

/* Returns what is wrong with the text, or NULL. */
const char *schedule_read(struct bytes text, struct schedule *out);
/* "mon 06:00". */
bool schedule_read_time(struct bytes text, uint32_t *week_s);
/* Of a time since 1970, where clocks are so far ahead of UTC. */
uint32_t schedule_week_s(uint64_t time_s, int32_t offset_s);

struct schedule_range schedule_hull(const struct schedule *schedule); /* which has the ranges of all windows */
/* The range at that time. Its minimum rises early by twice a replica's start-up time, which is 0 if it is not known. */
struct schedule_range schedule_range(const struct schedule *schedule, struct schedule_range usual, uint32_t week_s,
                                     uint64_t start_ms);
/* Seconds until the next time of day at which a window begins or ends, on any day: 1 to a day. */
uint32_t schedule_next_edge_s(const struct schedule *schedule, uint32_t week_s);
/* Seconds until the windows give another range, which is *next; 0: they never do. */
uint32_t schedule_next_range(const struct schedule *schedule, struct schedule_range usual, uint32_t week_s,
                             struct schedule_range *next);
/* The position of a window that never decides, because earlier ones have all its hours, such as *behind. The count: there is none. */
size_t schedule_find_hidden(const struct schedule *schedule, size_t *behind);

#endif
