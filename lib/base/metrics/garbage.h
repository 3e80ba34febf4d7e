/* garbage: what this process dropped at its ports. It is counted, and the log gets one line a second of each kind at most:
 * whoever sends it does not fill the disk. For shells; thread-safe. */
#ifndef SHOAL_BASE_METRICS_GARBAGE_H
#define SHOAL_BASE_METRICS_GARBAGE_H

#include <stdint.h>

#include "base/log.h"
#include "base/metrics/metrics.h"

enum garbage_kind {                     /* the order is on the wire: engine_state.garbage */
                    GARBAGE_CONNECTION, /* that never finished a handshake, or spoke another protocol */
                    GARBAGE_KEY,        /* a handshake with a key that is not let in */
                    GARBAGE_FRAME,      /* of a member, that can't be decoded */
                    GARBAGE_MESSAGE,    /* that its sender may not send */
                    GARBAGE_KINDS
};

/* Counts one more. Answers how many of that kind there were in all if a line is due, else 0. */
uint64_t garbage_count(enum garbage_kind kind);
/* Counts so many more that get no line here. */
void garbage_add(enum garbage_kind kind, uint64_t more);
uint64_t garbage_total(enum garbage_kind kind);
/* Brings shoal_garbage_total up to date. */
void garbage_tell(struct metrics *metrics);

/* One piece, and its line where one is due; the format is a literal with at least one argument. */
#define GARBAGE_DROP(kind, room, event, format, ...)                                                                   \
    do {                                                                                                               \
        const unsigned long long garbage_so_far = garbage_count(kind);                                                 \
        if (garbage_so_far != 0) {                                                                                     \
            LOG_W(room, event, format " refused_total=%llu", __VA_ARGS__, garbage_so_far);                             \
        }                                                                                                              \
    } while (0)

#endif
