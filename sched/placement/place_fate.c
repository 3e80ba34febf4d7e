/* sched/placement/place_fate.c: which replicas must be replaced, and when they may be stopped; see place.h. */
#include "sched/placement/place_run.h"

/* A substitute that is itself leaving does not count. */
bool place_has_substitute(const struct place_seen *seen)
{
    return seen->substitute != NULL && seen->substitute->fate <= FATE_GOES;
}

/* Whether the model still has the replica's server; or neither has one. */
static bool has_wanted_url(const struct place_seen *seen)
{
    const struct bytes url = place_url(seen->replica);
    bool has = seen->model->urls_count == 0 && url.length == 0;
    for (uint32_t i = 0; i < seen->model->urls_count && !has; i++) {
        has = bytes_equal(seen->model->urls[i], url);
    }
    return has;
}

/* The replica's fate by its own state and that of its nodes. Surplus replicas are chosen later. */
enum place_fate place_fate_of(const struct place_run *run, const struct place_seen *seen)
{
    const struct place_replica *replica = seen->replica;
    const bool is_in_use = seen->holds && !replica->is_starting && !replica->is_out;
    bool goes = false, is_over = false;
    if (seen->model == NULL || seen->number == 0 || (replica->leaving && (replica->ended || !seen->holds))) {
        return FATE_REMOVED;
    }
    goes = !has_wanted_url(seen) || replica->restarts || place_is_on_bad_device(run, seen) ||
           (seen->substitute != NULL && (replica->is_lost || replica->is_starting || replica->fault != PLACE_SOUND));
    for (uint32_t i = 0; i < replica->nodes_count; i++) {
        const struct place_node *node = place_find_node(run, replica->nodes[i]);
        goes = goes || (node != NULL && (node->drains || !place_has_labels(node, seen->model)));
        is_over = is_over || (node != NULL && node->drains && node->is_over && (!node->deadline_is_soft || !is_in_use));
    }
    return is_over ? FATE_REMOVED : replica->leaving ? FATE_LEAVES : goes ? FATE_GOES : FATE_STAYS;
}

/* Removes a replica that is no longer wanted. If it may have streams, its engine is stopped gracefully. */
void place_dismiss(struct place_run *run, struct place_seen *seen)
{
    const struct place_replica *replica = seen->replica;
    place_count_of(run, seen->model)->serve -= replica->serves;
    seen->fate = seen->holds && replica->serves ? FATE_LEAVES : FATE_REMOVED;
    (void)place_add_action(run, seen->fate == FATE_LEAVES ? PLACE_LEAVE : PLACE_REMOVE, replica);
}

/* Whether a replica that must go may stop now: others serve in its place, or none can and the loss is accepted. */
static bool is_replaced(const struct place_run *run, const struct place_seen *seen)
{
    const struct place_seen *substitute = seen->substitute;
    if (!place_has_substitute(seen)) { /* the model may have more than it wants */
        const struct place_count *count = place_count_of(run, seen->model);
        return count->serve >= count->wanted + seen->replica->serves ||
               (!has_wanted_url(seen) && count->stay >= count->wanted);
    }
    if ((seen->replica->is_lost && !seen->holds && !seen->replica->may_return) ||
        (seen->replica->restarts && (seen->replica->is_starting || seen->replica->is_out))) {
        return true; /* nothing of it is worth keeping */
    }
    bool accepts_loss = seen->replica->restarts, is_over = false;
    for (uint32_t i = 0; i < seen->replica->nodes_count; i++) {
        const struct place_node *node = place_find_node(run, seen->replica->nodes[i]);
        accepts_loss = accepts_loss || (node != NULL && node->drains && node->accepts_loss);
        is_over = is_over || (node != NULL && node->drains && node->is_over);
    }
    if (substitute->replica->nodes_count == 0) {
        return accepts_loss || (is_over && place_count_of(run, seen->model)->serve > 1);
    }
    return substitute->replica->serves ||
           (accepts_loss && is_over && (substitute->replica->is_out || !substitute->holds));
}

/* Stops replaced replicas, first those with a substitute. The others may leave only if the model still has too many
 * then. */
void place_dismiss_replaced(struct place_run *run)
{
    for (int pass = 0; pass < 2; pass++) {
        for (size_t i = 0; i < run->input->replicas_count; i++) {
            struct place_seen *seen = &run->seen[i];
            if (seen->fate == FATE_GOES && place_has_substitute(seen) == (pass == 0) && is_replaced(run, seen) &&
                !place_awaits_relief(run, seen) && !place_is_last_resort(run, seen)) {
                place_dismiss(run, seen);
            }
        }
    }
}
