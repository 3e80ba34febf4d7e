/* sim/week: the hours of the week in which a model needs its replicas, by its hourly usage, and the fewer that would do in the others.
 *
 * Its largest size is taken to be enough for its busiest hour. An hour with a share s of that load then needs at most √s of those
 * replicas, since even their reserve for bursts shrinks that fast. An hour without requests needs none, and any other keeps two if the
 * model has two. Each hour of the week counts with the most that it has had. Of all windows that cover the busy hours, the cheapest
 * is chosen. Pure. */
#ifndef SHOAL_SIM_WEEK_H
#define SHOAL_SIM_WEEK_H

#include "base/buf.h"
#include "proto/proto.h"
#include "proto/schedule.h"

enum { WEEK_HOURS = 7 * 24, WEEK_JUDGED_HOURS = 2 * WEEK_HOURS };

/* Zeroed at first. */
struct week_usage {
    float computed[WEEK_JUDGED_HOURS],
        written[WEEK_JUDGED_HOURS]; /* tokens, by the hour since 1970, modulo their number */
};

/* Of the last WEEK_JUDGED_HOURS. */
void week_add(struct week_usage *usage, const struct proto_usage_row *row);

struct week_plan {
    struct schedule_window busy; /* in UTC; no days: the model had no request */
    uint32_t least;              /* outside that window */
    double saved;                /* a share of the time of range.least replicas; 0: there is no plan */
};

struct week_plan week_plan(const struct week_usage *usage, struct schedule_range range);
/* "mon-fri 07:00-18:00". */
void week_write_window(const struct schedule_window *window, struct buf *out);

#endif
