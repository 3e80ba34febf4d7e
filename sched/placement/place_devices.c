/* sched/placement/place_devices.c: which of a node's devices a stage gets, and when a replica that is starting gets others.
 *
 * A model goes where it is warm, and else where no other is.
 *
 * Whole devices are neighbours where possible. Shares are packed into the fullest device that holds them, so that whole ones stay
 * free; but replicas of one model go to different devices while there are any, since on one they add neither speed nor safety.
 *
 * A stage's devices are of one kind, unless its node has too few of every kind. So are those of all stages, if enough are free. */
#include "base/hash.h"
#include "base/os/gpu_amd.h"
#include "sched/placement/place_run.h"

uint64_t place_mark_device(struct place_marks *marks, size_t index, struct bytes kind, uint64_t memory_bytes,
                           uint64_t foreign_bytes, bool is_out, bool is_held)
{
    marks->kinds[index] = (uint32_t)hash_xx64(kind.data, kind.length, 0);
    marks->are_foreign |= bytes_starts_with(kind, BYTES_LITERAL(GPU_AMD_KIND));
    marks->out |= (uint64_t)is_out << index;
    marks->held |= (uint64_t)is_held << index;
    marks->crowded |= (uint64_t)(foreign_bytes > 0) << index;
    marks->occupied |= (uint64_t)(foreign_bytes > memory_bytes / 2) << index;
    return place_share(memory_bytes) - MIN_OF(foreign_bytes, place_share(memory_bytes));
}

uint64_t place_rank_bytes(const struct place_model *model)
{
    return model->gpu_bytes > 0
               ? model->gpu_bytes
               : (place_stage_bytes(model) - model->host_bytes + place_ranks(model) - 1) / place_ranks(model);
}

uint64_t place_largest_device(const struct place_node *node)
{
    uint64_t bytes = 0;
    for (uint32_t i = 0; i < node->devices_count; i++) {
        bytes = MAX_OF(bytes, node->device_bytes[i]);
    }
    return bytes;
}

/* A server may load less than the files hold. So the estimate only rules out smaller devices where some device does hold it: one of
 * the cluster's, or of the node's if the operator has selected the nodes. */
uint64_t place_least_bytes(const struct place_run *run, const struct place_node *node, const struct place_model *model)
{
    const bool is_selected = node != NULL && model->on != NULL && model->on->count > 0;
    const uint64_t largest = is_selected ? place_largest_device(node) : run->largest_device_bytes;
    return MAX_OF(place_rank_bytes(model), model->rank_weights_bytes <= largest ? model->rank_weights_bytes : 0);
}

static uint64_t devices_like(const struct place_node *node, int device)
{
    uint64_t like = 0;
    for (uint32_t i = 0; i < node->devices_count; i++) {
        like |= (uint64_t)(node->marks.kinds[i] == node->marks.kinds[device]) << i;
    }
    return like;
}

/* The free devices of the largest kind that has enough of them, or else of the kind that comes closest. */
static uint64_t keep_one_kind(const struct place_node *node, uint64_t free, uint32_t ranks)
{
    uint64_t best = 0, best_bytes = 0;
    uint32_t best_count = 0;
    bool must_mix = true;
    for (uint64_t left = ((uint64_t)1 << node->devices_count) - 1, kind; left != 0; left &= ~kind) {
        kind = devices_like(node, __builtin_ctzll(left));
        const uint32_t count = MIN_OF((uint32_t)__builtin_popcountll(kind & free), ranks);
        const uint64_t bytes = count > 0 ? node->device_bytes[__builtin_ctzll(kind & free)] : 0;
        if (count > best_count || (count == best_count && bytes > best_bytes)) {
            best = kind & free;
            best_bytes = bytes;
            best_count = count;
        }
        must_mix = must_mix && (uint32_t)__builtin_popcountll(kind) < ranks;
    }
    return must_mix ? free : best;
}

uint64_t place_free_devices(const struct place_run *run, size_t node, const struct place_model *model)
{
    const struct place_node *of = &run->input->nodes[node];
    const struct place_use *use = &run->uses[node];
    const uint64_t bytes = place_least_bytes(run, of, model);
    const bool has_size = place_rank_bytes(model) > 0;
    uint64_t free = 0;
    CHECK(of->devices_count <= PLACE_DEVICES_MAX);
    for (uint32_t i = 0; i < of->devices_count; i++) {
        const bool holds = of->device_bytes[i] > 0 && of->device_bytes[i] >= use->shares[i] + bytes;
        const bool is_alike = run->search.kind == NULL || *run->search.kind == of->marks.kinds[i];
        free |= (uint64_t)(holds && is_alike && (model->gpu_bytes > 0 || use->shares[i] == 0)) << i;
    }
    free &= ~(use->devices | use->suspects | of->marks.out | (run->search.takes_held ? 0 : of->marks.held) |
              (has_size ? 0 : of->marks.occupied));
    return has_size && place_ranks(model) == 1 ? free : keep_one_kind(of, free, place_ranks(model));
}

static uint64_t pick_neighbours(uint64_t free, uint32_t count, uint32_t ranks)
{
    const uint64_t row = ((uint64_t)1 << ranks) - 1;
    for (uint32_t step = ranks; step > 0; step = step > 1 ? 1 : 0) { /* whole pairs and fours are broken last */
        for (uint32_t first = 0; first + ranks <= count; first += step) {
            if ((free >> first & row) == row) {
                return row << first;
            }
        }
    }
    while ((uint32_t)__builtin_popcountll(free) > ranks) {
        free &= ~((uint64_t)1 << (63 - __builtin_clzll(free)));
    }
    return free;
}

static uint64_t pick_fullest(const struct place_use *use, uint64_t free, uint32_t ranks)
{
    uint64_t picked = 0;
    for (; ranks > 0; ranks--) {
        const uint64_t left = free & ~picked;
        int best = __builtin_ctzll(left);
        for (int i = best + 1; i < PLACE_DEVICES_MAX; i++) {
            best = (left >> i & 1) != 0 && use->shares[i] > use->shares[best] ? i : best;
        }
        picked |= (uint64_t)1 << best;
    }
    return picked;
}

static uint64_t rather_without(uint64_t free, uint64_t shunned, uint32_t ranks)
{
    return (uint32_t)__builtin_popcountll(free & ~shunned) >= ranks ? free & ~shunned : free;
}

uint64_t place_pick_devices(const struct place_run *run, size_t node, const struct place_model *model)
{
    const struct place_node *of = &run->input->nodes[node];
    const uint32_t ranks = place_ranks(model);
    uint64_t free = rather_without(place_free_devices(run, node, model), ~place_warm_devices(model, node), ranks);
    free = rather_without(free, of->marks.crowded, ranks);
    free = rather_without(free, model->gpu_bytes == 0 ? of->marks.warm : 0, ranks);
    if ((uint32_t)__builtin_popcountll(free) < ranks) {
        return 0;
    }
    const uint64_t siblings = run->uses[node].mark == run->mark ? run->uses[node].siblings : 0;
    return model->gpu_bytes > 0 ? pick_fullest(&run->uses[node], rather_without(free, siblings, ranks), ranks)
                                : pick_neighbours(free, of->devices_count, ranks);
}

int place_devices_cost(const struct place_run *run, size_t node, const struct place_model *model)
{
    const uint64_t crowded = run->input->nodes[node].marks.crowded;
    const uint64_t picked = crowded != 0 || model->gpu_bytes > 0 ? place_pick_devices(run, node, model) : 0;
    return (picked & crowded) != 0 ? 2 : picked == 0 || run->uses[node].shares[__builtin_ctzll(picked)] == 0;
}

void place_use_devices(struct place_use *use, uint64_t devices, const struct place_model *model, bool takes)
{
    if (model->gpu_bytes == 0) {
        use->devices = takes ? use->devices | devices : use->devices & ~devices;
        return;
    }
    for (int i = 0; i < PLACE_DEVICES_MAX; i++) {
        const uint64_t bytes = (devices >> i & 1) * model->gpu_bytes;
        use->shares[i] = takes ? use->shares[i] + bytes : use->shares[i] - bytes;
    }
}

/* ---- other devices for a replica that has its place -------------------------------------------------------------- */

/* While it is lifted, its room is free but for the devices on which it fails. */
static void set_lifted(struct place_run *run, const struct place_seen *seen, bool is_lifted)
{
    const struct place_replica *replica = seen->replica;
    const struct place_retry *retry = &replica->retry;
    const bool is_explained = seen->is_on_bad_device; /* its other devices are not to blame */
    place_use_room(run, seen->spots, seen->model, !is_lifted);
    for (uint32_t i = 0; i < replica->nodes_count; i++) {
        const struct place_spot spot = seen->spots[i];
        struct place_use *use = &run->uses[spot.node];
        use->suspects = is_lifted && !is_explained && !retry->is_due ? use->suspects | spot.devices : 0;
        if (is_lifted && (i == 0 || seen->spots[i - 1].node != spot.node)) {
            use->copies -= use->copies > 0;
            use->stay -= use->stay > 0 && seen->grade <= GRADE_OUTDATED;
        }
    }
    for (size_t i = 0; !is_explained && i < retry->suspects_count; i++) {
        const struct place_node *node = place_find_node(run, retry->suspects[i].node);
        if (node != NULL) {
            struct place_use *use = &run->uses[place_position(run, node)];
            use->suspects = is_lifted ? use->suspects | retry->suspects[i].devices : 0;
            use->failures = is_lifted ? use->failures + 1 : 0;
        }
    }
}

/* Free devices on nodes that are awake, inside the rules that need the replica. It takes no room. */
static bool find_others(struct place_run *run, const struct place_seen *seen, struct place_spot *spots)
{
    char reason[PLACE_REASON_MAX + 1];
    place_mark_nodes(run, seen->model);
    set_lifted(run, seen, true);
    run->search = (struct place_search){
        .pool = seen->pool, .within = place_alone_in(seen, place_is_kept), .retried = seen->replica};
    const bool fits = place_choose(run, seen->model, spots, reason);
    if (fits) {
        place_use_room(run, spots, seen->model, false);
    }
    set_lifted(run, seen, false);
    run->marked = NULL;
    return fits;
}

bool place_retry_one(struct place_run *run)
{
    bool has_moved = false;
    for (size_t i = 0; i < run->input->replicas_count; i++) {
        struct place_seen *seen = &run->seen[i];
        const struct place_replica *replica = seen->replica;
        if (!replica->retry.is_starting || !seen->is_placed || !place_is_live(seen)) {
            continue;
        }
        const bool is_due = replica->retry.is_due || seen->is_on_bad_device;
        if (!is_due && !(replica->retry.has_failed && replica->failure != NULL)) {
            continue;
        }
        struct place_spot spots[PLACE_STAGES_MAX] = {0};
        const bool waits =
            has_moved || (seen->grade >= GRADE_GOING && seen->substitute != NULL && seen->substitute->is_placed);
        seen->may_retry = waits || find_others(run, seen, spots);
        if (is_due && !waits && seen->may_retry) {
            place_fill_put(run, place_act(run, PLACE_PUT, seen->model, replica), seen->model, spots);
            has_moved = true;
        }
    }
    return has_moved;
}
