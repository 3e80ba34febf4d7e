/* sched/placement/place_roll.c: what a rolling change adds to the needs: the verdict of its trial, how much of the old replicas' room
 * the new ones may take at once, and when a retired replica has finished. */
#include <stdio.h>

#include "sched/placement/place_run.h"
#include "sched/release/rollout.h"

enum { SHARE_PERMILLE = 100 };

/* A new replica that fails is still under way, so failures stop the roll. After the trial, a firewall is the node's fault. */
static bool is_under_way(const struct place_seen *seen)
{
    if (seen->model->is_former) {
        return seen->grade == GRADE_RETIRED || seen->grade == GRADE_LEAVING;
    }
    return !seen->replica->serves && seen->grade <= (seen->model->on_trial ? GRADE_UNREACHABLE : GRADE_DOUBTED);
}

enum place_roll place_roll_allowance(const struct place_run *run, const struct place_pool *pool)
{
    const struct place_model *model = pool->model;
    uint32_t under_way = pool->coming, size = 0, serving = 0, share = SHARE_PERMILLE;
    if (!pool->has_formers || model->is_compared || !run->input->knows_nodes) {
        return ROLL_NONE;
    }
    EACH_SEEN (seen, pool) {
        under_way += is_under_way(seen) && seen->heir != pool;
        size += seen->is_placed && seen->grade != GRADE_GONE;
        serving += seen->model == model && place_is_live(seen) && seen->replica->serves;
    }
    if (under_way == 0) {
        return ROLL_ANY;
    }
    if (serving == 0 || (model->roll_share.length > 0 && rollout_read_share(model->roll_share, &share) != NULL)) {
        return ROLL_UNUSED;
    }
    return under_way < MIN_OF(size, model->replicas) * share / 1000 ? ROLL_SERVING : ROLL_UNUSED;
}

enum place_roll place_roll_cost(const struct place_seen *old)
{
    if (old->grade == GRADE_RETIRED) {
        return ROLL_RETIRED;
    }
    if (!old->replica->serves) {
        return ROLL_UNUSED;
    }
    return place_alone_in(old, place_works) == 0 ? ROLL_SERVING : ROLL_ANY;
}

void place_roll_evict(struct place_run *run, struct place_seen *old)
{
    bool is_last = old->replica->serves;
    EACH_SEEN (seen, old->pool) {
        is_last &= seen == old || !place_is_live(seen) || !seen->replica->serves;
    }
    /* Requests wait from now on, so the last one does not finish streams that can go on with the new one. */
    if (place_is_live(old)) {
        place_stop(run, old, !is_last || old->model->weights != old->pool->current->model->weights,
                   "its successor needs its room");
    }
}

uint32_t place_roll_cleared(const struct place_pool *pool)
{
    uint32_t count = 0;
    EACH_SEEN (seen, pool) {
        count += seen->grade >= GRADE_LEAVING && seen->replica->is_retired && !seen->replica->leaving;
    }
    return pool->has_formers ? count : 0;
}

bool place_has_successor(const struct place_seen *old)
{
    const struct bytes url = place_url(old->replica);
    if (!old->model->is_former || !old->is_placed) {
        return false;
    }
    EACH_SEEN (seen, old->pool) {
        for (uint32_t i = 0; !seen->model->is_former && seen->replica->serves && i < old->replica->nodes_count; i++) {
            if (url.length > 0 ? bytes_equal(url, place_url(seen->replica))
                               : old->spots[i].node == seen->spots[0].node) {
                return true;
            }
        }
    }
    return false;
}

bool place_roll_is_done_with(const struct place_run *run, const struct place_seen *old)
{
    const bool is_useless = old->replica->is_out || !old->is_placed;
    if (old->before != NULL) {
        return false; /* it would be started again */
    }
    return old->pool->work > 0 && place_roll_allowance(run, old->pool) == ROLL_ANY &&
           (is_useless || place_has_successor(old));
}

/* It stays for its version's failovers and resumptions, unless another replica can take those and its room is wanted. */
bool place_roll_has_finished(const struct place_seen *retired)
{
    bool has_peer = !retired->replica->serves;
    EACH_SEEN (seen, retired->pool) {
        has_peer |= seen->model == retired->model && place_is_live(seen) &&
                    (seen->replica->serves || seen->grade == GRADE_UNREACHABLE);
    }
    const bool is_in_the_way = retired->pool->current->wants_room || retired->must_go;
    return retired->replica->is_idle && (retired->model->is_unused || (has_peer && is_in_the_way));
}

/* The reason must not count the old replicas' room as taken. */
static void withdraw_for_room(struct place_run *run, const struct place_pool *pool)
{
    char why[PLACE_REASON_MAX + 1] = "";
    EACH_SEEN (seen, pool) {
        if (seen->model->is_former && seen->is_placed && seen->grade < GRADE_LEAVING) {
            place_use_room(run, seen->spots, seen->model, false);
        }
    }
    run->search = (struct place_search){.pool = pool, .is_attached = pool->needs->url.length > 0};
    (void)server_url_parse(pool->needs->url, &run->search.server);
    if (!place_choose(run, pool->model, (struct place_spot[PLACE_STAGES_MAX]){0}, why)) {
        snprintf(place_act(run, PLACE_WITHDRAW, pool->model, NULL)->reason, PLACE_REASON_MAX + 1,
                 "its first replica fits nowhere: %.440s", why);
    }
}

void place_roll_judge(struct place_run *run, const struct place_pool *pool)
{
    bool serves = pool->wanted == 0;
    for (const struct place_need *need = pool->needs; need < pool->needs + pool->wanted; need++) {
        const struct place_seen *seen = place_is_open(need) && need->stand_in != NULL ? need->stand_in : need->next;
        const bool is_final = seen != NULL && !seen->may_retry && (!place_is_open(need) || need->lacks_room);
        if (is_final && seen->replica->failure != NULL) {
            snprintf(place_act(run, PLACE_WITHDRAW, pool->model, NULL)->reason, PLACE_REASON_MAX + 1, "%s",
                     seen->replica->failure);
            return;
        }
    }
    if (pool->model->is_compared) {
        return;
    }
    EACH_SEEN (seen, pool) {
        serves |= seen->pool == pool && place_is_live(seen) && seen->replica->serves;
    }
    if (serves) {
        (void)place_act(run, PLACE_PROMOTE, pool->model, NULL);
    } else if (pool->needs->lacks_room && place_roll_allowance(run, pool) == ROLL_ANY) {
        withdraw_for_room(run, pool);
    }
}
