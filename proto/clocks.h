/* proto/clocks: when leaders and routers take a clock to be wrong. coordinator/control/members/cluster_time.h has the rule. */
#ifndef SHOAL_PROTO_CLOCKS_H
#define SHOAL_PROTO_CLOCKS_H

#include <stdbool.h>
#include <stdint.h>

enum {
    CLOCKS_TOLERANCE_S = 600, /* two clocks that are further apart contradict each other */
    CLOCKS_WAIT_US = 10000000 /* how long a new leader or router waits to hear the others' time */
};

/* Whether the log's hour is too far ahead of a known time to just wait for it. */
static inline bool clocks_is_hour_ahead(uint64_t hour, uint64_t time_s)
{
    return time_s != 0 && hour > time_s / 3600 + 1;
}

#endif
