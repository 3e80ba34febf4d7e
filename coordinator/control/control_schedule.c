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

/* False: it has no schedule that the leader can follow. */
static bool read_now(const struct control *control, const struct proto_view_model *spec, struct schedule *schedule,
                     uint32_t *week_s)
{
    if (spec->schedule.length == 0 || control->time_s == 0 || schedule_read(spec->schedule, schedule) != NULL) {
        return false;
    }
    const struct known_zone *zone = fsm_table_find(&control->zones, schedule->zone);
    *week_s = zone != NULL ? schedule_week_s(control->time_s, zone->offset_s) : 0;
    return zone != NULL && !zone->is_missing;
}

uint64_t control_next_edge_s(const struct control *control, const struct proto_view_model *spec)
{
    struct schedule schedule;
    uint32_t week_s = 0;
    return read_now(control, spec, &schedule, &week_s) ? control->time_s + schedule_next_edge_s(&schedule, week_s)
                                                       : UINT64_MAX;
}

uint64_t control_next_range(const struct control *control, const struct proto_view_model *spec,
                            struct schedule_range *next)
{
    const struct schedule_range usual = {(uint32_t)spec->replicas_min, (uint32_t)spec->replicas_max};
    struct schedule schedule;
    uint32_t week_s = 0;
    *next = (struct schedule_range){0};
    const uint32_t ahead_s =
        read_now(control, spec, &schedule, &week_s) ? schedule_next_range(&schedule, usual, week_s, next) : 0;
    return ahead_s != 0 ? control->time_s + ahead_s : 0;
}
