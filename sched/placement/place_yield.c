/* sched/placement/place_yield.c: who gives way to a search that finds no free room (preemption).
 *
 * A replica's rank is its claim, then its model's priority, then its last use. One that fits nowhere takes the room of lower
 * ones: on the node where the highest of them is lowest, and of no more than it needs. With an equal claim and priority,
 * only the first replicas of models that may rest displace each other: the one that was used least recently gives way,
 * but not before it has had its turn (standing.stays_us). So each swap is followed by a time of serving.
 * A turn also ends with the model's requests, if routers can hold a request for both the swap and the way back.
 *
 * A further replica that the model's present load does not need ranks below the needed ones of its priority.
 *
 * A model that only batches need has the lowest claim, whatever its priority. It takes turns with others like it, and otherwise
 * displaces only a model that may rest and has been unused for a while.
 *
 * A further replica leaves at once, and its streams move to the others. A model's last one has to finish its requests, so the
 * model goes to rest. Whoever waits for that, for the end of a turn or for a node to boot, is pending; each call finds the same
 * room again and keeps lower ranks out of it, so nothing has to be remembered. 
 *
 * A model in a rolling change gives way only to its own new version, which takes that room before any other. In a rollout, which may
 * last for days, each version ranks like a model of its own, but takes no turns. Taking either's last replica withdraws the new one. */
#include <stdio.h>

#include "base/mem.h"
#include "sched/placement/place_run.h"

enum { FINISH_US = 1000000 /* a guess of how long a resting model's last requests take */ };

/* A replica that could give way. */
struct victim {
    struct place_seen *seen;
    const struct place_standing *standing; /* of its model, or of its heir */
    enum place_claim claim;
    uint64_t delay_us;    /* before it has to */
    enum place_roll cost; /* none: it is another model's */
    uint64_t start_us;    /* that the search's model would need in its room */
};

struct stage {
    struct place_seen *seen;
    uint32_t next; /* on the node, as an index + 1 */
};

struct place_yield {
    struct stage *stages;
    uint32_t *first;        /* per node, as `next` */
    struct victim *victims; /* whose room is released */
    size_t victims_count;
    bool ignores_changes; /* as if all rolling changes were over, to explain a lack of room */
};

/* ---- the order --------------------------------------------------------------------------------------------------- */

int place_compare_standings(const struct place_standing *a, const struct place_standing *b)
{
    return a->priority != b->priority ? place_compare(a->priority, b->priority)
                                      : place_compare(b->unused_us, a->unused_us);
}

int place_compare_ranks(enum place_claim a, const struct place_standing *of_a, enum place_claim b,
                        const struct place_standing *of_b)
{
    const bool are_alike = a == b || (MIN_OF(a, b) == CLAIM_UNNEEDED && MAX_OF(a, b) == CLAIM_FURTHER);
    return are_alike && of_a->priority != of_b->priority ? place_compare(of_a->priority, of_b->priority)
                                                         : place_compare(a, b);
}

enum place_claim place_claim_of(const struct place_pool *pool, uint32_t others)
{
    const struct place_standing *standing = place_standing(pool);
    if (standing->rests) {
        return CLAIM_NONE;
    }
    if (!standing->has_range || others < standing->replicas_min) {
        return CLAIM_MINIMUM;
    }
    if (standing->is_background) {
        return CLAIM_BACKGROUND;
    }
    if (standing->needed != 0 && others >= standing->needed) {
        return CLAIM_UNNEEDED;
    }
    return others == 0 ? CLAIM_FIRST : CLAIM_FURTHER;
}

void place_yield_open(struct place_run *run)
{
    const struct place_input *input = run->input;
    bool differ = false;
    for (size_t i = 0; i < input->models_count; i++) {
        const struct place_standing *standing = &input->models[i].standing;
        differ |= standing->has_range || standing->priority > 0 || standing->rests || input->models[i].is_former;
    }
    if (!differ) {
        return;
    }
    struct place_yield *yield = run->yield = mem_new(struct place_yield);
    yield->victims = mem_new_array(struct victim, input->replicas_count);
    yield->stages = mem_new_array(struct stage, run->stages);
    yield->first = mem_new_array(uint32_t, input->nodes_count);
    for (uint32_t i = 0, count = 0; i < input->replicas_count; i++) {
        struct place_seen *seen = &run->seen[i];
        for (uint32_t stage = 0; seen->is_placed && stage < seen->replica->nodes_count; stage++) {
            uint32_t *first = &yield->first[seen->spots[stage].node];
            yield->stages[count++] = (struct stage){.seen = seen, .next = *first};
            *first = count;
        }
    }
}

void place_yield_close(struct place_run *run)
{
    if (run->yield != NULL) {
        mem_free(run->yield->victims);
        mem_free(run->yield->stages);
        mem_free(run->yield->first);
        mem_free(run->yield);
    }
}

/* ---- who would give way ------------------------------------------------------------------------------------------ */

/* A replica on a blamed node may fail soon, so it does not lower the rank of the others. */
static bool is_trusted(const struct place_seen *seen)
{
    return place_is_kept(seen) && !seen->is_on_blamed_node;
}

static bool is_proven(const struct place_seen *seen)
{
    return is_trusted(seen) && place_works(seen);
}

/* It finishes the last streams of a withdrawn version. */
static bool is_rolled_back(const struct place_seen *seen)
{
    return seen->grade == GRADE_RETIRED && seen->model->version > seen->pool->model->version;
}

static uint64_t start_in_room_of(const struct place_pool *pool, const struct place_seen *seen)
{
    return place_is_warm(pool->model, seen->spots[0]) ? place_standing(pool)->switch_us
                                                      : place_standing(pool)->start_us;
}

/* Until the victim's turn ends. Swaps that are slower than routers' patience would refuse the clients of both models. A model
 * stays warm only beside one that leaves it room, and one that has never started is taken to be as slow as the other. */
static uint64_t turn_left_us(const struct place_run *run, const struct victim *victim, uint64_t whole_us,
                             uint64_t busy_us)
{
    const struct place_standing *standing = victim->standing;
    const bool stays_warm = standing->switch_us != 0 && place_standing(run->search.pool)->switch_us != 0;
    const uint64_t there_us = victim->start_us != 0 ? victim->start_us : standing->start_us;
    const uint64_t back_us = stays_warm ? standing->switch_us : standing->start_us;
    return there_us + back_us < run->input->wake_us ? MIN_OF(whole_us, busy_us) : whole_us;
}

/* A model's replicas are alike: whichever goes is the one that it would have got last. Its claim is never below that of the need
 * which it would leave open, so two models can't preempt each other in turn. */
static struct victim victim_of(const struct place_run *run, struct place_seen *seen)
{
    const struct place_pool *pool = seen->pool;
    const struct place_standing *standing = place_standing(pool);
    if (pool->current == run->search.pool->current) {
        return (struct victim){seen, standing, .cost = place_roll_cost(seen)};
    }
    struct victim victim = {seen, standing, .start_us = start_in_room_of(run->search.pool, seen)};
    if (seen->heir != NULL) {
        victim.standing = place_standing(seen->heir);
        victim.claim = seen->heir_claim;
        victim.delay_us = seen->heir_us + turn_left_us(run, &victim, victim.standing->turn_us,
                                                       start_in_room_of(seen->heir, seen) + victim.standing->visit_us);
        return victim;
    }
    const uint32_t others = seen->replica->serves ? pool->proven - is_proven(seen) : pool->trusted - is_trusted(seen);
    const bool is_needed = place_alone_in(seen, seen->replica->serves ? is_proven : is_trusted) != 0;
    const bool is_surplus = is_rolled_back(seen) || (seen->model->on_trial && run->yield->ignores_changes);
    victim.claim = is_surplus ? CLAIM_NONE : place_claim_of(pool, is_needed ? 0 : others);
    const bool is_equal =
        victim.claim == run->search.claim && standing->priority == place_standing(run->search.pool)->priority;
    const bool has_own_turn = (is_needed || seen->before != NULL) && seen->replica->epoch == standing->newest_epoch;
    const uint64_t own_us = has_own_turn ? standing->newest_stays_us : 0;
    const uint64_t busy_us = MAX_OF(standing->busy_us, seen->replica->serves ? 0 : own_us);
    victim.delay_us = is_equal ? turn_left_us(run, &victim, MAX_OF(standing->stays_us, own_us), busy_us) : 0;
    return victim;
}

static bool is_below(const struct victim *victim, enum place_claim claim, const struct place_standing *standing)
{
    if (claim == CLAIM_BACKGROUND && victim->claim == CLAIM_FIRST) {
        return victim->standing->is_unused && victim->standing->priority <= standing->priority;
    }
    if (victim->claim != claim) {
        return place_compare_ranks(victim->claim, victim->standing, claim, standing) < 0;
    }
    return claim == CLAIM_FIRST || claim == CLAIM_BACKGROUND ? place_compare_standings(victim->standing, standing) <= 0
                                                             : victim->standing->priority < standing->priority;
}

static bool gives_way(const struct place_run *run, const struct victim *victim, uint32_t node)
{
    const struct place_search *search = &run->search;
    if (victim->cost != ROLL_NONE) {
        return victim->seen->model->is_former && victim->cost <= search->rolls;
    }
    if (search->claim == CLAIM_NONE || run->input->nodes[node].fault == PLACE_UNREACHABLE) {
        return false;
    }
    const struct place_standing *standing = place_standing(search->pool);
    if (!place_is_changing(victim->seen->pool) || is_rolled_back(victim->seen) || run->yield->ignores_changes) {
        return is_below(victim, search->claim, standing);
    }
    const bool is_lower = place_compare_ranks(victim->claim, victim->standing, search->claim, standing) < 0;
    return victim->seen->model->is_compared && is_lower;
}

/* Below 0: `a` gives way before `b`. */
static int compare_victims(const struct victim *a, const struct victim *b)
{
    if (a->cost != ROLL_NONE && b->cost != ROLL_NONE) {
        return a->cost != b->cost ? place_compare(a->cost, b->cost) : place_compare(a->seen->number, b->seen->number);
    }
    const int rank = place_compare_ranks(a->claim, a->standing, b->claim, b->standing);
    if (rank == 0 && a->start_us != b->start_us) {
        return place_compare(a->delay_us + a->start_us, b->delay_us + b->start_us);
    }
    if (a->delay_us != b->delay_us) {
        return place_compare(a->delay_us, b->delay_us);
    }
    if (rank != 0) {
        return rank;
    }
    const int order = place_compare_standings(a->standing, b->standing);
    const int serves = a->seen->replica->serves - b->seen->replica->serves;
    return order != 0 ? order : serves != 0 ? serves : place_compare(b->seen->number, a->seen->number);
}

void place_count(struct place_run *run, const struct place_seen *seen, bool is_there)
{
    struct place_pool *pool = seen->pool;
    const int step = is_there ? 1 : -1;
    place_use_room(run, seen->spots, seen->model, is_there);
    pool->keep += step * place_is_kept(seen);
    pool->work += step * (place_is_kept(seen) && !seen->replica->is_out);
    pool->serve += step * place_works(seen);
    pool->trusted += step * is_trusted(seen);
    pool->proven += step * is_proven(seen);
    pool->sick += step * place_is_sick(seen);
}

static void set_released(struct place_run *run, struct place_seen *seen, bool is_released)
{
    place_count(run, seen, !is_released);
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
static bool release_lowest(struct place_run *run, uint32_t node)
{
    struct place_yield *yield = run->yield;
    struct victim lowest = {0};
    for (uint32_t at = yield->first[node]; at != 0; at = yield->stages[at - 1].next) {
        struct place_seen *seen = yield->stages[at - 1].seen;
        if (seen->is_released || seen->grade >= GRADE_LEAVING || seen->heir == run->search.pool) {
            continue;
        }
        const struct victim victim = victim_of(run, seen);
        if (gives_way(run, &victim, node) && (lowest.seen == NULL || compare_victims(&victim, &lowest) < 0)) {
            lowest = victim;
        }
    }
    if (lowest.seen == NULL) {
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
        if (!release_lowest(run, node)) {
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

static int flaws_of(const struct place_run *run, const struct place_model *model, uint32_t node)
{
    return 2 * (int)run->input->nodes[node].fault +
           (model->files != NULL && model->files[node] >= PLACE_FILES_LACK_ROOM);
}

bool place_yield_clear(struct place_run *run, const struct place_model *model)
{
    struct place_yield *yield = run->yield;
    if (yield == NULL || (run->search.claim == CLAIM_NONE && run->search.rolls == ROLL_NONE) || run->input->only_adds) {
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
        int order = best.seen != NULL ? flaws_of(run, model, node) - flaws_of(run, model, best_node) : -1;
        order = order != 0 ? order : compare_victims(highest, &best);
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
    const enum place_claim claim = run->search.claim;
    if (yield == NULL || claim == CLAIM_NONE || model->on_trial) {
        return;
    }
    const size_t before = yield->victims_count;
    yield->ignores_changes = true;
    run->search.claim = claim == CLAIM_BACKGROUND ? CLAIM_FIRST : claim;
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
        if (place_is_changing(yield->victims[i].seen->pool)) {
            snprintf(reason, PLACE_REASON_MAX + 1, "waits for %s to finish changing to a new version", other->name);
        } else if (claim == CLAIM_BACKGROUND) {
            snprintf(reason, PLACE_REASON_MAX + 1,
                     "has no clients, so it waits until the room is unused; `shoal model wake %s` claims it now",
                     model->name);
        }
    }
    keep_from(run, before);
    yield->ignores_changes = false;
    run->search.claim = claim;
}

bool place_yield_has_victims(const struct place_run *run)
{
    return run->yield != NULL && run->yield->victims_count > 0;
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

static uint64_t wake_nodes(struct place_run *run, const struct place_model *model, const struct place_spot *spots,
                           char *reason)
{
    uint64_t wait_us = 0;
    for (uint32_t i = 0; i < place_stages(model); i++) {
        const struct place_node *node = &run->input->nodes[spots[i].node];
        struct place_use *use = &run->uses[spots[i].node];
        if (node->sleep == PLACE_AWAKE) {
            continue;
        }
        if (node->sleep >= PLACE_ASLEEP && !use->is_woken) {
            struct place_action *action = place_act(run, PLACE_WAKE, model, NULL);
            snprintf(action->nodes[0], sizeof(action->nodes[0]), "%s", node->name);
        }
        use->is_woken = true;
        wait_us = MAX_OF(wait_us, MAX_OF(node->boot_us, (uint64_t)1));
        snprintf(reason, PLACE_REASON_MAX + 1, "waits for %s to power on", node->name);
    }
    return wait_us;
}

static void preempt(struct place_run *run, struct place_seen *seen, const char *winner)
{
    const struct place_pool *pool = seen->pool;
    const bool is_last = pool->serve == 0 && (place_works(seen) || pool->keep == 0);
    if (is_last && seen->model->is_compared) {
        snprintf(place_act(run, PLACE_WITHDRAW, pool->current->model, NULL)->reason, PLACE_REASON_MAX + 1,
                 "%s is more important, and needs its room", winner);
        pool->current->is_withdrawn = true;
        return;
    }
    snprintf(place_act(run, is_last ? PLACE_REST : PLACE_YIELD, seen->model, seen->replica)->reason,
             PLACE_REASON_MAX + 1, "%s", winner);
    if (!is_last) {
        char why[PLACE_REASON_MAX + 1];
        snprintf(why, sizeof(why), "it was preempted by %s", winner);
        place_stop(run, seen, false, why);
    }
}

/* True: its room is free from now on. */
static bool displace(struct place_run *run, const struct victim *victim, const struct place_model *model)
{
    struct place_seen *seen = victim->seen;
    struct place_pool *pool = seen->pool;
    set_released(run, seen, true);
    pool->has_yielded |= pool != run->search.pool;
    if (victim->cost != ROLL_NONE) {
        place_roll_evict(run, seen);
    } else if (!place_standing(pool)->rests && !pool->current->is_withdrawn && place_is_live(seen)) {
        preempt(run, seen, model->name);
    }
    if (seen->grade < GRADE_LEAVING) {
        set_released(run, seen, false);
    }
    return seen->is_released;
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

uint64_t place_yield_commit(struct place_run *run, const struct place_model *model, const struct place_spot *spots,
                            char *reason)
{
    uint64_t wait_us = wake_nodes(run, model, spots, reason), bytes_after[PLACE_STAGES_MAX];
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
        if (!is_due || !displace(run, &victims[i], model)) {
            const char *holder = (seen->heir != NULL ? seen->heir : seen->pool)->model->name;
            wait_us = MAX_OF(wait_us, (uint64_t)FINISH_US);
            snprintf(reason, PLACE_REASON_MAX + 1, "waits for %s to give way",
                     victims[i].cost != ROLL_NONE ? "an old replica" : holder);
        }
        seen->heir = run->search.pool;
        seen->heir_claim = run->search.claim;
        seen->heir_us = wait_us;
    }
    reserve(run, model, spots, bytes_after);
    return wait_us;
}
