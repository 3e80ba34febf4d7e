/* sched/placement/place_search.c: one search for each open need, by rank. It ends with a new replica, with room that is kept until it
 * is free, or with the reason why there is none. Room that an earlier search has taken counts. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/mem.h"
#include "sched/placement/place_run.h"

enum { MODEL_NAME_MAX = PLACE_NAME_MAX - 8 };
enum { WAKE_US = 55000000 }; /* the default of routers that don't report their --wake-s */

struct offer {
    const struct place_model *model; /* the version */
    struct bytes url;
    struct place_spot spots[PLACE_STAGES_MAX];
    uint64_t wait_us; /* until they are free */
    bool has_victims;
    char reason[PLACE_REASON_MAX + 1];
};

static const struct place_policy *policy_of(const struct place_need *need)
{
    return &place_policies[need->stand_in != NULL ? need->stand_in->grade : GRADE_GONE];
}

/* Whether the need has lost its replica to a node's failure or fault. */
static bool is_recovery(const struct place_need *need)
{
    return policy_of(need)->is_casualty || (need->next != NULL && need->next->replica->is_lost);
}

static bool had_place(const struct place_need *need)
{
    return need->stand_in != NULL || (need->next != NULL && need->next->replica->nodes_count > 0);
}

/* ---- finding room ------------------------------------------------------------------------------------------------ */

static bool may_preempt(const struct place_need *need)
{
    const struct place_pool *pool = need->pool;
    if (!policy_of(need)->preempts || (need->stand_in != NULL && need->stand_in->replica->restarts)) {
        return false;
    }
    if (need->rule != 0 && (need->rule & pool->model->rules->active) == 0 && pool->keep > 0) {
        return false;
    }
    if (!place_is_changing(pool) || pool->model->is_waking) {
        return true;
    }
    /* A change makes its own room, unless clients are left without a replica. */
    const bool is_served = need->stand_in != NULL && place_works(need->stand_in);
    return !pool->model->on_trial && (need->rule != 0 ? !is_served : pool->serve + pool->keep + pool->coming == 0);
}

static struct place_search search_for(const struct place_need *need)
{
    const struct place_pool *pool = need->pool;
    const enum place_claim claim = need->rule != 0 ? place_claim_of(pool, 0) : need->claim;
    return (struct place_search){
        .pool = pool, .within = need->rule, .claim = may_preempt(need) ? claim : CLAIM_NONE, .flees = need->flees};
}

/* If it finds room, that is taken, and its victims are released. */
static bool find(struct place_run *run, const struct place_need *need, struct place_search search, struct offer *offer)
{
    const struct place_pool *pool = need->pool;
    const bool may_take_spare = (need->rule == 0 && had_place(need)) || pool->has_formers ||
                                (pool->model->keeps_room && pool->keep + pool->coming == 0);
    run->search = search;
    run->search.is_attached = offer->url.length > 0;
    if (run->search.is_attached) {
        (void)server_url_parse(offer->url, &run->search.server); /* no node may dial what is not a URL */
    }
    bool fits = place_choose(run, offer->model, offer->spots, offer->reason);
    if (fits && run->spare != NULL &&
        !place_spare_take(run, offer->model, offer->spots, may_take_spare, offer->reason)) {
        place_use_room(run, offer->spots, offer->model, false);
        fits = false;
    }
    if (!fits) {
        place_yield_cancel(run);
    }
    return fits;
}

/* Until other models have had their turns in the room that the search would find; UINT64_MAX: there is none. */
static uint64_t delay_of(struct place_run *run, struct place_search search, struct offer *offer)
{
    uint64_t delay_us = UINT64_MAX;
    run->search = search;
    if (place_choose(run, offer->model, offer->spots, offer->reason)) {
        delay_us = place_yield_delay_us(run);
        place_use_room(run, offer->spots, offer->model, false);
    }
    place_yield_cancel(run);
    return delay_us;
}

/* Whether unconfined clients would be refused until the model's turn inside, although a node outside has room now. */
static bool should_start_outside(struct place_run *run, struct place_search search, struct offer *offer)
{
    const uint64_t start_us = offer->model->standing.start_us;
    if (!offer->model->standing.has_unconfined || search.pool->keep + search.pool->coming > 0) {
        return false;
    }
    const uint64_t delay_us = delay_of(run, search, offer);
    const uint64_t wake_us = run->input->wake_us != 0 ? run->input->wake_us : WAKE_US;
    search.within = 0;
    return delay_us > start_us && delay_us >= wake_us - MIN_OF(start_us, wake_us) && delay_of(run, search, offer) == 0;
}

/* A new replica also meets a rule's need if it can: first of one that has just had a replica, then of one with clients.
 * During a trial, a substitute prefers the rules of the replica that it replaces. Nothing else could relieve that one (see find_move). */
static bool find_inside(struct place_run *run, const struct place_need *need, struct offer *offer)
{
    struct place_pool *pool = need->pool;
    const uint64_t inherited = pool->model->on_trial && need->stand_in != NULL ? need->stand_in->inside : 0;
    for (uint64_t left = pool->unmet & ~pool->full; left != 0; left &= ~pool->full) {
        uint64_t preferred = (left & pool->had) != 0 ? left & pool->had : left;
        preferred &= (preferred & inherited) != 0 ? inherited : UINT64_MAX;
        preferred &= (preferred & pool->model->rules->active) != 0 ? pool->model->rules->active : UINT64_MAX;
        struct place_search search = search_for(&pool->needs[pool->wanted + (uint32_t)__builtin_ctzll(preferred)]);
        search.preferred = preferred;
        search.flees |= need->flees;
        if (!should_start_outside(run, search, offer) && find(run, need, search, offer)) {
            return true;
        }
        pool->full |= search.within;
    }
    return false;
}

static bool find_anywhere(struct place_run *run, const struct place_need *need, struct offer *offer)
{
    struct place_search search = search_for(need);
    search.claim = need->pool->lacks_room ? CLAIM_NONE : search.claim;
    search.rolls = need->pool->lacks_room ? ROLL_NONE : place_roll_allowance(run, need->pool);
    if (find(run, need, search, offer)) {
        return true;
    }
    need->pool->lacks_room |= !need->flees && (search.claim != CLAIM_NONE || place_is_changing(need->pool));
    if (!policy_of(need)->needs_any_version || need->stand_in->model == offer->model || need->stopgap != NULL) {
        return false;
    }
    struct offer old = {.model = need->stand_in->model, .url = place_url(need->stand_in->replica)};
    search = search_for(need);
    search.flees |= policy_of(need)->is_evidence;
    const bool fits = find(run, need, search, &old);
    *offer = fits ? old : *offer;
    return fits;
}

/* A rule takes a replica from outside. The new one must also be inside the rules, as urgent as this, that would lose theirs. */
static bool find_move(struct place_run *run, const struct place_need *need, struct offer *offer)
{
    const struct place_pool *pool = need->pool;
    const struct place_rules *rules = pool->model->rules;
    uint64_t peers = (need->rule & rules->recent) != 0 ? rules->recent : UINT64_MAX;
    peers = (need->rule & rules->active) != 0 ? rules->active : peers;
    if (pool->current->model->on_trial && !(pool->model->is_former && pool->model->is_compared)) {
        return false; /* the version may be gone soon */
    }
    struct place_search search = search_for(need);
    search.preferred = pool->unmet;
    search.rolls = place_roll_allowance(run, pool);
    for (const struct place_need *donor = pool->needs; donor < pool->needs + pool->wanted; donor++) {
        search.within = need->rule | (place_is_open(donor) ? 0 : place_alone_in(donor->next, place_is_kept) & peers);
        const bool fits = find(run, need, search, offer);
        if (fits || search.within == need->rule) {
            return fits;
        }
    }
    return false;
}

/* ---- the outcome ------------------------------------------------------------------------------------------------- */

static bool is_free_url(const struct place_need *need, struct bytes url)
{
    bool is = true;
    for (const struct place_need *other = need->pool->needs; other < need->pool->needs + need->pool->wanted; other++) {
        is = is && !bytes_equal(other->next != NULL ? place_url(other->next->replica) : other->url, url);
    }
    return is;
}

/* A server that no other need has, if possible the stand-in's. */
static struct bytes url_for(const struct place_need *need)
{
    const struct place_model *model = need->pool->model;
    struct bytes url = need->next != NULL ? place_url(need->next->replica) : bytes_of_text("");
    for (uint32_t i = 0; need->next == NULL && i < model->urls_count; i++) {
        const bool is_own = need->stand_in != NULL && bytes_equal(model->urls[i], place_url(need->stand_in->replica));
        url = (url.length == 0 || is_own) && is_free_url(need, model->urls[i]) ? model->urls[i] : url;
    }
    return url;
}

/* An action for the need's unplaced replica, or else for a new one. */
static struct place_action *record(struct place_run *run, const struct place_need *need, enum place_kind kind,
                                   const struct offer *offer)
{
    if (need->next != NULL && need->next->model == offer->model) {
        return place_act(run, kind, offer->model, need->next->replica);
    }
    struct place_action *action = place_act(run, kind, offer->model, NULL);
    do {
        snprintf(action->replica, sizeof(action->replica), "%.*s/%u", MODEL_NAME_MAX, offer->model->name,
                 ++need->pool->current->number);
    } while (map_get(&run->replicas, bytes_of_text(action->replica)) != NULL);
    if (need->rule == 0 && need->stand_in != NULL && need->stand_in->model == offer->model) {
        snprintf(action->instead_of, sizeof(action->instead_of), "%s", need->stand_in->replica->name);
    }
    bytes_to_text(action->url, sizeof(action->url), offer->url);
    run->records++;
    return action;
}

static void note_wait(const struct place_run *run, const struct place_need *need, enum place_wait wait,
                      const char *lack)
{
    const struct place_seen *const held[] = {need->next, need->stopgap == NULL ? need->stand_in : NULL};
    for (size_t i = 0; i < COUNT_OF(held) && run->input->waits != NULL; i++) {
        if (held[i] != NULL && (wait != PLACE_WAITS_IN_VAIN || held[i]->replica->nodes_count > 0)) {
            run->input->waits[held[i] - run->seen] = wait;
            bytes_to_text(run->input->lacks[held[i] - run->seen], PLACE_REASON_MAX + 1, bytes_of_text(lack));
        }
    }
}

/* A counted need without a place appears as a pending replica, unless a lost or faulty one shows it. A lost replica of one stage
 * stays with its node, which may come back with the engine alive. */
static void pend(struct place_run *run, const struct place_need *need, const struct offer *offer)
{
    const struct place_replica *own = need->next != NULL ? need->next->replica : NULL;
    if (offer->wait_us > 0 || run->lacks_held) {
        note_wait(run, need, offer->wait_us > 0 ? PLACE_WAITS_FOR_ROOM : PLACE_WAITS_FOR_NODE, "");
    } else {
        note_wait(run, need, PLACE_WAITS_IN_VAIN, offer->reason);
    }
    if (offer->model != need->pool->model || (own == NULL && place_shows_need(need->stand_in))) {
        return;
    }
    if (own != NULL && own->nodes_count == 0 && strcmp(own->reason, offer->reason) == 0) {
        return;
    }
    const bool is_single = own != NULL && own->nodes_count == 1 && place_stages(offer->model) == 1;
    if (!is_single || own->moves || place_find_node(run, own->nodes[0]) == NULL) {
        memcpy(record(run, need, PLACE_PEND, offer)->reason, offer->reason, sizeof(offer->reason));
    }
}

static void take_offer(struct place_run *run, struct place_need *need, struct offer *offer)
{
    struct place_pool *pool = need->pool;
    uint64_t inside = pool->unmet;
    offer->has_victims = place_yield_has_victims(run);
    offer->wait_us = place_yield_commit(run, offer->model, offer->spots, offer->reason);
    place_mark_spots(run, offer->spots, offer->model, true);
    for (uint32_t i = 0; i < place_stages(offer->model); i++) {
        inside &= place_node_rules(&run->input->nodes[offer->spots[i].node], offer->model);
    }
    pool->unmet &= ~inside;
    pool->granted |= inside;
    pool->coming++;
    need->has_room = true;
    if (offer->wait_us == 0) {
        place_fill_put(run, record(run, need, PLACE_PUT, offer), offer->model, offer->spots);
        run->recoveries += is_recovery(need);
        pool->work++;
    }
}

/* Whether the stand-in has to go although nothing can replace it now. */
static bool is_given_up(const struct place_run *run, const struct place_need *need)
{
    const struct place_seen *seen = need->stand_in;
    const bool is_old = seen->model != need->pool->model;
    if (need->rule != 0 && (seen->drain.is_on || (seen->is_on_bad_device && !is_old))) {
        return seen->drain.accepts_loss || !seen->replica->serves;
    }
    if (need->rule != 0) {
        return !is_old || place_roll_allowance(run, need->pool) == ROLL_ANY;
    }
    if (need->stopgap != NULL) {
        return false;
    }
    if (seen->replica->restarts || seen->drain.accepts_loss || (seen->drain.is_over && need->pool->serve > 1)) {
        return true;
    }
    return is_old && !need->has_room && place_roll_is_done_with(run, seen);
}

static void release_stand_in(const struct place_run *run, const struct place_need *need)
{
    struct place_seen *seen = need->stand_in;
    if (seen != NULL && is_given_up(run, need)) {
        need->pool->serve -= --seen->holders == 0 && place_works(seen);
    } else if (seen != NULL && need->rule != 0 && seen->drain.is_on && seen->holders == 1 &&
               seen->model != need->pool->model) {
        note_wait(run, need, PLACE_WAITS_FOR_REGION, "");
    }
}

/* A rule waits for the next call if its model has found room in this one, since that replica is not matched yet. */
static void meet_rule(struct place_run *run, struct place_need *need)
{
    struct offer offer = {.model = need->pool->model, .url = bytes_of_text("")};
    if (need->pool->coming > 0) {
        return;
    }
    if (find_move(run, need, &offer)) {
        take_offer(run, need, &offer);
    } else {
        release_stand_in(run, need);
    }
}

static void meet_counted(struct place_run *run, struct place_need *need)
{
    const struct place_input *input = run->input;
    const struct place_pool *pool = need->pool;
    struct offer offer = {.model = pool->model, .url = url_for(need)};
    const bool is_first = pool->keep + pool->coming == 0 && !need->flees;
    const bool is_busy = input->recoveries_max > 0 && run->recoveries >= input->recoveries_max;
    const bool is_paced = is_busy && is_recovery(need) && !pool->model->keeps_room && pool->work + pool->serve > 0;
    need->url = offer.url;
    if (pool->model->urls_count > 0 && offer.url.length == 0) {
        return;
    }
    if (find_inside(run, need, &offer) || (!is_paced && find_anywhere(run, need, &offer))) {
        take_offer(run, need, &offer);
    } else if (is_paced) {
        note_wait(run, need, PLACE_WAITS_FOR_TURN, "");
        return;
    }
    need->lacks_room = !need->has_room;
    if (input->outlooks != NULL && is_first && (pool == pool->current || pool->model->is_waking)) {
        input->outlooks[pool->current - run->pools] =
            (struct place_outlook){.wait_us = offer.wait_us,
                                   .lacks_room = need->lacks_room,
                                   .is_warm = need->has_room && place_is_warm(offer.model, offer.spots[0]),
                                   .waits_for_others = offer.has_victims && offer.wait_us > 0};
    }
    if (need->lacks_room || offer.wait_us > 0) {
        pend(run, need, &offer);
        release_stand_in(run, need);
    }
}

/* ---- the order --------------------------------------------------------------------------------------------------- */

/* Adds the pool's open needs to the list. Each has the claim of one more replica; one with a doubted replica counts as met for
 * that. Rules come after the counted needs, which may meet them. */
static size_t rank(struct place_pool *pool, struct place_need **open, size_t count)
{
    uint32_t doubted = pool->keep, others = pool->keep, cleared = place_roll_cleared(pool);
    enum place_claim lowest = place_claim_of(pool, 0);
    for (const struct place_need *need = pool->needs; need < pool->needs + pool->wanted; need++) {
        others += place_is_open(need) && !policy_of(need)->preempts;
    }
    for (struct place_need *need = pool->needs; need < pool->needs + pool->needs_count; need++) {
        if (!place_is_open(need)) {
            continue;
        }
        if (need->rule == 0) {
            need->claim = place_claim_of(pool, policy_of(need)->preempts ? others++ : doubted++);
            need->owns_room =
                pool->model->keeps_room && had_place(need) && (need->stand_in == NULL || !need->stand_in->is_placed);
            lowest = MIN_OF(lowest, need->claim);
        } else {
            need->claim = (need->rule & pool->model->rules->active) != 0 ? lowest : CLAIM_NONE;
        }
        need->owns_room |= cleared > 0;
        cleared -= cleared > 0;
        open[count++] = need;
    }
    return count;
}

/* Its model has a minimum, and no replica that stays. During a change, another version may have one. */
static bool ends_outage(const struct place_need *need)
{
    return need->claim == CLAIM_MINIMUM && need->pool->keep == 0 && !need->pool->current->has_formers;
}

static int compare_needs(const void *left, const void *right)
{
    const struct place_need *a = *(struct place_need *const *)left, *b = *(struct place_need *const *)right;
    const struct place_standing *of_a = place_standing(a->pool), *of_b = place_standing(b->pool);
    if (a->owns_room != b->owns_room) {
        return b->owns_room - a->owns_room;
    }
    if (a->claim != b->claim) {
        return place_compare_ranks(b->claim, of_b, a->claim, of_a);
    }
    if (of_a->priority == of_b->priority && ends_outage(a) != ends_outage(b)) {
        return ends_outage(b) - ends_outage(a);
    }
    if (place_compare_standings(of_b, of_a) != 0) {
        return place_compare_standings(of_b, of_a);
    }
    return of_a->woken != of_b->woken ? place_compare(of_a->woken, of_b->woken) : (a > b) - (a < b);
}

static bool is_state_full(const struct place_run *run, const struct place_need *need)
{
    const struct place_input *input = run->input;
    return (need->next == NULL && input->replicas_max > 0 && run->records >= input->replicas_max) ||
           (input->stages_max > 0 && run->stages + place_stages(need->pool->model) > input->stages_max);
}

void place_search_all(struct place_run *run)
{
    struct place_need **open = mem_new_array(struct place_need *, run->needs_count);
    size_t count = 0;
    for (size_t i = 0; i < run->input->models_count; i++) {
        count = place_standing(&run->pools[i])->rests ? count : rank(&run->pools[i], open, count);
    }
    if (count > 0) {
        qsort((void *)open, count, sizeof(struct place_need *), compare_needs);
        place_yield_open(run);
    }
    for (size_t i = 0; i < count && run->actions_count < run->actions_max; i++) {
        if (is_state_full(run, open[i])) {
            note_wait(run, open[i], PLACE_WAITS_IN_VAIN, "the cluster has as many replicas as it can have");
        } else if (!open[i]->pool->has_yielded && !open[i]->pool->current->is_withdrawn) {
            (open[i]->rule != 0 ? meet_rule : meet_counted)(run, open[i]);
        }
    }
    mem_free((void *)open);
}
