/* sched/placement/place_rules.c: a replica inside each residency rule that has demand; see place.h.
 *
 * A move keeps no state. It places one replica more than the model wants. The new one is the only one inside its rule,
 * so another is the surplus, and stays until the new one serves (place_surplus.c). */
#include <string.h>

#include "base/mem.h"
#include "sched/placement/place_run.h"

enum { WAKE_US = 55000000 }; /* routers hold a request for a waking model that long, by default */

uint64_t place_rules_add(struct place_rules *rules, const char *label, bool is_active)
{
    uint32_t at = 0;
    while (at < rules->count && strcmp(rules->labels[at], label) != 0) {
        at++;
    }
    if (at == PLACE_RULES_MAX) {
        return 0;
    }
    rules->labels[at] = label;
    rules->count += at == rules->count;
    rules->active |= (uint64_t)is_active << at;
    return (uint64_t)1 << at;
}

/* ---- what is inside ---------------------------------------------------------------------------------------------- */

uint64_t place_node_rules(const struct place_node *node, const struct place_model *model)
{
    uint64_t inside = 0;
    for (uint32_t i = 0; model->rules != NULL && node != NULL && node->labels != NULL && i < model->rules->count; i++) {
        inside |= (uint64_t)labels_allow(node->labels, model->rules->labels[i]) << i;
    }
    return inside;
}

/* The rules that a new replica on the node would satisfy. An attached server satisfies none: it may be anywhere. */
static uint64_t offered_by(const struct place_node *node, const struct place_model *model)
{
    const bool may_run = node->usable && !node->down && model->urls_count == 0 && place_has_labels(node, model) &&
                         place_has_kind(node, model) && node->memory_bytes >= place_stage_bytes(model);
    return may_run ? place_node_rules(node, model) : 0;
}

uint64_t place_replica_rules(const struct place_run *run, const struct place_replica *replica,
                             const struct place_model *model)
{
    const bool counts = model != NULL && model->rules != NULL && place_url(replica).length == 0;
    uint64_t inside = counts && replica->nodes_count > 0 ? UINT64_MAX : 0;
    for (uint32_t i = 0; i < replica->nodes_count && inside != 0; i++) {
        inside &= place_node_rules(place_find_node(run, replica->nodes[i]), model);
    }
    return inside;
}

static bool stays(const struct place_seen *seen)
{
    return seen->fate == FATE_STAYS && seen->holds && !seen->is_released && !seen->replica->is_retired;
}

static bool serves(const struct place_seen *seen)
{
    const struct place_replica *replica = seen->replica;
    return seen->fate <= FATE_GOES && seen->holds && !seen->is_released && replica->serves && !replica->is_out &&
           !replica->is_retired && !seen->model->lacks_clients;
}

/* The rules that a model's replicas are inside. */
struct cover {
    uint64_t own;                   /* those of this version that stay, or got a place in this call */
    uint64_t staying, serving, any; /* of all versions */
};

static struct cover cover_of(const struct place_run *run, const struct place_model *model,
                             const struct place_seen *except)
{
    struct cover cover = {.own = place_count_of(run, model)->granted};
    for (const struct place_seen *seen = run->seen; seen < run->seen + run->input->replicas_count; seen++) {
        if (seen->inside != 0 && seen != except && seen->model->rules == model->rules) {
            cover.own |= stays(seen) && seen->model == model ? seen->inside : 0;
            cover.staying |= stays(seen) && !(seen->model->is_former && seen->replica->is_out) ? seen->inside : 0;
            cover.serving |= serves(seen) ? seen->inside : 0;
            cover.any |= seen->inside;
        }
    }
    return cover;
}

uint64_t place_needed_for(const struct place_run *run, const struct place_seen *seen)
{
    return seen->inside != 0 && stays(seen) ? seen->inside & ~cover_of(run, seen->model, seen).own : 0;
}

uint64_t place_serves_alone(const struct place_run *run, const struct place_seen *seen)
{
    return seen->inside != 0 && serves(seen) ? seen->inside & ~cover_of(run, seen->model, seen).serving : 0;
}

bool place_is_last_resort(const struct place_run *run, const struct place_seen *seen)
{
    struct place_seen alone = *seen;
    alone.substitute = NULL;
    return seen->replica->fault == PLACE_CRASHES && place_fate_of(run, &alone) == FATE_STAYS &&
           place_count_of(run, seen->model)->wanted > 0 &&
           (seen->inside & ~cover_of(run, seen->model, seen).staying) != 0;
}

bool place_awaits_relief(const struct place_run *run, const struct place_seen *seen)
{
    const uint64_t alone = place_count_of(run, seen->model)->wanted > 0 ? place_serves_alone(run, seen) : 0;
    bool waits = alone != 0 && (alone & cover_of(run, seen->model, seen).staying) != 0;
    for (uint32_t i = 0; alone != 0 && i < seen->replica->nodes_count; i++) {
        const struct place_node *node = place_find_node(run, seen->replica->nodes[i]);
        waits = waits || (node->drains && !node->accepts_loss);
    }
    return waits;
}

uint64_t place_unmet_rules(const struct place_run *run, const struct place_model *model)
{
    uint64_t possible = 0;
    for (size_t i = 0; model->rules != NULL && i < run->input->nodes_count; i++) {
        possible |= offered_by(&run->input->nodes[i], model);
    }
    return possible != 0 ? possible & ~cover_of(run, model, NULL).own : 0;
}

/* ---- finding room inside ----------------------------------------------------------------------------------------- */

/* Until other models have had their turns in the room that a replica would get; UINT64_MAX: there is none. Takes nothing. */
static uint64_t delay_of(struct place_run *run, const struct place_model *model)
{
    struct place_spot spots[PLACE_STAGES_MAX];
    char reason[PLACE_REASON_MAX + 1];
    const bool fits = place_choose(run, model, spots, reason);
    const uint64_t delay_us = fits ? place_yield_delay_us(run) : UINT64_MAX;
    for (uint32_t i = 0; fits && i < place_stages(model); i++) {
        place_give_room(run, &spots[i], model);
    }
    place_yield_cancel(run);
    return delay_us;
}

/* Whether unconfined clients would be refused until the model's turn inside run->within, although a node outside has room now. */
static bool should_start_outside(struct place_run *run, const struct place_model *model)
{
    const struct place_count *count = place_count_of(run, model);
    const uint64_t within = run->within, start_us = model->standing.start_us;
    if (!model->standing.has_unconfined || count->keep + count->unplaced > 0) {
        return false;
    }
    const uint64_t delay_us = delay_of(run, model);
    run->within = 0;
    const bool should =
        delay_us > start_us && delay_us >= WAKE_US - MIN_OF(start_us, (uint64_t)WAKE_US) && delay_of(run, model) == 0;
    run->within = within;
    return should;
}

bool place_find_inside(struct place_run *run, const struct place_model *model, const struct place_replica *replica,
                       uint64_t among, uint64_t also, struct place_spot *spots, char *reason)
{
    struct place_count *count = place_count_of(run, model);
    const enum place_claim usual = run->claim;
    uint64_t left = place_unmet_rules(run, model) & among;
    const uint64_t had = left != 0 ? cover_of(run, model, NULL).any : 0;
    bool fits = false;
    while (left != 0 && !fits) {
        const uint64_t active = left & model->rules->active;
        run->preferred = (left & had) != 0 ? left & had : active != 0 ? active : left;
        const uint64_t rule = run->preferred & -run->preferred;
        const bool may_displace =
            (model->is_waking || (!count->rolls && !model->is_former)) && ((rule & active) != 0 || count->keep == 0);
        run->within = rule | also;
        run->claim = may_displace ? place_claim_of(model, 0) : CLAIM_NONE;
        fits =
            !should_start_outside(run, model) && place_find_room(run, model, replica, bytes_of_text(""), spots, reason);
        if (!fits) {
            place_yield_cancel(run);
            run->claim = usual;
        }
        left &= ~rule;
    }
    run->within = run->preferred = 0;
    uint64_t inside = fits ? UINT64_MAX : 0;
    for (uint32_t i = 0; fits && i < place_stages(model); i++) {
        inside &= place_node_rules(&run->input->nodes[spots[i].node], model);
    }
    count->granted |= inside;
    return fits;
}

/* A move would lead back to the faulty node, and make the substitute surplus before it serves. */
static bool is_being_rescued(const struct place_run *run, const struct place_model *model)
{
    bool is = false;
    for (const struct place_seen *seen = run->seen; seen < run->seen + run->input->replicas_count; seen++) {
        is |= seen->model == model && seen->fate == FATE_GOES && seen->replica->fault != PLACE_SOUND;
    }
    return is;
}

bool place_may_move(const struct place_run *run, const struct place_model *model)
{
    const struct place_count *count = place_count_of(run, model);
    const bool is_lasting = model->is_former ? model->is_compared : !model->on_trial;
    return is_lasting && !model->standing.rests && !count->has_yielded && count->granted == 0 &&
           count->stay == count->wanted && place_unmet_rules(run, model) != 0 && !is_being_rescued(run, model);
}

/* Only the rules `among` count. */
static bool find_move(struct place_run *run, const struct place_model *model, uint64_t among, struct place_spot *spots,
                      char *reason)
{
    for (const struct place_seen *seen = run->seen; seen < run->seen + run->input->replicas_count; seen++) {
        if (seen->model != model || !stays(seen)) {
            continue;
        }
        const uint64_t needed = place_needed_for(run, seen) & among;
        const bool fits = place_find_inside(run, model, NULL, among, needed, spots, reason);
        if (fits || needed == 0) {
            return fits;
        }
    }
    return false;
}

bool place_find_move(struct place_run *run, const struct place_model *model, struct place_spot *spots, char *reason)
{
    return find_move(run, model, UINT64_MAX, spots, reason) ||
           find_move(run, model, model->rules->recent, spots, reason) ||
           find_move(run, model, model->rules->active, spots, reason);
}

void place_tell_covered(const struct place_run *run)
{
    const struct place_input *input = run->input;
    for (size_t i = 0; input->covered != NULL && i < input->models_count; i++) {
        const struct place_model *current = map_get(&run->models, bytes_of_text(input->models[i].name));
        if (current != NULL && current->rules != NULL && !input->models[i].lacks_clients) {
            input->covered[current - input->models] |= cover_of(run, &input->models[i], NULL).own;
        }
    }
}

/* ---- for others -------------------------------------------------------------------------------------------------- */

/* Greedy set cover: adds the sets to *covered, and returns how many of them that took. */
static uint32_t cover_with(const uint64_t *sets, size_t count, uint64_t *covered)
{
    for (uint32_t taken = 0;; taken++) {
        uint64_t best = 0;
        for (size_t i = 0; i < count; i++) {
            const uint64_t adds = sets[i] & ~*covered;
            best = __builtin_popcountll(adds) > __builtin_popcountll(best) ? adds : best;
        }
        if (best == 0) {
            return taken;
        }
        *covered |= best;
    }
}

struct place_reach place_reach_of(const struct place_run *run, const struct place_model *model)
{
    const struct place_input *input = run->input;
    struct place_reach reach = {.served = cover_of(run, model, NULL).serving};
    uint64_t *sets = mem_new_array(uint64_t, MAX_OF(input->replicas_count, input->nodes_count));
    for (size_t i = 0; i < input->replicas_count; i++) {
        const struct place_seen *seen = &run->seen[i];
        sets[i] = stays(seen) && seen->model->rules == model->rules ? seen->inside : 0;
    }
    reach.replicas = cover_with(sets, input->replicas_count, &reach.placed);
    for (size_t i = 0; i < input->nodes_count; i++) {
        sets[i] = offered_by(&input->nodes[i], model);
        reach.possible |= sets[i];
    }
    reach.replicas += cover_with(sets, input->nodes_count, &(uint64_t){reach.placed});
    mem_free(sets);
    return reach;
}

void place_grow(struct place_model *model, const struct place_reach *reach, uint64_t replicas_max)
{
    if (model->replicas > 0 && !model->is_compared) {
        model->replicas = MAX_OF(model->replicas, MIN_OF(reach->replicas, (uint32_t)replicas_max));
    }
}
