/* control_schedule: see control_schedule.h. */
#include "coordinator/control/control_schedule.h"

#include "coordinator/state/fsm_table.h"

struct known_zone {
    char name[FSM_NAME_MAX + 1];
    bool is_missing;
    int32_t offset_s;
};

void control_schedule_step(struct control *control, const struct fsm *fsm)
{
    const bool is_new_minute = control->zones_minute != control->time_s / 60;
    if (is_new_minute) {
        fsm_table_free(&control->zones);
    }
    for (size_t i = 0; (is_new_minute || control->zones_index != fsm->index) && i < fsm->models.count; i++) {
        const struct proto_view_model *spec = FSM_AT(fsm->models, fsm_model, i)->spec;
        struct schedule schedule;
        if (spec->schedule.length > 0 && schedule_read(spec->schedule, &schedule) == NULL &&
            fsm_table_find(&control->zones, schedule.zone) == NULL) {
            struct known_zone *zone = fsm_table_put(&control->zones, schedule.zone, sizeof(*zone));
            zone->is_missing =
                control->zone_offset == NULL || !control->zone_offset(zone->name, control->time_s, &zone->offset_s);
        }
    }
    control->zones_minute = control->time_s / 60;
    control->zones_index = fsm->index;
}

struct control_range control_range_of(const struct control *control, const struct proto_view_model *spec)
{
    const struct schedule_range usual = {(uint32_t)spec->replicas_min, (uint32_t)spec->replicas_max};
    struct control_range range = {.now = usual};
    struct schedule schedule;
    if (spec->schedule.length == 0 || usual.most == 0 || control->time_s == 0 ||
        schedule_read(spec->schedule, &schedule) != NULL) {
        return range;
    }
    const struct known_zone *zone = fsm_table_find(&control->zones, schedule.zone);
    range.lacks_zone = zone != NULL && zone->is_missing;
    if (zone != NULL && !zone->is_missing) {
        range.now = schedule_range(&schedule, usual, schedule_week_s(control->time_s, zone->offset_s), spec->start_ms);
        range.is_scheduled = range.now.least != usual.least || range.now.most != usual.most;
    }
    return range;
}
