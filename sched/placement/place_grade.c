/* sched/placement/place_grade.c: what each replica is good for, and what follows from that for the need that holds it. */
#include "sched/placement/place_run.h"

const struct place_policy place_policies[GRADE_GONE + 1] = {
    [GRADE_SOUND] = {.preempts = true},
    [GRADE_OUTDATED] = {0},
    [GRADE_GOING] = {.preempts = true, .needs_any_version = true},
    [GRADE_DOUBTED] = {.needs_any_version = true, .is_casualty = true, .is_evidence = true},
    [GRADE_BROKEN] = {.preempts = true, .needs_any_version = true, .is_casualty = true, .is_evidence = true},
    [GRADE_UNREACHABLE] = {.preempts = true, .needs_any_version = true, .is_casualty = true, .is_evidence = true},
    [GRADE_LOST] = {.preempts = true, .needs_any_version = true, .is_casualty = true},
    [GRADE_GONE] = {.preempts = true},
};

bool place_has_wanted_url(const struct place_seen *seen)
{
    const struct bytes url = place_url(seen->replica);
    bool has = seen->model->urls_count == 0 && url.length == 0;
    for (uint32_t i = 0; i < seen->model->urls_count && !has; i++) {
        has = bytes_equal(seen->model->urls[i], url);
    }
    return has;
}

void place_locate(const struct place_run *run, struct place_seen *seen)
{
    const struct place_replica *replica = seen->replica;
    seen->is_placed = replica->nodes_count == place_stages(seen->model) && !replica->moves;
    seen->must_go = replica->restarts || !place_has_wanted_url(seen);
    seen->inside = replica->nodes_count > 0 && place_url(replica).length == 0 ? UINT64_MAX : 0;
    for (uint32_t i = 0; i < replica->nodes_count; i++) {
        const struct place_node *node = place_find_node(run, replica->nodes[i]);
        seen->inside &= place_node_rules(node, seen->model);
        if (node == NULL) {
            seen->is_placed = false;
            continue;
        }
        /* A node that reports no devices may yet find them. */
        const bool has_devices = node->devices_count == 0 || replica->devices[i] >> node->devices_count == 0;
        seen->spots[i] = (struct place_spot){place_position(run, node), replica->devices[i]};
        seen->is_placed &= !node->down && has_devices;
        seen->is_on_bad_device |= !node->down && (node->marks.out & replica->devices[i]) != 0;
        seen->is_on_blamed_node |= node->fault >= PLACE_WAS_UNREACHABLE;
        seen->must_go |= node->drains || !place_has_labels(node, seen->model) || seen->is_on_bad_device;
        seen->must_go |= !place_are_together(place_find_node(run, replica->nodes[0]), node, seen->model);
        if (node->drains) {
            seen->drain.is_on = true;
            seen->drain.accepts_loss |= node->accepts_loss;
            seen->drain.is_over |= node->is_over;
            seen->drain.is_forced |= node->is_over && !node->deadline_is_soft;
        }
    }
}

enum place_grade place_grade_of(const struct place_seen *seen)
{
    const struct place_replica *replica = seen->replica;
    const bool is_loaded = seen->is_placed && !replica->is_starting && !replica->is_out;
    const bool is_outdated = seen->model != seen->pool->model;
    const bool is_retired = replica->is_retired && seen->model->is_former;
    const bool has_substitute = seen->substitute != NULL && seen->substitute->is_placed;
    const bool is_reusable = !replica->may_return && !seen->must_go && !is_outdated && !has_substitute;
    const struct {
        bool applies;
        enum place_grade grade;
    } rows[] = {
        {seen->number == 0, GRADE_GONE},
        {seen->drain.is_forced || (seen->drain.is_over && !is_loaded), GRADE_GONE},
        {replica->leaving, replica->ended || !seen->is_placed ? GRADE_GONE : GRADE_LEAVING},
        {is_retired, replica->nodes_count > 0 ? GRADE_RETIRED : GRADE_GONE},
        {!seen->is_placed && is_reusable, GRADE_UNPLACED},
        {!seen->is_placed, replica->nodes_count > 0 ? GRADE_LOST : GRADE_GONE},
        {replica->health == SICKNESS_UNREACHED, GRADE_UNREACHABLE},
        {replica->health == SICKNESS_BROKEN, GRADE_BROKEN},
        {replica->health == SICKNESS_DOUBTED, GRADE_DOUBTED},
        {seen->must_go, GRADE_GOING},
        {has_substitute && (replica->is_lost || replica->is_starting), GRADE_GOING}, /* unless it serves first */
        {is_outdated, GRADE_OUTDATED},
    };
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        if (rows[i].applies) {
            return rows[i].grade;
        }
    }
    return GRADE_SOUND;
}
