/* hold_parts: what hold.c, hold_caches.c and hold_sent.c share. */
#ifndef SHOAL_SCHED_ROUTING_HOLD_PARTS_H
#define SHOAL_SCHED_ROUTING_HOLD_PARTS_H

#include "base/check.h"
#include "sched/routing/hold.h"

#define PATIENCE_S     2.0 /* a shorter wait is never worth a change of plan */
#define PATIENCE_TIMES 2.0 /* what the other replica needs */

#define STREAM_OF(at) LIST_ENTRY(at, struct hold_stream, node)

static inline double since_s(uint64_t then_us, uint64_t now_us)
{
    return (double)(now_us - MIN_OF(then_us, now_us)) / 1e6;
}

/* hold.c */
bool hold_has_enough(const struct hold_replica *replica, const struct hold_stream *stream);

/* hold_caches.c */
bool hold_would_be_evicted(const struct hold_replica *replica, const struct hold_stream *stream);
bool hold_is_crowded(const struct hold_replica *replica, const struct hold_stream *stream, uint64_t tokens);
void hold_find_crowded(const struct hold_question *question);

/* hold_sent.c */
double hold_overdue_s(const struct hold_replica *replica, const struct hold_stream *stream, uint64_t now_us);
double hold_hope(const struct route_report *one, const struct route_report *second);

#endif
