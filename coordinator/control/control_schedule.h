/* coordinator/control/control_schedule: a model's range of replicas at the cluster's time, by its schedule (proto/schedule). */
#ifndef SHOAL_COORDINATOR_CONTROL_CONTROL_SCHEDULE_H
#define SHOAL_COORDINATOR_CONTROL_CONTROL_SCHEDULE_H

#include "coordinator/control/control.h"
#include "proto/schedule.h"

struct control_range {
    struct schedule_range now;
    bool is_scheduled; /* that is not the model's own range */
    bool lacks_zone;
};

/* Reads the time zones' offsets again, once a minute and after a change of the state. */
void control_schedule_step(struct control *control, const struct fsm *fsm);
struct control_range control_range_of(const struct control *control, const struct proto_view_model *spec);
/* The next time, since 1970, at which one of the model's windows may begin or end; UINT64_MAX: it has none. */
uint64_t control_next_edge_s(const struct control *control, const struct proto_view_model *spec);
/* When its windows next give another range, by the zone's present offset; 0: never. */
uint64_t control_next_range(const struct control *control, const struct proto_view_model *spec,
                            struct schedule_range *next);

#endif
