/* sched/placement/place_needs.c: lists a pool's needs, and matches its replicas to them.
 *
 * Afterwards no replica is `next` or stand-in for two of the counted needs, and a rule's `next` is also that of a counted need. So
 * a move into a rule keeps no state: the replica inside outranks another, which stands in for it until it serves. */
#include <stdlib.h>
#include <string.h>

#include "sched/placement/place_run.h"

/* The best first, by `worth`. */
static int compare_worth(const void *left, const void *right)
{
    const struct place_seen *a = *(struct place_seen *const *)left, *b = *(struct place_seen *const *)right;
    size_t i = 0;
    while (i + 1 < COUNT_OF(a->worth.keys) && a->worth.keys[i] == b->worth.keys[i]) {
        i++;
    }
    return (a->worth.keys[i] < b->worth.keys[i]) - (a->worth.keys[i] > b->worth.keys[i]);
}

static bool is_better(const struct place_seen *seen, const struct place_seen *other)
{
    return other == NULL || compare_worth(&seen, &other) < 0;
}

static void hold(struct place_seen **role, struct place_seen *seen)
{
    *role = seen;
    if (seen != NULL) {
        seen->holders++;
    }
}

uint32_t place_wanted(const struct place_pool *pool)
{
    const struct place_model *model = pool->model;
    if (!model->is_former || model->is_compared) {
        return model->on_trial && !model->is_compared ? MIN_OF(model->replicas, 1U) : model->replicas;
    }
    uint32_t count = 0; /* during a trial, a former version keeps what it has */
    EACH_SEEN (seen, pool) {
        const bool is_extra = seen->before != NULL && place_is_live(seen->before) &&
                              (seen->before->grade != GRADE_SOUND || !place_works(seen));
        count += seen->pool == pool && place_is_live(seen) && !is_extra;
    }
    return count;
}

/* ---- the replicas that stay -------------------------------------------------------------------------------------- */

/* How many of a pool's kept replicas are inside each rule. */
struct rule_counts {
    int64_t kept[PLACE_RULES_MAX];
};

/* Returns whether one of its rules then has at most one. */
static bool count_inside(struct rule_counts *counts, const struct place_seen *seen, int change)
{
    bool is_scarce = false;
    for (uint64_t rules = place_is_kept(seen) ? seen->inside : 0; rules != 0; rules &= rules - 1) {
        counts->kept[__builtin_ctzll(rules)] += change;
        is_scarce |= counts->kept[__builtin_ctzll(rules)] <= 1;
    }
    return is_scarce;
}

static struct place_worth worth_as_next(const struct place_run *run, const struct place_seen *seen,
                                        const struct rule_counts *counts)
{
    uint64_t needed = 0; /* the rules that have no other */
    for (uint64_t rules = seen->is_placed ? seen->inside : 0; rules != 0; rules &= rules - 1) {
        const int rule = __builtin_ctzll(rules);
        needed |= (uint64_t)(counts->kept[rule] == place_is_kept(seen)) << rule;
    }
    const struct place_node *node = seen->is_placed ? &run->input->nodes[seen->spots[0].node] : NULL;
    const bool saves_power = node != NULL && node->has_auto_power;
    const int link = seen->before != NULL && seen->before->grade != GRADE_SOUND ? 1 : -(seen->before != NULL);
    return (struct place_worth){{
        seen->is_placed,
        needed != 0 && (needed & seen->model->rules->active) != 0,
        needed != 0 && (needed & seen->model->rules->recent) != 0,
        needed != 0,
        !seen->replica->is_out,
        seen->replica->serves,
        MAX_OF(__builtin_popcountll(seen->inside), 1),
        -__builtin_ffsll((long long)needed), /* the rule that asked last */
        link,                                /* a substitute, unless its move was called off */
        saves_power ? -1 - (int64_t)node->price_hour : 0,
        saves_power ? run->uses[seen->spots[0].node].placed : 0,
        -(int64_t)seen->number,
    }};
}

/* Takes `is_next` from all but the best `wanted`; with a URL, only among that server's replicas. */
static void thin_out(const struct place_run *run, const struct place_pool *pool, const struct bytes *url,
                     uint32_t wanted)
{
    size_t count = 0;
    EACH_SEEN (seen, pool) {
        if (seen->pool == pool && seen->is_next && (url == NULL || bytes_equal(*url, place_url(seen->replica)))) {
            run->list[count++] = seen;
        }
    }
    if (count <= wanted) {
        return;
    }
    struct rule_counts counts = {0};
    EACH_SEEN (seen, pool) {
        (void)count_inside(&counts, seen, seen->pool == pool);
    }
    for (bool must_rank = true; count > wanted; count--) { /* ranks change only when one becomes its rule's last */
        if (must_rank) {
            for (size_t i = 0; i < count; i++) {
                run->list[i]->worth = worth_as_next(run, run->list[i], &counts);
            }
            qsort((void *)run->list, count, sizeof(struct place_seen *), compare_worth);
        }
        must_rank = count_inside(&counts, run->list[count - 1], -1);
        run->list[count - 1]->is_next = false;
    }
}

static void match_next(const struct place_run *run, struct place_pool *pool)
{
    for (uint32_t i = 0; i < pool->model->urls_count; i++) {
        thin_out(run, pool, &pool->model->urls[i], 1);
    }
    thin_out(run, pool, NULL, pool->wanted);
    struct place_need *need = pool->needs;
    EACH_SEEN (seen, pool) {
        if (seen->pool == pool && seen->is_next) {
            hold(&need++->next, seen);
        }
    }
    CHECK(need <= pool->needs + pool->wanted);
}

/* ---- the replicas that stand in ---------------------------------------------------------------------------------- */

/* Whether `next` makes the other one unnecessary. Two sick nodes or GPUs would otherwise pass a replica back and forth. */
static bool relieves(const struct place_run *run, const struct place_seen *next, const struct place_seen *other)
{
    if (next == NULL || !place_works(next)) {
        return false;
    }
    if (!place_is_sick(other) || other->must_go || (other->model->is_former && !next->model->is_former)) {
        return true;
    }
    const uint32_t node = next->spots[0].node;
    const enum place_fault fault = run->input->nodes[node].fault;
    return !other->replica->is_relied_on && fault != PLACE_SICK &&
           (fault != PLACE_CRASHES || node == other->spots[0].node);
}

/* Whether its own substitute lets it go, whatever the model's other replicas do. */
static bool is_replaced(const struct place_run *run, const struct place_seen *seen)
{
    const struct place_replica *replica = seen->replica;
    if (seen->substitute == NULL || !place_is_live(seen->substitute) || seen->grade <= GRADE_OUTDATED) {
        return false;
    }
    if ((!seen->is_placed && !replica->may_return) ||
        (replica->restarts && (replica->is_starting || replica->is_out))) {
        return true;
    }
    return relieves(run, seen->substitute, seen) ||
           (seen->drain.accepts_loss && seen->drain.is_over && seen->substitute->replica->is_out);
}

/* A surplus replica must work. A substitute need only be loaded, since a new leader takes a moment to find it warm. */
static bool is_spare(const struct place_pool *pool, const struct place_seen *seen)
{
    if (seen->pool != pool || seen->is_next || seen->grade > GRADE_LOST) {
        return false;
    }
    const bool is_loaded = !seen->replica->is_starting && !seen->replica->is_out;
    return seen->grade != GRADE_SOUND || place_works(seen) ||
           (is_loaded && seen->before != NULL && !place_works(seen->before));
}

static struct place_worth worth_as_stand_in(const struct place_seen *seen)
{
    return (struct place_worth){{
        place_works(seen),
        !seen->replica->is_out && seen->is_placed,
        seen->holders > 0,
        -(int64_t)seen->grade,
        seen->substitute != NULL,
        !place_has_successor(seen),
        seen->model->is_former ? seen->number : -(int64_t)seen->number,
    }};
}

/* A faulty replica shows when its node is repaired, and keeps the search away from it until then. */
static void hold_evidence(const struct place_run *run, struct place_need *need, struct place_seen *seen)
{
    if (place_policies[seen->grade].is_evidence && seen->model == need->pool->model &&
        !relieves(run, need->next, seen)) {
        seen->holders += !seen->must_go;
        need->flees = true;
    }
}

static void match_rule(const struct place_run *run, struct place_pool *pool, struct place_need *need)
{
    struct place_seen *best = NULL;
    EACH_SEEN (seen, pool) {
        const bool is_inside = seen->pool == pool && (seen->inside & need->rule) != 0;
        need->next = is_inside && place_is_kept(seen) && (need->next == NULL || place_works(seen)) ? seen : need->next;
        pool->had |= seen->inside;
    }
    EACH_SEEN (seen, pool) {
        if ((seen->inside & need->rule) != 0 && is_spare(pool, seen) && seen->is_placed &&
            !relieves(run, need->next, seen)) {
            seen->worth = worth_as_stand_in(seen);
            best = is_better(seen, best) ? seen : best;
            hold_evidence(run, need, seen);
        }
    }
    hold(&need->stand_in, best);
    pool->unmet |= need->next == NULL ? need->rule : 0;
}

/* How a stand-in gets its need, in this order. A vacancy has no `next`, not even a pending one. */
enum tie { TIE_SUBSTITUTE, TIE_SHOWN_VACANCY, TIE_VACANCY, TIE_ANY, TIES };

static bool may_stand_in(const struct place_need *need, const struct place_seen *seen, enum tie tie)
{
    if (need->stand_in != NULL || (need->next != NULL && place_works(need->next))) {
        return false;
    }
    if (need->next == NULL) {
        return tie >= (place_shows_need(seen) ? TIE_SHOWN_VACANCY : TIE_VACANCY);
    }
    return need->next->before == seen ||
           (tie == TIE_ANY && (!seen->must_go || (seen->replica->serves && place_has_wanted_url(seen))));
}

/* The best spare replicas stand in, each for its own substitute if it has one. */
static void match_stand_ins(const struct place_run *run, struct place_pool *pool)
{
    struct place_need *const end = pool->needs + pool->wanted;
    size_t count = 0, unserved = pool->wanted;
    EACH_SEEN (seen, pool) {
        unserved -= seen->pool == pool && seen->is_next && place_works(seen);
        if (is_spare(pool, seen) && !is_replaced(run, seen)) {
            seen->worth = worth_as_stand_in(seen);
            run->list[count++] = seen;
        }
    }
    qsort((void *)run->list, count, sizeof(struct place_seen *), compare_worth);
    for (enum tie tie = 0; tie < TIES; tie++) {
        for (size_t i = 0; i < MIN_OF(count, unserved); i++) {
            for (struct place_need *need = pool->needs; need < end && run->list[i] != NULL; need++) {
                if (may_stand_in(need, run->list[i], tie)) {
                    hold(&need->stand_in, run->list[i]);
                    hold_evidence(run, need, run->list[i]);
                    run->list[i] = NULL;
                }
            }
        }
    }
    for (size_t i = 0; i < count; i++) {
        const bool is_evidence = run->list[i] != NULL && place_policies[run->list[i]->grade].is_evidence;
        for (struct place_need *need = pool->needs; is_evidence && need < end; need++) {
            hold_evidence(run, need, run->list[i]);
        }
    }
}

/* A pending replica is dropped if the stand-in shows the need, or needs a substitute of its own to inherit its role. */
static bool has_stale_name(const struct place_need *need)
{
    const struct place_seen *next = need->next, *stand_in = need->stand_in;
    if (next == NULL || next->replica->nodes_count > 0 || stand_in == NULL || stand_in->model != next->model) {
        return false;
    }
    return stand_in->must_go ? next->before != stand_in : place_shows_need(stand_in);
}

void place_match(const struct place_run *run, struct place_pool *pool)
{
    for (uint32_t i = 0; i < pool->needs_count; i++) {
        pool->needs[i] = (struct place_need){.pool = pool, .rule = i < pool->wanted ? 0 : 1ULL << (i - pool->wanted)};
    }
    match_next(run, pool);
    for (uint32_t i = pool->wanted; i < pool->needs_count; i++) {
        match_rule(run, pool, &pool->needs[i]);
    }
    match_stand_ins(run, pool);
    for (struct place_need *need = pool->needs; need < pool->needs + pool->needs_count; need++) {
        struct place_seen *stopgap = need->stand_in != NULL ? need->stand_in->substitute : NULL;
        if (need->rule == 0 && stopgap != NULL && stopgap->model != pool->model && !stopgap->must_go &&
            stopgap->grade < GRADE_LOST) {
            hold(&need->stopgap, stopgap);
        }
        if (has_stale_name(need)) {
            need->next->holders--;
            need->next = NULL;
        }
        pool->current->wants_room |= place_is_open(need) && (need->rule == 0 || need->stand_in != NULL);
    }
}
