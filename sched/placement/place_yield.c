/* sched/placement/place_yield.c: who gets room first, and who gives way (preemption).
 *
 * A replica's rank is its claim, then its model's priority, then its last use. One that fits nowhere takes the room of lower
 * ones: on the node where the highest of them is lowest, and of no more than it needs. With an equal claim and priority,
 * only the first replicas of models that may rest displace each other: the one that was used least recently gives way,
 * but not before it has had its turn (standing.stays_us). So each swap is followed by a time of serving.
 *
 * A model that only batches need has the lowest claim, whatever its priority. It takes turns with others like it, and otherwise
 * displaces only a model that may rest and has been unused for a while.
 *
 * A further replica leaves at once, and its streams move to the others. A model's last one has to finish its requests, so the
 * model goes to rest. Whoever waits for that, for the end of a turn or for a node to boot, is pending; each call finds the same
 * room again and keeps lower ranks out of it, so nothing has to be remembered. Models in a rolling change never give way. */
#include <stdio.h>
#include <stdlib.h>

#include "base/mem.h"
#include "sched/placement/place_run.h"

enum { FINISH_US = 1000000 /* a guess of how long a resting model's last requests take */ };
enum { VICTIMS_MAX = PLACE_STAGES_MAX * PLACE_NODE_REPLICAS_MAX };

/* A replica that could give way. */
struct victim {
    struct place_seen *seen;
    const struct place_standing *standing; /* of its model, or of its heir */
    enum place_claim claim;
    uint64_t delay_us; /* before it has to */
};

struct stage {
    struct place_seen *seen;
    uint32_t next; /* on the node, as an index + 1 */
};

struct place_yield {
    const struct place_model **order;
    struct stage *stages;
    uint32_t *first;                    /* per node, as `next` */
    struct victim victims[VICTIMS_MAX]; /* whose room is released */
    size_t victims_count;
    bool ignores_changes; /* as if all rolling changes were over, to explain a lack of room */
};

/* ---- the order --------------------------------------------------------------------------------------------------- */

static int compare_numbers(uint64_t a, uint64_t b)
{
    return (a > b) - (a < b);
}

/* Above 0: `a` is the higher one. */
static int compare_standings(const struct place_standing *a, const struct place_standing *b)
{
    return a->priority != b->priority ? compare_numbers(a->priority, b->priority)
                                      : compare_numbers(b->unused_us, a->unused_us);
}

static int compare_models(const void *left, const void *right)
{
    const struct place_model *a = *(const struct place_model *const *)left;
    const struct place_model *b = *(const struct place_model *const *)right;
    const int order = compare_standings(&b->standing, &a->standing);
    return order != 0                               ? order
           : a->standing.woken != b->standing.woken ? compare_numbers(a->standing.woken, b->standing.woken)
                                                    : (a > b) - (a < b);
}

enum place_claim place_claim_of(const struct place_model *model, uint32_t others)
{
    const struct place_standing *standing = &model->standing;
    return standing->rests                                           ? CLAIM_NONE
           : !standing->has_range || others < standing->replicas_min ? CLAIM_MINIMUM
           : standing->is_background                                 ? CLAIM_BACKGROUND
           : others == 0                                             ? CLAIM_FIRST
                                                                     : CLAIM_FURTHER;
}

const struct place_model *place_model_at(const struct place_run *run, size_t position)
{
    return run->yield != NULL ? run->yield->order[position] : &run->input->models[position];
}

static bool is_changing(const struct place_run *run, const struct place_model *model)
{
    return model->is_former || model->on_trial || place_count_of(run, model)->rolls;
}

static struct place_spot spot_of(const struct place_run *run, const struct place_seen *seen, uint32_t stage)
{
    return (struct place_spot){.node = place_position(run, place_find_node(run, seen->replica->nodes[stage])),
                               .devices = seen->replica->devices[stage]};
}

void place_yield_open(struct place_run *run)
{
    const struct place_input *input = run->input;
    bool differ = false;
    for (size_t i = 0; i < input->models_count; i++) {
        const struct place_standing *standing = &input->models[i].standing;
        differ = differ || standing->has_range || standing->priority > 0 || standing->rests;
    }
    if (!differ) {
        return;
    }
    struct place_yield *yield = run->yield = mem_new(struct place_yield);
    yield->order = mem_new_array(const struct place_model *, input->models_count);
    for (size_t i = 0; i < input->models_count; i++) {
        yield->order[i] = &input->models[i];
    }
    qsort((void *)yield->order, input->models_count, sizeof(const struct place_model *), compare_models);
    yield->stages = mem_new_array(struct stage, run->stages);
    yield->first = mem_new_array(uint32_t, input->nodes_count);
    for (uint32_t i = 0, count = 0; i < input->replicas_count; i++) {
        struct place_seen *seen = &run->seen[i];
        for (uint32_t stage = 0; seen->fate == FATE_STAYS && seen->holds && stage < seen->replica->nodes_count;
             stage++) {
            uint32_t *first = &yield->first[spot_of(run, seen, stage).node];
            yield->stages[count++] = (struct stage){.seen = seen, .next = *first};
            *first = count;
        }
    }
}

void place_yield_close(struct place_run *run)
{
    if (run->yield != NULL) {
        mem_free((void *)run->yield->order);
        mem_free(run->yield->stages);
        mem_free(run->yield->first);
        mem_free(run->yield);
    }
}

/* ---- who would give way ------------------------------------------------------------------------------------------ */

/* A model's replicas are alike: whichever goes is the one that it would have got last. Those that serve count first. */
static struct victim victim_of(const struct place_run *run, struct place_seen *seen, const struct place_model *model)
{
    if (seen->heir != NULL) {
        return (struct victim){seen, &seen->heir->standing, seen->heir_claim, seen->heir_us};
    }
    const struct place_count *count = place_count_of(run, seen->model);
    const struct place_model *current =
        seen->model->is_former ? map_get(&run->models, bytes_of_text(seen->model->name)) : seen->model;
    const struct place_standing *standing = &current->standing;
    const uint32_t others = (seen->replica->serves ? count->serve : count->keep) - 1;
    const bool is_needed =
        (place_needed_for(run, seen) | place_serves_alone(run, seen)) != 0; /* by a confined tenant */
    const enum place_claim claim = seen->model->on_trial ? CLAIM_NONE : place_claim_of(current, is_needed ? 0 : others);
    const bool is_equal = claim == run->claim && standing->priority == model->standing.priority;
    const uint64_t own_us = is_needed && seen->replica->epoch == standing->newest_epoch ? standing->newest_stays_us : 0;
    return (struct victim){seen, standing, claim, is_equal ? MAX_OF(standing->stays_us, own_us) : 0};
}

static bool is_below(const struct victim *victim, enum place_claim claim, const struct place_standing *standing)
{
    if (claim == CLAIM_BACKGROUND && victim->claim == CLAIM_FIRST) {
        return victim->standing->is_unused && victim->standing->priority <= standing->priority;
    }
    if (victim->claim != claim) {
        return victim->claim < claim;
    }
    return claim == CLAIM_FIRST || claim == CLAIM_BACKGROUND ? compare_standings(victim->standing, standing) <= 0
                                                             : victim->standing->priority < standing->priority;
}

/* Below 0: `a` gives way before `b`. */
static int compare_victims(const struct victim *a, const struct victim *b)
{
    if (a->delay_us != b->delay_us) {
        return compare_numbers(a->delay_us, b->delay_us);
    }
    if (a->claim != b->claim) {
        return compare_numbers(a->claim, b->claim);
    }
    const int order = compare_standings(a->standing, b->standing);
    const int serves = a->seen->replica->serves - b->seen->replica->serves;
    return order != 0 ? order : serves != 0 ? serves : compare_numbers(b->seen->number, a->seen->number);
}

static void set_released(struct place_run *run, struct place_seen *seen, bool is_released)
{
    struct place_count *count = place_count_of(run, seen->model);
    for (uint32_t stage = 0; stage < seen->replica->nodes_count; stage++) {
        const struct place_spot spot = spot_of(run, seen, stage);
        (is_released ? place_give_room : place_take_room)(run, &spot, seen->model);
    }
    count->keep = is_released ? count->keep - 1 : count->keep + 1;
    count->serve = is_released ? count->serve - seen->replica->serves : count->serve + seen->replica->serves;
    seen->is_released = is_released;
}

/* Those after the first `count` keep their room after all. */
static void keep_from(struct place_run *run, size_t count)
{
    while (run->yield->victims_count > count) {
        set_released(run, run->yield->victims[--run->yield->victims_count].seen, false);
    }
}

/* Releases the node's lowest replica. False: none is below the claim. */
static bool release_lowest(struct place_run *run, const struct place_model *model, uint32_t node)
{
    struct place_yield *yield = run->yield;
    struct victim lowest = {0};
    for (uint32_t at = yield->first[node]; at != 0; at = yield->stages[at - 1].next) {
        struct place_seen *seen = yield->stages[at - 1].seen;
        if (seen->is_released || seen->fate != FATE_STAYS || seen->model == model || seen->heir == model ||
            (is_changing(run, seen->model) && !yield->ignores_changes)) {
            continue;
        }
        const struct victim victim = victim_of(run, seen, model);
        if (is_below(&victim, run->claim, &model->standing) &&
            (lowest.seen == NULL || compare_victims(&victim, &lowest) < 0)) {
            lowest = victim;
        }
    }
    if (lowest.seen == NULL || yield->victims_count == VICTIMS_MAX) {
        return false;
    }
    set_released(run, lowest.seen, true);
    yield->victims[yield->victims_count++] = lowest;
    return true;
}

/* Releases from the lowest up until a stage fits, then spares those whose room it can do without, from the highest down.
 * False, and nothing is released: it would not fit. */
static bool clear_node(struct place_run *run, const struct place_model *model, uint32_t node)
{
    struct place_yield *yield = run->yield;
    const size_t before = yield->victims_count;
    while (!place_fits(run, model, node)) {
        if (!release_lowest(run, model, node)) {
            keep_from(run, before);
            return false;
        }
    }
    for (size_t i = yield->victims_count; i-- > before;) {
        set_released(run, yield->victims[i].seen, false);
        if (!place_fits(run, model, node)) {
            set_released(run, yield->victims[i].seen, true);
            continue;
        }
        yield->victims_count--;
        for (size_t j = i; j < yield->victims_count; j++) {
            yield->victims[j] = yield->victims[j + 1];
        }
    }
    return yield->victims_count > before;
}

bool place_yield_clear(struct place_run *run, const struct place_model *model)
{
    struct place_yield *yield = run->yield;
    if (yield == NULL || run->claim == CLAIM_NONE || run->input->only_adds) {
        return false;
    }
    const size_t before = yield->victims_count;
    struct victim best = {0}; /* the highest on the best node */
    size_t best_count = 0;
    uint32_t best_node = 0;
    for (uint32_t node = 0; node < run->input->nodes_count; node++) {
        if (!clear_node(run, model, node)) {
            continue;
        }
        const struct victim *highest = &yield->victims[yield->victims_count - 1];
        const int order = best.seen != NULL ? compare_victims(highest, &best) : -1;
        if (order < 0 || (order == 0 && yield->victims_count < best_count)) {
            best = *highest;
            best_count = yield->victims_count;
            best_node = node;
        }
        keep_from(run, before);
    }
    return best.seen != NULL && clear_node(run, model, best_node);
}

void place_yield_explain(struct place_run *run, const struct place_model *model, char *reason)
{
    struct place_yield *yield = run->yield;
    const enum place_claim claim = run->claim;
    if (yield == NULL || model->on_trial) {
        return;
    }
    const size_t before = yield->victims_count;
    yield->ignores_changes = true;
    run->claim = claim == CLAIM_BACKGROUND ? CLAIM_FIRST : claim;
    (void)place_yield_clear(run, model);
    for (size_t i = before; i < yield->victims_count; i++) {
        const struct place_model *other = yield->victims[i].seen->model;
        if (other->is_compared) {
            snprintf(
                reason, PLACE_REASON_MAX + 1,
                "waits for the rollout of %.96s, which holds the room; end it with `shoal deploy promote %.96s` or "
                "`shoal deploy abort %.96s`",
                other->name, other->name, other->name);
            break;
        }
        if (is_changing(run, other)) {
            snprintf(reason, PLACE_REASON_MAX + 1, "waits for %s to finish changing to a new version", other->name);
        } else if (claim == CLAIM_BACKGROUND) {
            snprintf(reason, PLACE_REASON_MAX + 1,
                     "has no clients, so it waits until the room is unused; `shoal model wake %s` claims it now",
                     model->name);
        }
    }
    keep_from(run, before);
    yield->ignores_changes = false;
    run->claim = claim;
}

uint64_t place_yield_delay_us(const struct place_run *run)
{
    uint64_t delay_us = 0;
    for (size_t i = 0; run->yield != NULL && i < run->yield->victims_count; i++) {
        delay_us = MAX_OF(delay_us, run->yield->victims[i].delay_us);
    }
    return delay_us;
}

void place_yield_cancel(struct place_run *run)
{
    if (run->yield != NULL) {
        keep_from(run, 0);
    }
}

/* ---- giving way -------------------------------------------------------------------------------------------------- */

static uint64_t wake_nodes(struct place_run *run, const struct place_model *model, const char *name,
                           const struct place_spot *spots, char *reason)
{
    const struct place_replica replica = {.name = name, .model = model->name, .version = model->version};
    uint64_t wait_us = 0;
    for (uint32_t i = 0; i < place_stages(model); i++) {
        const struct place_node *node = &run->input->nodes[spots[i].node];
        struct place_use *use = &run->uses[spots[i].node];
        if (node->sleep == PLACE_AWAKE) {
            continue;
        }
        struct place_action *action =
            node->sleep >= PLACE_ASLEEP && !use->is_woken ? place_add_action(run, PLACE_WAKE, &replica) : NULL;
        if (action != NULL) {
            snprintf(action->nodes[0], sizeof(action->nodes[0]), "%s", node->name);
        }
        use->is_woken = true;
        wait_us = MAX_OF(wait_us, MAX_OF(node->boot_us, (uint64_t)1));
        snprintf(reason, PLACE_REASON_MAX + 1, "waits for %s to power on", node->name);
    }
    return wait_us;
}

/* Tells the victim's model. True: its room is free from now on. */
static bool displace(struct place_run *run, struct place_seen *seen, const struct place_model *model)
{
    struct place_count *count = place_count_of(run, seen->model);
    if (seen->model->standing.rests) {
        return false;
    }
    const bool is_last = (seen->replica->serves ? count->serve : count->keep) == 1;
    struct place_action *action = place_add_action(run, is_last ? PLACE_REST : PLACE_YIELD, seen->replica);
    if (action != NULL) {
        snprintf(action->reason, sizeof(action->reason), "%s", model->name);
    }
    count->has_yielded = true;
    if (!is_last) {
        set_released(run, seen, true);
        count->serve += seen->replica->serves; /* place_dismiss counts it */
        place_dismiss(run, seen);
    }
    return !is_last;
}

/* Reserves the free part of the spots. The rest stays counted as the victims' room. */
static void reserve(struct place_run *run, const struct place_model *model, const struct place_spot *spots,
                    const uint64_t *bytes_after)
{
    for (uint32_t i = 0; i < place_stages(model); i++) {
        run->uses[spots[i].node].bytes -= place_stage_bytes(model);
    }
    for (uint32_t i = 0; i < place_stages(model); i++) {
        struct place_use *use = &run->uses[spots[i].node];
        use->bytes = MAX_OF(use->bytes, bytes_after[i]);
        /* Those of a victim that leaves were cleared with its room. */
        use->devices |= model->gpu_bytes == 0 ? spots[i].devices : 0;
    }
}

uint64_t place_yield_commit(struct place_run *run, const struct place_model *model, const char *replica,
                            const struct place_spot *spots, char *reason)
{
    uint64_t wait_us = wake_nodes(run, model, replica, spots, reason), bytes_after[PLACE_STAGES_MAX];
    const size_t count = run->yield != NULL ? run->yield->victims_count : 0;
    if (count == 0) {
        return wait_us;
    }
    const struct victim *victims = run->yield->victims;
    for (uint32_t i = 0; i < place_stages(model); i++) {
        bytes_after[i] = run->uses[spots[i].node].bytes;
    }
    wait_us = MAX_OF(wait_us, place_yield_delay_us(run));
    keep_from(run, 0);
    const bool is_due = wait_us == 0; /* nobody gives way before all have to */
    for (size_t i = 0; i < count; i++) {
        struct place_seen *seen = victims[i].seen;
        if (!is_due || !displace(run, seen, model)) {
            wait_us = MAX_OF(wait_us, (uint64_t)FINISH_US);
            snprintf(reason, PLACE_REASON_MAX + 1, "waits for %s to give way",
                     (seen->heir != NULL ? seen->heir : seen->model)->name);
            seen->heir = model;
            seen->heir_claim = run->claim;
            seen->heir_us = wait_us + model->standing.turn_us;
        }
    }
    reserve(run, model, spots, bytes_after);
    return wait_us;
}
